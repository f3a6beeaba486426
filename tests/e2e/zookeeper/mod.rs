//! ZooKeeper's protocol.

mod access;
mod limits;
mod logins;
mod losses;
mod native_api;
mod nodes;
mod sessions;
mod switch;
