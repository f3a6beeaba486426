//! End-to-end tests with real members. Run some of them with `scripts/test faults::lost_disks`.

mod cli;
mod etcd;
mod faults;
mod http;
mod native;
mod operations;
mod redis;
mod zookeeper;
