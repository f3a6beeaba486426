//! The TLS files of the client port and the peer port. The simulation has no TLS.

use std::path::PathBuf;

/// The files of one port's TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The PEM file with this member's certificate, followed by any intermediate certificates.
    pub cert: PathBuf,
    /// The certificate's private key, in PEM.
    pub key: PathBuf,
    /// The PEM file with the CAs that are trusted to sign callers' certificates. If `None`, callers
    /// need no certificate.
    pub ca: Option<PathBuf>,
}

#[cfg(not(madsim))]
mod files {
    use ringfence_tls::{Acceptor, Connector, Expected, Group, Source, TlsError};

    use super::TlsFiles;

    impl TlsFiles {
        /// Returns the TLS sources for the client port.
        pub fn of_client_port(&self) -> Group {
            let file = |path: &std::path::Path| Source::File(path.to_owned());
            Group {
                identity: Some((file(&self.cert), file(&self.key))),
                ca: self.ca.as_deref().map(file),
                member: None,
            }
        }

        /// Returns the TLS sources for the peer port of the member that advertises this
        /// `host:port`.
        pub fn of_peer_port(&self, address: &str) -> Group {
            Group { member: Some(host(address)), ..self.of_client_port() }
        }

        /// Reads the files of the client port that is advertised as `address`. `peers` are the
        /// peer port's sources.
        ///
        /// # Errors
        /// If a file is unreadable or invalid.
        pub fn for_clients(
            &self,
            address: &str,
            peers: Option<Group>,
            needs_certificate: bool,
        ) -> Result<Acceptor, TlsError> {
            Acceptor::expecting(self.of_client_port(), Expected { host: host(address), peers }, needs_certificate)
        }
    }

    fn host(address: &str) -> String {
        address.rsplit_once(':').map_or(address, |(host, _)| host).to_owned()
    }

    /// TLS for connections from and to other members, from one set of files.
    pub struct BetweenMembers {
        /// The TLS acceptor, for incoming connections.
        pub acceptor: Acceptor,
        /// The TLS connector, for outgoing connections.
        pub connector: Connector,
    }

    impl BetweenMembers {
        /// Reads the files of the member that advertises this address.
        ///
        /// # Errors
        /// If a file is unreadable or invalid.
        pub fn read(files: &TlsFiles, address: &str) -> Result<Self, TlsError> {
            let group = files.of_peer_port(address);
            let connector = Connector::new(group.clone(), None)?.telling();
            Ok(Self { acceptor: Acceptor::new(group)?, connector })
        }
    }
}

#[cfg(not(madsim))]
pub use files::BetweenMembers;
