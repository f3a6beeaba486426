//! Clients that speak ZooKeeper's wire protocol to the real servers.
//!
//! Some pipeline reads, writes and watches on a few shared nodes; others run the lock recipe. All
//! move their sessions between servers. Native transactions sometimes delete the whole tree.

mod client;
mod liveness;
mod lock;
pub mod marks;
mod pipeline;
mod wire;

pub use liveness::liveness;
pub(super) use lock::locker;
pub(super) use pipeline::pipeliner;
