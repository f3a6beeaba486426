//! Snapshots in etcd's own format, which etcd's tools can verify and restore.
//!
//! A snapshot is a [bbolt database](ringfence_bolt) with etcd's buckets: `key` holds the keys by
//! mod revision, `lease` holds the leases, and the `auth…` buckets hold users and roles. The file
//! is padded to a multiple of 512 bytes, and then its SHA-256 is appended.
//!
//! etcd can't represent some of the state: lock modes, session owners, retry tables, and our
//! password hashes. Ringfence appends that data as records after the database, in the format of a
//! [backup](crate::backup). etcd ignores the appended records, and later overwrites them. A restore
//! uses the appended records only if the database is unchanged since Ringfence wrote it. Any other
//! snapshot was written by etcd, and is restored from the buckets alone.
//!
//! [`Snapshot`] writes a snapshot, [`read()`] reads one, and `schema` describes how etcd stores
//! each item.

mod read;
mod schema;
#[cfg(test)]
mod tests;
mod write;

pub use read::{Restored, read};
pub use write::Snapshot;
