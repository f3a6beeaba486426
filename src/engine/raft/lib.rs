//! The Raft layer: the log on disk, the snapshots, and the network between members. The rest of the
//! server uses only [`Node`] and a few related types, and never openraft's types.
//!
//! Read [`node`](Node) first, then `state_machine`, `log_store` with its [`engine`]s, `snapshots`,
//! and `network`. `types` chooses the concrete types for openraft's generics. [`codec`] defines the
//! formats on disk and on the wire. `runtime` and `watch` provide openraft's async runtime, both in
//! production and in simulation.

mod abdication;
mod admin;
mod alarms;
mod bulky;
#[cfg(not(madsim))]
pub mod check;
pub mod codec;
mod comparison;
pub mod disk;
mod eligibility;
pub mod engine;
mod errors;
mod failure;
mod founding;
pub mod free_space;
#[cfg(not(madsim))]
pub mod fuzzing;
mod growth;
mod handle;
mod identity;
mod log_store;
mod majority;
#[cfg(madsim)]
mod mistakes;
mod network;
mod newcomer;
mod node;
#[cfg(madsim)]
mod one_step;
mod participation;
mod payload;
mod preference;
mod promotion;
mod quorum;
#[cfg(madsim)]
pub mod read_log;
#[cfg(not(madsim))]
pub mod readdress;
mod readmission;
#[cfg(not(madsim))]
pub mod reclaim;
mod replaced;
#[cfg(not(madsim))]
pub mod restore;
pub mod restored;
mod runtime;
mod settings;
mod snapshots;
mod stall;
mod standstill;
mod state_machine;
mod successor;
mod transfers;
pub mod types;
mod unsafe_founding;
mod upkeep;
mod watch;

pub use engine::memory::MemoryDisk;
pub use errors::{BootstrapError, StartError};
pub use failure::{Ending, Failure};
pub use growth::Scaling;
pub use log_store::LogStore;
pub use node::Node;
pub use settings::{DataPlace, NodeSettings};
pub use snapshots::Snapshots;

#[cfg(all(test, not(madsim)))]
mod tests;

// An alias that keeps this module's earlier public name working.
#[cfg(not(madsim))]
#[doc(hidden)]
pub use fuzzing as inlets;
