//! This member's lasting record of the versions of keys that were replaced or deleted. Like the
//! record of [lost holds](super::losses), whose file it shares, it isn't replicated.
//!
//! - `intake` picks the versions while entries are applied.
//! - `archive` keeps them within a limit in bytes.
//! - `holes` remembers which deleted keys the archive has dropped.
//! - `purges` lists the values that an admin has ordered to be erased.
//! - `record` joins these parts, and `search` answers from them.
//! - `past` and `batch` are the data, in memory and as messages.
//!
//! A reader can always tell that a version is missing:
//!
//! - An overwritten version needs no trace, because the key's next version has a higher number.
//! - A deleted key's last version leaves a hole.
//! - The revisions that a snapshot has skipped lie outside the record's coverage.

mod archive;
pub(super) mod batch;
pub(super) mod holes;
mod intake;
pub(super) mod past;
mod purges;
pub(super) mod record;
pub(super) mod search;
