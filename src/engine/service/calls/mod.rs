//! The calls that one caller can make, and the steps of a read and a write.

pub(crate) mod attached;
pub(crate) mod backups;
pub(crate) mod callers;
pub(crate) mod closing;
pub(crate) mod fresh_clock;
pub mod large;
#[cfg(not(madsim))]
mod logins;
mod metering;
pub(crate) mod nameless;
pub(crate) mod reply_room;
pub mod service;
pub(crate) mod users;
pub mod write_effect;
pub(crate) mod write_path;
pub mod writes;
