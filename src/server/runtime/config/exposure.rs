//! Finds the ports that strangers can use.

use std::net::SocketAddr;

use ringfence_service::Exposure;

use super::{Settings, TrustedNetwork};

impl Settings {
    /// Returns the ports that strangers can use. The listening addresses decide, and not a caller's
    /// address, because a sidecar makes every caller look local.
    pub fn exposure(&self) -> Exposure {
        let is_reachable = |address: &SocketAddr| !address.ip().to_canonical().is_loopback();
        let needs_certificate = self.client_tls.as_ref().is_some_and(|files| files.ca.is_some());
        let may_have_tls = [Some(self.client_listen), self.zookeeper.tls_listen, self.redis.tls_listen];
        let open =
            may_have_tls.into_iter().filter(|_| !needs_certificate).chain([self.zookeeper.listen, self.redis.listen]);
        let clients = open.flatten().find(is_reachable);
        let peers = Some(self.node.peer_listen).filter(|address| is_reachable(address) && self.node.peer_tls.is_none());
        match self.trusted_network {
            TrustedNetwork::None => Exposure { clients, peers },
            TrustedNetwork::Peers => Exposure { clients, peers: None },
            TrustedNetwork::All => Exposure::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use ringfence_listen::TlsFiles;
    use ringfence_raft::DataPlace;

    use super::*;

    fn listening(client: &str, peer: &str) -> Settings {
        Settings::new("c", 1, client.parse().unwrap(), peer.parse().unwrap(), DataPlace::Directory("d".into()))
    }

    fn exposed(settings: &Settings) -> (bool, bool) {
        let Exposure { clients, peers } = settings.exposure();
        (clients.is_some(), peers.is_some())
    }

    #[test]
    fn a_port_beyond_loopback_is_exposed_until_the_operator_trusts_its_network() {
        assert_eq!(exposed(&listening("[::1]:1", "[::ffff:127.0.0.2]:2")), (false, false));
        let mut settings = listening("[::]:1", "192.0.2.1:2");
        for (trusted, expected) in [("None", (true, true)), ("peers", (true, false)), ("ALL", (false, false))] {
            settings.trusted_network = TrustedNetwork::parse(trusted).unwrap();
            assert_eq!(exposed(&settings), expected, "{trusted}");
        }
    }

    #[test]
    fn certificates_protect_only_the_ports_that_require_them() {
        let mut settings = listening("0.0.0.0:1", "0.0.0.0:2");
        let files = |ca: Option<&str>| Some(TlsFiles { cert: "c".into(), key: "k".into(), ca: ca.map(Into::into) });
        (settings.client_tls, settings.node.peer_tls) = (files(None), files(Some("ca")));
        assert_eq!(exposed(&settings), (true, false));
        settings.client_tls = files(Some("ca"));
        settings.redis.tls_listen = "0.0.0.0:3".parse().ok();
        assert_eq!(exposed(&settings), (false, false));
        settings.zookeeper.listen = "0.0.0.0:4".parse().ok();
        assert_eq!(exposed(&settings), (true, false));
    }
}
