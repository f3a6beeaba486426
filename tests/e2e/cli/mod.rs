//! The `ringfence` command and `scripts/cluster`.

mod benchmarks;
mod commands;
mod fencing;
mod former_holders;
mod hints;
mod holding;
mod imports;
mod imports_whole;
mod inputs;
mod job_ends;
mod local_cluster;
mod once;
mod output;
mod periods;
mod renewal;
mod single_writes;
mod stopping;
mod terminals;
mod top;
