//! The version of a program, and the commit that it was built from.
//!
//! Only the programs depend on this crate, since every crate that depends on it is rebuilt after
//! each commit.

/// The version and commit, for example `0.2.0 (1a2b3c4d5e6f)`. The part in parentheses is omitted
/// if the commit is unknown.
pub const VERSION: &str = env!("RINGFENCE_VERSION");

/// The commit alone; empty if the sources came without their history.
pub const COMMIT: &str = env!("RINGFENCE_BUILT_FROM");
