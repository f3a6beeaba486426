//! The client side of TLS.

use std::{
    collections::HashMap,
    fmt,
    future::Future,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::{ClientConfig, RootCertStore, client::Resumption, pki_types::ServerName, sign::SingleCertAndKey};
use tokio::{
    net::TcpStream,
    time::{Instant, timeout},
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tower_service::Service;

use crate::{
    HTTP,
    error::TlsError,
    failures::{self, HandshakeFailure, Side},
    greeted::{self, Greeted},
    group::Group,
    material::{Material, server_name},
    renewed::Renewed,
    verifiers::{self, provider},
};

/// A TLS connection that both sides have accepted.
pub type Dialled = TokioIo<Greeted>;

/// Minimum interval between warnings about the same failure at the same address.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// Why connecting failed. In every case, no request was sent.
#[derive(Debug, thiserror::Error)]
pub enum ConnectFailure {
    /// The TCP connection failed.
    #[error("{0}")]
    Unreachable(#[from] io::Error),
    /// One side doesn't trust the other's certificate, or speaks no TLS. Retrying won't help; the
    /// message says what the operator must fix.
    #[error("{0}")]
    Untrusted(String),
    /// The connection broke off during the handshake.
    #[error("the TLS handshake broke off: {0}")]
    Broken(String),
}

/// Makes connections with a group's certificates, for tonic's `connect_with_connector`. Clones
/// share their state.
#[derive(Clone)]
pub struct Connector {
    renewed: Arc<Renewed<ClientConfig>>,
    name: Option<ServerName<'static>>,
    logged: Option<Logged>,
    steps: Option<Steps>,
}

/// See [`Connector::stepwise`].
#[derive(Clone)]
struct Steps {
    limit: Duration,
    on_handshake: Arc<dyn Fn() + Send + Sync>,
}

/// For each address, the last warning that was logged and its time.
type Logged = Arc<Mutex<HashMap<String, (String, Instant)>>>;

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Connector({:?})", self.renewed.group())
    }
}

impl Connector {
    /// Reads the group's files. A server's certificate must be signed by one of the group's CAs,
    /// and be issued for `name` if that is given, or else for the dialled host.
    ///
    /// # Errors
    /// The files are unusable, the group has no CAs, or `name` is neither a host name nor an IP
    /// address.
    pub fn new(group: Group, name: Option<&str>) -> Result<Self, TlsError> {
        let of_name = |name: &str| {
            let why = "is neither a host name nor an IP address".to_owned();
            server_name(name).ok_or(TlsError::Form { file: format!("the server name {name:?}"), why })
        };
        let name = name.map(of_name).transpose()?;
        Ok(Self { renewed: Arc::new(Renewed::new(group, false, config)?), name, logged: None, steps: None })
    }

    /// Makes the connector log a warning when a certificate problem prevents a connection.
    #[must_use]
    pub fn telling(mut self) -> Self {
        self.logged = Some(Logged::default());
        self
    }

    /// Gives connecting and the handshake this time each, and reports every finished handshake.
    #[must_use]
    pub fn stepwise(mut self, limit: Duration, on_handshake: impl Fn() + Send + Sync + 'static) -> Self {
        self.steps = Some(Steps { limit, on_handshake: Arc::new(on_handshake) });
        self
    }

    /// Connects to a host and port, and asks for this protocol instead of [`HTTP`]. Use this method
    /// for protocols in which the client speaks first. A successful return doesn't prove that the
    /// server accepts the client's certificate: only the server's first answer does. Failures
    /// aren't logged as warnings.
    ///
    /// # Errors
    /// See [`ConnectFailure`]. A server that doesn't know the protocol aborts the handshake. Cancel
    /// safe.
    pub async fn dial(&self, address: &str, protocol: &[u8]) -> Result<TlsStream<TcpStream>, ConnectFailure> {
        let uri = Uri::try_from(address).map_err(|error| ConnectFailure::Untrusted(format!("{address}: {error}")))?;
        let host = Host::of(self, &uri)?;
        let mut config = self.renewed.current().await;
        Arc::make_mut(&mut config).alpn_protocols = vec![protocol.to_vec()];
        Ok(self.shake_hands(&host, config).await?.0)
    }

    /// Returns the stream and the handshake's duration, which is at least a round trip.
    async fn shake_hands(
        &self,
        host: &Host<'_>,
        config: Arc<ClientConfig>,
    ) -> Result<(TlsStream<TcpStream>, Duration), ConnectFailure> {
        let stream = self.step("connecting", host.reach()).await??;
        let began = Instant::now();
        let shaken =
            self.step("the TLS handshake", TlsConnector::from(config).connect(host.name.clone(), stream)).await?;
        let stream = shaken.map_err(|error| self.explain(&error, &host.name.to_str()))?;
        if let Some(steps) = &self.steps {
            (steps.on_handshake)();
        }
        Ok((stream, began.elapsed()))
    }

    async fn step<T>(&self, what: &str, work: impl Future<Output = T>) -> io::Result<T> {
        let Some(steps) = &self.steps else { return Ok(work.await) };
        timeout(steps.limit, work)
            .await
            .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, format!("{what} timed out")))
    }

    async fn connect(self, uri: Uri) -> Result<Dialled, ConnectFailure> {
        let host = Host::of(&self, &uri)?;
        let config = self.renewed.current().await;
        let dialled = async {
            let (stream, round_trip) = self.shake_hands(&host, config).await?;
            greeted::by_server(stream, round_trip).await.map_err(|error| self.explain(&error, &host.name.to_str()))
        };
        let failure = match dialled.await {
            Ok(greeted) => return Ok(TokioIo::new(greeted)),
            Err(failure) => failure,
        };
        if let ConnectFailure::Untrusted(why) = &failure {
            self.log_failure(&format!("{}:{}", host.host, host.port), why);
        }
        Err(failure)
    }

    fn explain(&self, error: &io::Error, host: &str) -> ConnectFailure {
        let (group, lacks) = (self.renewed.group(), self.renewed.lacks());
        let presents = group.identity.is_some();
        let side = Side::Dialling { host, ca: &group.ca_name(), presents, lacks: lacks.as_deref() };
        match failures::explain(error, side) {
            HandshakeFailure::Untrusted(why) => ConnectFailure::Untrusted(why),
            HandshakeFailure::Broken(why) => ConnectFailure::Broken(why),
            HandshakeFailure::Closed => ConnectFailure::Broken("the server closed the connection".to_owned()),
        }
    }

    fn log_failure(&self, address: &str, why: &str) {
        let Some(logged) = &self.logged else { return };
        let mut logged = logged.lock();
        let is_repeat = logged.get(address).is_some_and(|(before, at)| before == why && at.elapsed() < WARNING_PAUSE);
        if !is_repeat {
            logged.insert(address.to_owned(), (why.to_owned(), Instant::now()));
            drop(logged);
            tracing::warn!(address, why, "no TLS connection could be made");
        }
    }
}

/// The host to connect to, and the name that its certificate must have.
struct Host<'a> {
    host: &'a str,
    port: u16,
    name: ServerName<'static>,
}

impl<'a> Host<'a> {
    fn of(connector: &Connector, uri: &'a Uri) -> Result<Self, ConnectFailure> {
        let host = uri.host().unwrap_or_default();
        let port = uri.port_u16().ok_or_else(|| ConnectFailure::Untrusted(format!("{uri} names no port")))?;
        let name = connector.name.clone().or_else(|| server_name(host));
        let name = name
            .ok_or_else(|| ConnectFailure::Untrusted(format!("{host:?} is not a valid host name for a certificate")))?;
        Ok(Self { host, port, name })
    }

    async fn reach(&self) -> Result<TcpStream, ConnectFailure> {
        let stream = crate::lookup::connect(&format!("{}:{}", self.host, self.port)).await?;
        // A request is one small write, so disable Nagle's algorithm.
        stream.set_nodelay(true)?;
        Ok(stream)
    }
}

impl Service<Uri> for Connector {
    type Response = Dialled;
    type Error = ConnectFailure;
    type Future = Pin<Box<dyn Future<Output = Result<Dialled, ConnectFailure>> + Send>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), ConnectFailure>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().connect(uri))
    }
}

fn config(material: &Material) -> Result<ClientConfig, TlsError> {
    let form = |why: String| TlsError::Form { file: "the CA".to_owned(), why };
    let roots: Arc<RootCertStore> = material
        .roots
        .clone()
        .ok_or_else(|| form("is missing; it is needed to verify the server's certificate".to_owned()))?;
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let verifier = verifiers::of_servers(&roots).map_err(|error| form(error.to_string()))?;
    // `dangerous()` is safe here: the custom verifier delegates to the standard one, and refuses
    // the same certificates.
    let builder = builder.map_err(|error| form(error.to_string()))?.dangerous();
    let builder = builder.with_custom_certificate_verifier(verifier);
    let mut config = match &material.identity {
        Some(identity) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity.clone()))),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![HTTP.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(config)
}
