//! Runs a cluster on one machine. Each server is a separate process that you can start, kill, pause
//! and restart.
//!
//! Tests and `scripts/cluster` share this code. A test uses [`Cluster::builder`], and gets free
//! ports, a temporary directory, and processes that are killed on drop. `scripts/cluster` manages a
//! persistent cluster ([`local`]) under `.ringfence/`, and uses pid files to find the cluster's
//! processes in later runs.
//!
//! ```no_run
//! # async fn example() -> Result<(), ringfence_cluster::ClusterError> {
//! let cluster = ringfence_cluster::Cluster::builder().nodes(3).start().await?;
//! let leader = cluster.leader().await?;
//! cluster.node(leader)?.kill().await?;       // simulates a crash
//! let next = cluster.leader().await?;        // the other two nodes elect a leader
//! cluster.start_node(leader).await?;         // restarts with its old data
//! # Ok(())
//! # }
//! ```
//!
//! Invariants:
//!
//! - **A signal never hits the wrong process.** A process is identified by its id and its start
//!   time ([`process`]).
//! - **No wait is a fixed sleep.** A node is ready when its API reports a leader. Every wait has a
//!   timeout, and the timeout error names the node and the last observed state.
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
mod invocation;
#[cfg(test)]
mod tests;

pub use builder::{Builder, Ports};
pub use cluster::{Cluster, READY_LIMIT};
pub use error::ClusterError;
pub use invocation::command_name;
pub use node::{Node, STOP_LIMIT};
pub use process::{Condition, Process};
