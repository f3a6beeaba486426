//! Reports where a request's time went.

pub(crate) mod callers;
pub(crate) mod slow;
pub mod trace;
