//! The arguments of the commands for patterns and the gateway.

pub mod gateway;
pub mod saga;
pub mod service;
pub mod shards;
pub mod stream;
