//! The tools that work on a stopped member's data directory.

pub mod check;
pub mod earlier_version;
pub mod fuzzing;
pub mod readdress;
pub mod restore;
