//! Checkers for ZooKeeper's protocol. They compare the clients' messages with the log.

mod calls;
pub(super) mod ephemerals;
pub(super) mod freshness;
pub(super) mod lock;
pub(super) mod reads;
pub(super) mod replies;
pub(super) mod sessions;
mod tree;
pub(super) mod watches;
pub(super) mod writes;
pub(super) mod zxids;

#[cfg(test)]
mod tests;
