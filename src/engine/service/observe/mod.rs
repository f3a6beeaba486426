//! Shows operators how the cluster is used.

#[cfg(not(madsim))]
pub mod caller_view;
pub mod hold_times;
#[cfg(not(madsim))]
pub(crate) mod keyset;
pub mod longest_waits;
#[cfg(not(madsim))]
pub mod timeline;
