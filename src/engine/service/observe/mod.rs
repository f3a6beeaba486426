//! Shows operators how the cluster is used.

pub mod caller_view;
pub mod hold_times;
pub(crate) mod keyset;
pub mod longest_waits;
pub mod timeline;
