//! The tools that work on a stopped member's data directory.

#[cfg(not(madsim))]
pub mod check;
#[cfg(not(madsim))]
pub mod fuzzing;
#[cfg(madsim)]
pub mod read_log;
#[cfg(not(madsim))]
pub mod readdress;
#[cfg(not(madsim))]
pub mod restore;
