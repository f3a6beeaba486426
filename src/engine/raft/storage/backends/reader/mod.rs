//! Reads the [database](super::sled)'s file without sled, which writes to every file that it opens.
//!
//! - `messages` knows the format of sled 0.34.7.
//! - `replay` works out what the database holds, for a start and for a running member's checks.
//! - `salvage` takes whatever is intact from a damaged or torn file.

mod messages;
pub mod replay;
pub mod salvage;
