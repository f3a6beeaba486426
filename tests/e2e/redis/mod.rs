//! Tests the Redis protocol with a minimal client. Third-party client libraries are tested by
//! `scripts/redis`.

pub mod access;
pub mod client;
mod cluster;
mod expiry;
mod holders;
mod limits;
mod operators;
mod pipelines;
mod protocol;
