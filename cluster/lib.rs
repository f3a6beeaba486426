//! A cluster on one machine: N servers as processes of their own, started, killed, paused and
//! restarted.
//!
//! Tests and `scripts/cluster` share this code. A test uses [`Cluster::builder`], and gets free
//! ports, a temporary directory, and processes that are killed on drop. `scripts/cluster` manages a
//! persistent cluster ([`local`]) under `.ringfence/`, and finds its processes again by their pid
//! files.
//!
//! ```no_run
//! # async fn example() -> Result<(), ringfence_cluster::ClusterError> {
//! let cluster = ringfence_cluster::Cluster::builder().nodes(3).start().await?;
//! let leader = cluster.leader().await?;
//! cluster.node(leader)?.kill().await?;       // as a crash would
//! let next = cluster.leader().await?;        // the other two have agreed
//! cluster.start_node(leader).await?;         // back from its disk
//! # Ok(())
//! # }
//! ```
//!
//! Invariants:
//!
//! - **A signal never hits another process.** A process is identified by its id and its start time
//!   ([`process`]).
//! - **No wait is a fixed sleep.** A node is ready when its API reports a leader. Every wait has a
//!   timeout, and its error names the node and the last observed state.
//! - **A node keeps its ports** while it is down ([`ports`]).
//! - **Only the files configure a node.** The servers don't inherit the caller's `RINGFENCE…`
//!   variables.
//!
//! Read in this order: [`cluster`], [`builder`], [`node`], [`process`], [`settings`], [`certs`],
//! [`local`], [`roll`].

pub mod binary;
pub mod builder;
pub mod certs;
pub mod cluster;
pub mod local;
pub mod node;
pub mod ports;
pub mod process;
pub mod roll;
pub mod settings;
pub mod times;

mod ask;
mod error;
#[cfg(test)]
mod tests;

pub use builder::{Builder, Ports};
pub use cluster::{Cluster, READY_LIMIT};
pub use error::ClusterError;
pub use node::{Node, STOP_LIMIT};
pub use process::{Condition, Process};
