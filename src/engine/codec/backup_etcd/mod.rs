//! Snapshots in etcd's own format, which etcd's tools can verify and restore.
//!
//! A snapshot is a [bbolt database](ringfence_bolt) with etcd's buckets: `key` holds the keys by
//! mod revision, `lease` the leases, and `auth…` users and roles. The file is padded to a multiple
//! of 512 bytes, followed by its SHA-256.
//!
//! etcd can't represent some of the state: lock modes, session owners, retry tables, and our
//! password hashes. These records follow the database, in the format of a [backup](crate::backup).
//! etcd ignores them and later overwrites them. A restore uses them if the database is unchanged.
//! Any other snapshot comes from an etcd, and is restored from the buckets alone.
//!
//! [`Snapshot`] writes, [`read()`] reads, and `schema` describes how etcd stores each item.

mod read;
mod schema;
#[cfg(all(test, not(madsim)))]
mod tests;
mod write;

pub use read::{Restored, read};
pub use write::Snapshot;
