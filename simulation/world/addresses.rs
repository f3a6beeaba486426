//! The network addresses of simulated servers.

use std::net::{Ipv4Addr, SocketAddr};

use ringfence_consensus::Member;

pub(super) const CLIENT_PORT: u16 = 7601;
pub(super) const PEER_PORT: u16 = 7611;
const ZOOKEEPER_PORT: u16 = 7621;
const REDIS_PORT: u16 = 7641;

/// The address at which a server accepts ZooKeeper clients.
#[must_use]
pub fn zookeeper_address(id: u64) -> SocketAddr {
    address(id, ZOOKEEPER_PORT)
}

/// The address at which a server accepts Redis clients.
#[must_use]
pub fn redis_address(id: u64) -> SocketAddr {
    address(id, REDIS_PORT)
}

pub(super) fn address(id: u64, port: u16) -> SocketAddr {
    SocketAddr::new(ip(id).into(), port)
}

pub(super) fn ip(id: u64) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, id.try_into().unwrap_or(u8::MAX))
}

/// Returns the description, with addresses, by which a server is added to the cluster.
pub fn member(id: u64) -> Member {
    Member {
        id,
        client_address: address(id, CLIENT_PORT).to_string(),
        peer_address: address(id, PEER_PORT).to_string(),
        voter: true,
    }
}
