//! The tools that work on a stopped member's data directory.

pub mod check;
pub mod fuzzing;
pub mod readdress;
pub mod restore;
