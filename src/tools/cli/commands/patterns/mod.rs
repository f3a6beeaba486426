//! The commands that are built on `ringfence-patterns` and the gateway.

pub mod gateway;
pub mod saga;
pub mod service;
pub mod shards;
pub mod stream;
pub mod upstream;
