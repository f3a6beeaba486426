//! etcd's API.

mod access;
mod calls;
mod lists;
mod members;
#[cfg(feature = "slow")]
mod mixed_clients;
mod snapshots;
mod watches;
