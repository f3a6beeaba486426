//! The harness for tests of the real programs, over real sockets and real disks.
//!
//! [`TestCluster`] starts the members, and [`raw`] calls them as a generated gRPC client would.
//! `load` keeps clients busy during faults, and checks the history of their calls with the
//! simulation's checkers. [`overload`] and [`snapshots`] are larger workloads that tests and
//! benchmarks share.
//!
//! Tests never assert how long something takes, and never sleep to synchronize. Instead they
//! [`wait`] for a condition, and report that condition if the wait times out. Tests install
//! nothing: a test that needs a missing program calls [`skip()`].

pub mod apart;
pub mod binaries;
pub mod cli;
pub mod etcd;
pub mod http;
#[cfg(feature = "load")]
pub mod load;
pub mod overload;
pub mod raw;
pub mod real_etcd;
pub mod refused;
mod skip;
pub mod snapshots;
mod test_cluster;
pub mod tls;
pub mod wait;
pub mod zookeeper;

pub use skip::{lacks_linux, skip};
pub use test_cluster::TestCluster;

/// Compiles the README's Rust program.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
struct Readme;
