//! Checkers for the patterns. They read the log, and the observations that the processes recorded.

pub(super) mod breaker;
pub(super) mod once;
pub(super) mod rate;
pub(super) mod sagas;
pub(super) mod shards;
pub(super) mod streams;
pub(super) mod views;
