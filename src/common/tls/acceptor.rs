//! The server side of TLS.

use std::{
    fmt,
    net::SocketAddr,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use rustls::{ServerConfig, pki_types::UnixTime, server::NoServerSessionStorage, sign::SingleCertAndKey};
use tokio::{net::TcpStream, time::Instant};

use crate::{
    HTTP,
    error::TlsError,
    expected::Expected,
    failures::{self, HandshakeFailure, Side},
    group::Group,
    material::Material,
    plain,
    renewed::Renewed,
    verifiers,
    verifiers::provider,
};

/// A connection after its handshake.
pub type Accepted = tokio_rustls::server::TlsStream<TcpStream>;

/// Minimum interval between warnings about failed handshakes. Otherwise any client that can reach
/// the port could fill the disk with warnings.
const WARNING_PAUSE: Duration = Duration::from_secs(1);

/// The TLS ports of this process. [`Acceptor::keep`] registers them.
static SERVED: Mutex<Vec<Weak<Renewed<ServerConfig>>>> = Mutex::new(Vec::new());

/// A port with TLS, and how long its certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Served {
    /// Whether this is the peer port rather than the client port.
    pub among_members: bool,
    /// When the certificate, an intermediate one or its CA expires.
    pub ends: UnixTime,
}

/// The ports that this process serves with TLS now.
pub fn served() -> Vec<Served> {
    let mut ports = SERVED.lock();
    ports.retain(|port| port.strong_count() > 0);
    let ports = ports.iter().filter_map(Weak::upgrade);
    let served = |port: Arc<Renewed<ServerConfig>>| {
        Some(Served { among_members: port.group().member.is_some(), ends: port.expires()? })
    };
    ports.filter_map(served).collect()
}

/// Accepts TLS connections with a group's certificates. Clones share their state.
#[derive(Clone)]
pub struct Acceptor {
    renewed: Arc<Renewed<ServerConfig>>,
    warned: Arc<Mutex<Option<Instant>>>,
    also: Vec<Vec<u8>>,
}

impl fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Acceptor({:?})", self.renewed.group())
    }
}

impl Acceptor {
    /// Reads the group's files. If the group has CAs, each client must present a certificate that
    /// one of those CAs signed.
    ///
    /// # Errors
    /// The files are unusable, or the group has no certificate of its own.
    pub fn new(group: Group) -> Result<Self, TlsError> {
        Renewed::new(group, true, |material| config(material, true)).map(Self::of)
    }

    /// Like [`Acceptor::new`], but keeps its certificate if a renewed one isn't as expected.
    /// Without `needs_certificate`, a client may present none, but still no invalid one.
    ///
    /// # Errors
    /// As for [`Acceptor::new`].
    pub fn expecting(group: Group, expected: Expected, needs_certificate: bool) -> Result<Self, TlsError> {
        let renewed = match needs_certificate {
            true => Renewed::new(group, true, |material| config(material, true))?,
            false => Renewed::new(group, true, |material| config(material, false))?,
        };
        Ok(Self::of(renewed.expecting(expected)))
    }

    fn of(renewed: Renewed<ServerConfig>) -> Self {
        Self { renewed: Arc::new(renewed), warned: Arc::default(), also: Vec::new() }
    }

    /// Also accepts clients that ask for this protocol (ALPN) instead of [`HTTP`].
    #[must_use]
    pub fn also(mut self, protocol: &[u8]) -> Self {
        self.also.push(protocol.to_vec());
        self
    }

    /// Reloads the files every few seconds, and warns before the certificate expires. While this
    /// future runs, [`served`] lists the port. Never returns; cancel safe.
    pub async fn keep(self) {
        SERVED.lock().push(Arc::downgrade(&self.renewed));
        self.renewed.keep().await;
    }

    /// Performs the handshake, with `limit` as timeout. If it fails, logs why and returns `None`.
    /// Cancel safe: cancelling closes the connection.
    pub async fn accept(&self, stream: TcpStream, peer: SocketAddr, limit: Duration) -> Option<Accepted> {
        let mut config = self.renewed.current().await;
        if !self.also.is_empty() {
            Arc::make_mut(&mut config).alpn_protocols.extend(self.also.iter().cloned());
        }
        let handshake = async {
            if plain::speaks_http(&stream).await? {
                plain::refuse(stream).await;
                return Ok(None);
            }
            tokio_rustls::TlsAcceptor::from(config).accept(stream).await.map(Some)
        };
        let why = match tokio::time::timeout(limit, handshake).await {
            Ok(Ok(Some(accepted))) => return Some(accepted),
            Ok(Ok(None)) => HandshakeFailure::Untrusted(failures::PLAIN.to_owned()),
            Ok(Err(error)) => {
                let (ca, lacks) = (self.renewed.group().ca_name(), self.renewed.lacks());
                failures::explain(&error, Side::Serving { ca: &ca, lacks: lacks.as_deref() })
            }
            Err(_) => HandshakeFailure::Broken("no handshake in time".to_owned()),
        };
        self.log_failure(peer, why);
        None
    }

    fn log_failure(&self, peer: SocketAddr, why: HandshakeFailure) {
        match why {
            HandshakeFailure::Untrusted(why) if self.may_warn() => {
                tracing::warn!(%peer, why, "a TLS handshake was refused")
            }
            HandshakeFailure::Untrusted(why) => tracing::debug!(%peer, why, "a TLS handshake was refused"),
            HandshakeFailure::Broken(why) => tracing::debug!(%peer, why, "a TLS handshake broke off"),
            // The client only probed whether the port is open.
            HandshakeFailure::Closed => tracing::debug!(%peer, "closed before its TLS handshake"),
        }
    }

    fn may_warn(&self) -> bool {
        let mut warned = self.warned.lock();
        let may = warned.is_none_or(|at| at.elapsed() >= WARNING_PAUSE);
        if may {
            *warned = Some(Instant::now());
        }
        may
    }
}

fn config(material: &Material, needs_certificate: bool) -> Result<ServerConfig, TlsError> {
    let form = |why: String| TlsError::Form { file: "the certificate".to_owned(), why };
    let identity = material.identity.clone().ok_or_else(|| form("is missing; a server must have one".to_owned()))?;
    let builder = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| form(error.to_string()))?;
    let builder = match &material.roots {
        Some(roots) => {
            let verifier = verifiers::of_clients(roots, needs_certificate).map_err(|error| form(error.to_string()))?;
            builder.with_client_cert_verifier(verifier)
        }
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    config.alpn_protocols = vec![HTTP.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}
