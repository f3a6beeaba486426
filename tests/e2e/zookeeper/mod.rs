//! ZooKeeper's protocol.

mod native_api;
mod nodes;
mod sessions;
