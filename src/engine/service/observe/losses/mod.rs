//! This member's lasting record of lost holds, jobs' outcomes and outages. It isn't replicated:
//! every member applies every entry, and so finds the same ones.
//!
//! - `intake` collects losses while entries are applied, and bounds a flood of them.
//! - `archive` keeps them, with the outages. Applying an entry never waits for its mutex.
//! - `outcomes` is the archive's part for holds whose work succeeded or failed.
//! - `coverage` works out for which times the record is complete.
//! - `file` stores the archive.
//! - `record` converts a hold, and explains its end in words.
//! - `search` selects the holds for one answer.
//!
//! ZooKeeper's nodes have an intake and an archive of their own, so they push out no lost lock.
//!
//! Adding a record twice changes nothing. So the file, a replayed log and other members' answers
//! may overlap freely.

pub(super) mod archive;
pub(super) mod coverage;
pub(super) mod file;
pub(super) mod intake;
mod outcomes;
pub(super) mod record;
pub(super) mod search;
#[cfg(test)]
mod tests;
