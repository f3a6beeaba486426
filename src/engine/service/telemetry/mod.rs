//! Reports where a request's time went, who calls, when jobs succeeded, and who lost locks.

pub(crate) mod callers;
pub(crate) mod monitors;
pub(crate) mod slow;
pub mod trace;
