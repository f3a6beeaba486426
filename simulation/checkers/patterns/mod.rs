//! The promises of the patterns. These checkers read the log and the observations of processes.

pub(super) mod breaker;
pub(super) mod once;
pub(super) mod rate;
pub(super) mod sagas;
pub(super) mod shards;
pub(super) mod streams;
pub(super) mod views;
