//! The port on which this member answers the others.

pub mod copies;
mod early_commit;
mod links;
pub mod listen;
mod merge;
pub mod service;
mod snapshots;
#[cfg_attr(madsim, path = "simulated.rs")]
pub mod sockets;
mod storable;
