//! Shows operators how the cluster is used.

pub mod caller_view;
pub(crate) mod description;
pub mod hold_times;
pub mod key_history;
pub(crate) mod keyset;
pub mod lock_history;
pub mod lock_keys;
pub mod longest_waits;
mod losses;
pub(crate) mod needle;
pub mod password_uses;
pub mod timeline;
pub mod top;
mod versions;
