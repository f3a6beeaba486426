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
//! | `replication` | Sends openraft's votes, heartbeats, entries and snapshots |
//! | `membership` | Founds a cluster, and decides whether this member may take part in it |
//! | `leadership` | Decides whether this member may stand, and whether a leader stays |
//! | `admin` | Adds and removes members, and transfers leadership |
//! | `network` | Keeps the connections to the other members, and calls them |
//! | `storage` | Keeps the log and the snapshots, and applies entries to the replica |
//! | `runtime` | Gives openraft its tasks, timers and channels, also in the simulation |
//!
//! All rooms share the files beside this one. [`types`] chooses the types for openraft's generics,
//! and [`codec`] defines the formats on disk and on the wire.

mod admin;
mod alarms;
pub mod codec;
mod errors;
mod failure;
mod handle;
mod leadership;
mod majority;
mod membership;
mod network;
mod node;
mod offline;
#[cfg(madsim)]
mod one_step;
mod payload;
mod peer_port;
mod replication;
mod runtime;
mod settings;
mod storage;
pub mod types;

pub use errors::{BootstrapError, StartError};
pub use failure::{Ending, Failure};
pub use node::Node;
pub use settings::{DataPlace, NodeSettings};
pub use storage::backends::memory::MemoryDisk;
pub use storage::growth::Scaling;
pub use storage::log_store::LogStore;
pub use storage::snapshots::Snapshots;

#[cfg(all(test, not(madsim)))]
mod tests;

// An alias that keeps this module's earlier public name working.
#[cfg(not(madsim))]
#[doc(hidden)]
pub use fuzzing as inlets;
pub use membership::restored;
#[cfg(not(madsim))]
pub use node::reclaim;
#[cfg(not(madsim))]
pub use offline::check;
#[cfg(not(madsim))]
pub use offline::fuzzing;
#[cfg(madsim)]
pub use offline::read_log;
#[cfg(not(madsim))]
pub use offline::readdress;
#[cfg(not(madsim))]
pub use offline::restore;
pub use storage::backends as engine;
pub use storage::disk;
pub use storage::free_space;
