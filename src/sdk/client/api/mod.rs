//! The cluster's API, with one method per call. The code that takes locks and joins elections is in
//! `recipes`.
//!
//! - Keys: [`Kv`] with its options and transactions, and the [`Watcher`], whose background task
//!   (`follower`) switches to another member when a stream breaks.
//! - Any client's claims and sessions: [`Locks`], [`Sessions`].
//! - For operators: [`Cluster`], with [`Backup`], and [`Access`] for users, roles and rules.
//!
//! `convert` turns the protocol's messages into the structs in `types`.

mod access;
mod backup;
mod cluster;
mod continuity;
mod convert;
mod feed;
mod follower;
mod keys;
mod kv;
mod locks;
mod nodes;
mod options;
mod sessions;
mod txn;
mod types;
mod watch;

pub use access::{Access, AccessState, Keys, Quota, Rights, Role, Rule, User, WhoAmI};
pub use backup::Backup;
#[cfg(feature = "backup-files")]
pub use backup::{BackupSummary, inspect_backup};
pub use cluster::Cluster;
pub(crate) use convert::{claim_in, leader_view, lock_mode};
pub(crate) use feed::Feed;
pub(crate) use keys::copy;
pub use kv::Kv;
pub(crate) use kv::{inner_result, mismatch};
pub use locks::Locks;
pub use nodes::{ImportedNode, NodeAclEntry};
pub use options::{DeleteOptions, GetOptions, PutOptions, SortBy, WatchOptions};
pub use sessions::Sessions;
pub use txn::{Compare, CompareNumber, CompareValue, Op, Txn};
pub use types::*;
pub use watch::Watcher;
