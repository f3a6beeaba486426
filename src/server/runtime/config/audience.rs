//! Derives from the settings which callers a port serves while roles are off.

use std::net::SocketAddr;

use ringfence_machine::socket_user;
use ringfence_service::authorization::Audience;

use super::{ConfigError, Settings, TrustedNetwork};

/// The listening address decides, and not a caller's address, because a sidecar makes every caller
/// look local.
fn audience(address: SocketAddr, is_trusted: bool) -> Audience {
    if is_trusted {
        Audience::Everybody
    } else if address.ip().to_canonical().is_loopback() && socket_user::is_supported() {
        Audience::OwnUser
    } else {
        Audience::Machine
    }
}

impl Settings {
    /// Whether the clients' ports with TLS refuse a caller without a certificate.
    pub fn requires_certificates(&self) -> bool {
        !self.has_optional_certificates && self.client_tls.as_ref().is_some_and(|files| files.ca.is_some())
    }

    /// Returns the audience of a port for clients.
    pub fn client_audience(&self, address: SocketAddr, has_tls: bool) -> Audience {
        let needs_certificate = has_tls && self.requires_certificates();
        audience(address, needs_certificate || self.trusted_network == TrustedNetwork::All)
    }

    /// Returns the audience of the peer port, which roles don't protect.
    pub fn peer_audience(&self) -> Audience {
        audience(self.node.peer_listen, self.node.peer_tls.is_some() || self.trusted_network != TrustedNetwork::None)
    }

    /// Refuses a peer port that can't tell members from strangers.
    pub(super) fn check_peer_port(&self) -> Result<(), ConfigError> {
        if self.peer_audience() != Audience::Machine {
            return Ok(());
        }
        Err(ConfigError::new(format!(
            "anyone who reaches the peer port {} could pass as a member. Set peer_tls_cert, peer_tls_key and peer_tls_ca \
             on all members at once; if a firewall lets only members reach it, set trusted_network = \"peers\"",
            self.node.peer_listen
        )))
    }
}

#[cfg(test)]
mod tests {
    use Audience::{Everybody, Machine, OwnUser};
    use ringfence_listen::TlsFiles;
    use ringfence_raft::DataPlace;

    use super::*;

    fn listening(address: &str) -> Settings {
        let address = address.parse().unwrap();
        Settings::new("c", 1, address, address, DataPlace::Directory("d".into()))
    }

    fn audiences(settings: &Settings, has_tls: bool) -> (Audience, Audience) {
        (settings.client_audience(settings.client_listen, has_tls), settings.peer_audience())
    }

    #[test]
    fn a_port_is_closed_until_the_operator_trusts_its_network() {
        let local = if cfg!(target_os = "linux") { OwnUser } else { Machine };
        let addresses =
            [("[::1]:1", local), ("[::ffff:127.0.0.2]:1", local), ("[::]:1", Machine), ("192.0.2.1:1", Machine)];
        for (address, closed) in addresses {
            let mut settings = listening(address);
            let cases = [("None", (closed, closed)), ("peers", (closed, Everybody)), ("ALL", (Everybody, Everybody))];
            for (trusted, expected) in cases {
                settings.trusted_network = TrustedNetwork::parse(trusted).unwrap();
                assert_eq!(audiences(&settings, false), expected, "{address} {trusted}");
                assert_eq!(settings.check_peer_port().is_err(), expected.1 == Machine);
            }
        }
    }

    #[test]
    fn certificates_protect_only_the_ports_that_require_them() {
        let mut settings = listening("0.0.0.0:1");
        let files = |ca: Option<&str>| Some(TlsFiles { cert: "c".into(), key: "k".into(), ca: ca.map(Into::into) });
        (settings.client_tls, settings.node.peer_tls) = (files(None), files(Some("ca")));
        assert_eq!(audiences(&settings, true), (Machine, Everybody));
        settings.client_tls = files(Some("ca"));
        assert_eq!(audiences(&settings, true).0, Everybody);
        assert_eq!(audiences(&settings, false).0, Machine);
        settings.has_optional_certificates = true;
        assert_eq!(audiences(&settings, true).0, Machine);
    }
}
