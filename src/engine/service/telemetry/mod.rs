//! Reports where a request's time went.

#[cfg(not(madsim))]
pub(crate) mod slow;
pub mod trace;
