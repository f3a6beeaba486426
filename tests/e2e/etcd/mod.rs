//! etcd's API.

mod access;
mod calls;
mod lists;
mod mixed_clients;
mod snapshots;
mod watches;
