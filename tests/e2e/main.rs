//! End-to-end tests with real members. To run a subset, pass a filter, as in
//! `scripts/test faults::lost_disks`.
//!
//! The default tier builds this program without the feature `slow`. So the other folders may use
//! nothing from the slow ones; shared helpers belong in `common`.

#![cfg_attr(not(feature = "slow"), allow(dead_code))]

mod cli;
mod common;
mod etcd;
#[cfg(feature = "slow")]
mod faults;
mod http;
mod native;
#[cfg(feature = "slow")]
mod operations;
mod parsers;
#[cfg(feature = "slow")]
mod patterns;
mod redis;
mod zookeeper;
