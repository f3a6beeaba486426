//! Fleets of processes that use the real patterns. Each simulation profile tests one pattern.
//!
//! Every client machine runs one process. Faults pause, cut off and kill the processes, and
//! simulated deployments replace them. Once the faults are over, the processes get no new input and
//! have a fixed time to recover. Then each process reports its final state.

mod breaker;
mod fleet;
mod once;
mod process;
mod rate;
mod sagas;
mod services;
mod shards;
mod streams;
mod views;

pub use fleet::{Fleet, marks};
