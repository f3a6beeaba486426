//! Makes one cluster of the members on which an operator has restored a backup.
//!
//! Each restored disk holds a whole cluster with one voter, and its own revision jump. So only one
//! of them may found the cluster. The others discard their state: the leader readmits them like
//! members with empty disks.
//!
//! A *candidate* founds the cluster once most listed members have stored a *pledge* to it. A member
//! has one pledge, and drops it only after its candidate has withdrawn for good. Two majorities
//! share a member, so there is one founder, whatever restarts and whichever links fail.
//! `tests/model/restore.rs` checks these rules.
//!
//! - `first_disk` writes a restored disk.
//! - `choice` has the rules.
//! - `meeting` asks the other members, and carries the decisions out.

mod choice;
mod first_disk;
pub(crate) mod meeting;

pub use first_disk::{FirstDisk, origin};
