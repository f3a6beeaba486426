//! ZooKeeper's protocol.

mod access;
mod limits;
mod logins;
mod native_api;
mod nodes;
mod sessions;
mod switch;
