//! ZooKeeper's protocol.

mod access;
mod limits;
pub mod logins;
mod losses;
mod native_api;
mod nodes;
mod sessions;
mod switch;
mod users;
