//! Reports where a request's time went.

pub(crate) mod slow;
pub mod trace;
