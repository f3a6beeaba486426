//! What every test of real processes needs: a [`World`] of nodes, raw gRPC, and waiting for conditions.

pub mod apart;
pub mod binaries;
pub mod cli;
pub mod etcd;
pub mod http;
mod judge;
pub mod load;
pub mod raw;
pub mod real_etcd;
pub mod refused;
pub mod tls;
pub mod wait;
mod world;
pub mod zookeeper;

pub use world::World;
