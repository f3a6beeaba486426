//! Checks a new member's addresses before the membership change enters the log. After that,
//! correcting a mistake may require a new member id.
//!
//! The new server may start later, so it needn't answer yet. But every client address and peer
//! address must be unique, and a server that does answer must be the intended member.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::Duration,
};

use ringfence_consensus::{AdminError, Member};

use crate::network::{forward::Forwarder, pool::Pool};

/// How long the new member may take to identify itself.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Checks that no other server answers at the new member's peer address.
///
/// # Errors
/// [`AdminError::InvalidAddress`] if a different server definitely answers. Silence isn't an error.
pub async fn expect_itself(pool: &Pool, new: &Member) -> Result<(), AdminError> {
    let forwarder = Forwarder { pool, to: new.id, address: &new.peer_address, deadline: ANSWER_TIMEOUT };
    match forwarder.wrong_server().await {
        Some(why) => Err(AdminError::InvalidAddress(format!("peer address {why}"))),
        None => Ok(()),
    }
}

/// Checks that a new member's two addresses differ from each other, and from the addresses of the
/// existing members.
///
/// # Errors
/// [`AdminError::InvalidAddress`] if an address is taken. The message says which member has it.
pub fn check_addresses(new: &Member, members: &[Member]) -> Result<(), AdminError> {
    let (client, peer) = (&new.client_address, &new.peer_address);
    if are_same(client, peer) {
        let why = format!("{client} is given for the client port and for the peer port; each has its own");
        return Err(AdminError::InvalidAddress(why));
    }
    for member in members {
        for (what, given) in [("client", client), ("peer", peer)] {
            for (port, has) in [("client", &member.client_address), ("peer", &member.peer_address)] {
                if are_same(given, has) {
                    let why = format!("{what} address {given} is the {port} address of node {}", member.id);
                    return Err(AdminError::InvalidAddress(why));
                }
            }
        }
    }
    Ok(())
}

/// Whether two strings name the same address. Two host names count as different even if DNS
/// resolves them to the same IP address, because a proxy may route by name.
fn are_same(one: &str, other: &str) -> bool {
    let (Some((one, one_port)), Some((other, other_port))) = (parts(one), parts(other)) else { return one == other };
    one_port == other_port && (one == other || one.is_localhost_by(&other) || other.is_localhost_by(&one))
}

#[derive(PartialEq, Eq)]
enum Host {
    Ip(IpAddr),
    Name(String),
}

impl Host {
    fn is_localhost_by(&self, other: &Self) -> bool {
        const LOCALHOST: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];
        matches!((self, other), (Self::Name(name), Self::Ip(ip)) if name == "localhost" && LOCALHOST.contains(ip))
    }
}

fn parts(address: &str) -> Option<(Host, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let host = match bare.parse::<IpAddr>() {
        Ok(ip) => Host::Ip(ip.to_canonical()),
        Err(_) => Host::Name(bare.strip_suffix('.').unwrap_or(bare).to_ascii_lowercase()),
    };
    Some((host, port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, client: &str, peer: &str) -> Member {
        Member { id, client_address: client.to_owned(), peer_address: peer.to_owned(), voter: false }
    }

    #[test]
    fn no_two_ports_have_one_address_however_it_is_spelled() {
        let there = [member(1, "Node1.example:7601", "[::1]:7611"), member(2, "127.0.0.1:7602", "[fd00::0:2]:7612")];
        for (client, peer, whose) in [
            ("node1.example:7601", "new:7611", "client address of node 1"),
            ("new:7601", "NODE1.EXAMPLE.:07601", "client address of node 1"),
            ("new:7601", "[0:0:0:0:0:0:0:1]:7611", "peer address of node 1"),
            ("localhost:7602", "new:7611", "client address of node 2"),
            ("[::ffff:127.0.0.1]:7602", "new:7611", "client address of node 2"),
            ("[FD00::2]:7612", "new:7611", "peer address of node 2"),
            ("new:7601", "New.:7601", "each has its own"),
        ] {
            let refused = check_addresses(&member(4, client, peer), &there).expect_err(whose).to_string();
            assert!(refused.contains(whose), "{refused}");
        }
        for (client, peer) in
            [("node1.example:7602", "node1.example:7611"), ("127.0.0.2:7602", "[::1]:7612"), ("new:1", "new:2")]
        {
            check_addresses(&member(4, client, peer), &there).expect("its own");
        }
    }
}
