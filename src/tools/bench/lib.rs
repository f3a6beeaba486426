//! A load generator that measures latencies. It isn't tied to any system: a worker is any future
//! that reports the start and end of each operation to its [`Meter`]. So the same code measures
//! Ringfence, etcd and ZooKeeper.
//!
//! In a *closed loop*, each client begins its next operation when the previous operation ends. This
//! mode measures throughput.
//!
//! At a fixed *rate*, operations are scheduled at equal or at random intervals, and each latency is
//! measured from the scheduled time. This mode measures how long users would wait, because a stall
//! also counts against all operations that were scheduled during the stall. That avoids what Gil
//! Tene calls *coordinated omission*.

mod arrivals;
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
