//! Makes one cluster of the members on which an operator has restored a backup.
//!
//! Each restored disk holds a whole cluster with one voter, and its own revision jump. So only one
//! of them may serve. The others discard their state: the leader readmits them like members with
//! empty disks. docs/decisions/one-history.md has the rules.
//!
//! - `first_disk` writes a restored disk.
//! - `choice` decides which member founds the cluster, and which of two clusters stops.
//! - `meeting` asks the other members, and carries the decisions out.

mod choice;
mod first_disk;
pub(crate) mod meeting;

pub use first_disk::{FirstDisk, origin};
