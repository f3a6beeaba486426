//! Reports where a request's time went, who calls, and when jobs last succeeded.

pub(crate) mod callers;
pub(crate) mod jobs;
pub(crate) mod slow;
pub mod trace;
