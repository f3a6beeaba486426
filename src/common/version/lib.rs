//! The version of a program, and the commit that it was built from.
//!
//! Only the programs depend on this crate, since every dependent is rebuilt after each commit.

/// For example `0.2.0 (1a2b3c4d5e6f)`; without the brackets if the commit is unknown.
pub const VERSION: &str = env!("RINGFENCE_VERSION");

/// The commit alone; empty if the sources came without their history.
pub const COMMIT: &str = env!("RINGFENCE_BUILT_FROM");
