//! Snapshots in etcd's own format: etcd's tools check them and make an etcd of them.
//!
//! A snapshot is a [database](ringfence_bolt) with the buckets that etcd has. `key` has the keys by
//! the revisions in which they were written, `lease` the leases, `auth…` users and roles. Its sizes
//! are multiples of 512 bytes, and its SHA-256 stands behind it.
//!
//! Some of the state has no place in etcd: how locks are shared, the owners of sessions, answers
//! for retries, password hashes of our kind. These records stand behind the database, as in a
//! [backup](crate::backup). etcd passes over them and writes over them later, and a restore finds
//! them as long as nobody has changed the database. Other snapshots were made by an etcd, and are
//! restored from the buckets alone.
//!
//! [`Snapshot`] writes, [`read()`] reads, and `schema` says how etcd stores each thing.

mod read;
mod schema;
#[cfg(all(test, not(madsim)))]
mod tests;
mod write;

pub use read::{Restored, read};
pub use write::Snapshot;
