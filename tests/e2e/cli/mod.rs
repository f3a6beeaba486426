//! The `ringfence` command and `scripts/cluster`.

mod benchmarks;
mod commands;
mod fencing;
mod hints;
mod holding;
mod imports;
mod imports_whole;
mod inputs;
mod local_cluster;
mod once;
mod output;
mod renewal;
mod single_writes;
mod stopping;
mod top;
