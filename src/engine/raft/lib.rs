//! The Raft layer: the log on disk, the snapshots, and the network between members. The rest of the
//! server uses only [`Node`] and a few related types, and never openraft's types.
//!
//! Each folder is a *room*, and imports only from the rooms below it:
//!
//! | Room | Job |
//! |---|---|
//! | `node` | Starts and stops a member, and implements the service's interface |
//! | `offline` | Checks, restores and readdresses a stopped member's data |
//! | `peer_port` | Answers the other members |
//! | `replication` | Sends openraft's votes, heartbeats, entries and snapshots, and our notices |
//! | `membership` | Founds a cluster, and decides whether this member may take part in it |
//! | `leadership` | Decides whether this member may stand, and whether a leader stays |
//! | `admin` | Adds and removes members, and transfers leadership |
//! | `network` | Keeps the connections to the other members, and calls them |
//! | `storage` | Keeps the log and the snapshots, and applies entries to the replica |
//! | `runtime` | Gives openraft its tasks, timers and channels, also in the simulation |
//!
//! All rooms share the files beside this one. [`types`] chooses the types for openraft's generics,
//! and [`codec`] defines the formats on disk and on the wire. A `simulated.rs` stands in for the
//! file beside it that needs sockets or a thread; the simulation builds all other code as it ships.

mod admin;
mod alarms;
mod assertions;
pub mod codec;
mod errors;
mod failure;
mod forged;
mod handle;
mod leadership;
mod majority;
mod membership;
#[cfg(madsim)]
mod mistakes;
mod network;
mod node;
mod offline;
mod payload;
mod peer_port;
mod replication;
mod runtime;
mod settings;
mod storage;
pub mod types;

pub use errors::{BootstrapError, StartError};
pub use failure::{ECHOING_TARGETS, Ending, Failure, NO_ECHO, Stop};
pub use node::Node;
pub use ringfence_replica::raft_thread;
pub use settings::{DataPlace, NodeSettings};
pub use storage::backends::memory::MemoryDisk;
pub use storage::growth::Scaling;
pub use storage::log_store::LogStore;
pub use storage::snapshots::Snapshots;

#[cfg(test)]
mod tests;

pub use membership::restored;
pub use node::reclaim;
pub use offline::{check, earlier_version, fuzzing, readdress, restore};
#[cfg(madsim)]
pub use storage::read_log;
pub use storage::{backends as engine, disk, free_space};
