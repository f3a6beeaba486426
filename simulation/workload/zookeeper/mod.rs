//! Clients that speak ZooKeeper's wire protocol to the real servers.
//!
//! Some clients send pipelined reads, writes and watch requests for a few shared nodes. Other
//! clients run the lock recipe. All clients move their sessions between servers.

pub(super) mod client;
mod liveness;
mod lock;
pub mod marks;
mod others;
mod pipeline;
mod wire;

pub use liveness::liveness;
pub(super) use lock::locker;
pub(super) use pipeline::pipeliner;
