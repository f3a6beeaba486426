//! Fleets of processes that use the real patterns, one pattern in each profile.
//!
//! Every client machine runs one process. Faults pause it, cut it off and kill it, and deployments
//! replace it. Once the faults are over, the processes get no new input and have a fixed time to
//! recover. Then they report their final state.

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
