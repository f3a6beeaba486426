//! TLS between this client and the members.

use std::path::PathBuf;

use ringfence_tls::{Connector, Group, Source};

/// TLS settings. A client that has them makes only TLS connections. See
/// [`ClientBuilder::tls`](crate::ClientBuilder::tls).
///
/// The client checks the files again when it connects, so certificates can be renewed while the
/// client runs. If a file has become invalid, the client keeps using the last valid contents.
#[derive(Clone, Debug, Default)]
pub struct TlsOptions {
    ca: Option<Source>,
    identity: Option<(Source, Source)>,
    server_name: Option<String>,
}

impl TlsOptions {
    /// Creates empty settings. A CA must be added.
    pub fn new() -> Self {
        Self::default()
    }

    /// Trusts the CAs in this PEM file. One of them must have signed the members' certificates.
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.ca = Some(Source::File(path.into()));
        self
    }

    /// The CAs as PEM bytes, which are never reloaded.
    pub fn ca_pem(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.ca = Some(Source::Given { name: "the given CA", pem: pem.into() });
        self
    }

    /// Uses the certificate and key in these PEM files, for servers that require a client
    /// certificate.
    pub fn identity_files(mut self, cert: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.identity = Some((Source::File(cert.into()), Source::File(key.into())));
        self
    }

    /// The client's certificate and key as PEM bytes, which are never reloaded.
    pub fn identity_pem(mut self, cert: impl Into<Vec<u8>>, key: impl Into<Vec<u8>>) -> Self {
        self.identity = Some((
            Source::Given { name: "the given certificate", pem: cert.into() },
            Source::Given { name: "the given key", pem: key.into() },
        ));
        self
    }

    /// The name to verify in all members' certificates, instead of each endpoint's host. Use it
    /// behind a proxy or a forwarded port.
    pub fn server_name(mut self, name: impl Into<String>) -> Self {
        self.server_name = Some(name.into());
        self
    }

    /// Reads the files. The error says what is wrong with them.
    pub(super) fn connector(self) -> Result<Connector, String> {
        let group = Group { identity: self.identity, ca: self.ca, member: None };
        Connector::new(group, self.server_name.as_deref()).map_err(|error| error.to_string())
    }
}
