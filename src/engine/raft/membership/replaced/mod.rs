//! Keeps a disk that was replaced from ever voting again.
//!
//! A member's former disk looks whole, but lacks everything that the member has promised since. So
//! a [readmission](crate::membership::readmission) makes a record of the new disk, and a majority
//! stores that record before the new disk takes part. docs/decisions/lost-disks.md has the reasons.
//!
//! - [`crate::storage::disk_records`] holds the records, and recognizes a replaced disk.
//! - [`sharing`] brings the records to the other members.

pub mod sharing;
