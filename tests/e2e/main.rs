//! End-to-end tests with real members. To run a subset, pass a filter, as in
//! `scripts/test faults::lost_disks`.

mod cli;
mod common;
mod etcd;
mod faults;
mod http;
mod native;
mod operations;
mod patterns;
mod redis;
mod zookeeper;
