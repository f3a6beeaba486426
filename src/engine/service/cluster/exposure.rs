//! Says which of a member's ports strangers can use, and raises the alarm `open` about them.

use std::{net::SocketAddr, time::SystemTime};

use ringfence_consensus::{Alarm, AlarmKind};

/// The ports that other machines can reach without proving anything, although the operator hasn't
/// said that it trusts the network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exposure {
    /// The first such port for clients. Roles protect it.
    pub clients: Option<SocketAddr>,
    /// The peer port, which roles don't protect.
    pub peers: Option<SocketAddr>,
}

impl Exposure {
    /// Returns why this member founds no cluster, if it doesn't.
    pub fn refusal(&self) -> Option<String> {
        self.peer_danger().map(|danger| format!("this member founds no cluster, because {danger}"))
    }

    /// Returns the alarm of a member that has run `since` this time.
    pub fn alarm(&self, enforces_roles: bool, since: SystemTime) -> Option<Alarm> {
        let clients = self.clients.filter(|_| !enforces_roles).map(|address| {
            format!(
                "anyone who reaches {address} may read and change everything. Turn roles on with `ringfence access on`, \
                 or set client_tls_ca; if you trust everyone there, set trusted_network = \"all\""
            )
        });
        let dangers: Vec<String> = clients.into_iter().chain(self.peer_danger()).collect();
        (!dangers.is_empty()).then(|| Alarm { kind: AlarmKind::Open, message: dangers.join(". Also, "), since })
    }

    fn peer_danger(&self) -> Option<String> {
        self.peers.map(|address| {
            format!(
                "anyone who reaches the peer port {address} can pass as a member. Set peer_tls_cert, peer_tls_key and \
                 peer_tls_ca; if a firewall lets only members reach it, set trusted_network = \"peers\""
            )
        })
    }
}
