//! A load generator that measures latencies. It knows no particular system: a worker is any future
//! that begins and ends operations on its [`Meter`]. So the same code measures Ringfence, etcd and
//! ZooKeeper.
//!
//! In a *closed loop*, each client begins its next operation when the last one ends. That measures
//! throughput. At a fixed *rate*, operations are due at equal intervals, and each latency counts
//! from the due time. That measures how long users wait, because a stalled system doesn't get fewer
//! requests (Gil Tene's *coordinated omission*).

mod drive;
mod fan_out;
mod meter;
mod plan;
mod report;
pub mod workload;

pub use drive::drive;
pub use fan_out::{Numbers, fan_out};
pub use meter::Meter;
pub use plan::Plan;
pub use report::{Progress, Report};
pub use workload::Workload;
