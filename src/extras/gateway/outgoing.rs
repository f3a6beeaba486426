//! The HTTP client for calls to services: pooled HTTP/1.1, with or without TLS.

use std::{
    error::Error,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use http::{Request, Response, Uri, uri::Scheme};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited, combinators::UnsyncBoxBody};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Builder, Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioIo, TokioTimer},
};
use tokio::net::TcpStream;
use tower::util::MapResponse;

use crate::socket::Socket;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Idle timeout for pooled connections. Common servers close idle connections after 2 s or 5 s, and
/// this timeout is shorter. A request that is sent just as the server closes the connection fails,
/// and may not be safe to retry.
const POOL_IDLE_TIMEOUT: Duration = Duration::from_millis(1500);
/// Maximum number of headers in a request or response, the same as in nginx. hyper's default is
/// 100.
pub(crate) const HEADERS_MAX: usize = 1000;

pub(crate) type BoxError = Box<dyn Error + Send + Sync>;

/// The body of a request or response, which may be a stream.
pub type Body = UnsyncBoxBody<Bytes, BoxError>;

/// Creates a body from bytes that are already in memory.
pub fn full(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into()).map_err(BoxError::from).boxed_unsync()
}

/// Joins an address (`host:port`, or a URL without a path) and a path that begins with `/`.
///
/// # Errors
/// [`HttpError::Address`] if the result isn't a valid URL for that address.
pub fn uri(address: &str, path_and_query: &str) -> Result<Uri, HttpError> {
    if !path_and_query.starts_with('/') {
        return Err(HttpError::Address(format!("the path {path_and_query:?} must begin with /")));
    }
    let scheme = if address.contains("://") { "" } else { "http://" };
    let url = format!("{scheme}{}{path_and_query}", address.trim_end_matches('/'));
    url.parse().map_err(|error| HttpError::Address(format!("{url:?} is not a URL: {error}")))
}

/// The reason why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HttpError {
    /// The URL is invalid. Nothing was sent.
    #[error("{0}")]
    Address(String),
    /// Connecting failed. Nothing was sent.
    #[error("can't connect: {0}")]
    Connect(String),
    /// The connection broke. The service may have processed the request.
    #[error("the connection broke: {0}")]
    Broken(String),
    /// The body of the response has more than this many bytes.
    #[error("the response has more than {0} bytes")]
    TooLarge(usize),
}

type Connector = MapResponse<HttpConnector, fn(TokioIo<TcpStream>) -> TokioIo<Socket>>;
type TlsClient = Client<HttpsConnector<Connector>, Body>;

/// A client that follows no redirects, and has a timeout only for connecting. It trusts the
/// system's certificate authorities, or those in `SSL_CERT_FILE`. Clones share their connections.
#[derive(Clone, Debug)]
pub struct HttpClient {
    plain: Client<Connector, Body>,
    /// The TLS client. It is built at first use, so that a machine without CA certificates can
    /// still use plain HTTP.
    tls: Arc<OnceLock<Result<TlsClient, HttpError>>>,
}

impl Default for HttpClient {
    fn default() -> Self {
        Self::new()
    }
}

impl HttpClient {
    /// Creates a client without connections.
    pub fn new() -> Self {
        Self { plain: builder().build(connector(false)), tls: Arc::default() }
    }

    /// Sends a request, and returns once the head of the response has arrived.
    ///
    /// # Errors
    /// [`HttpError::Connect`] or [`HttpError::Broken`].
    pub async fn send(&self, request: Request<Body>) -> Result<Response<Incoming>, HttpError> {
        let response = match request.uri().scheme() == Some(&Scheme::HTTPS) {
            true => self.tls.get_or_init(tls_client).as_ref().map_err(Clone::clone)?.request(request),
            false => self.plain.request(request),
        };
        response.await.map_err(|error| match error.is_connect() {
            true => HttpError::Connect(root_cause(&error)),
            false => HttpError::Broken(root_cause(&error)),
        })
    }

    /// Sends a request, and reads a response of at most `bytes_max` bytes.
    ///
    /// # Errors
    /// The errors of [`HttpClient::send`], and [`HttpError::TooLarge`].
    pub async fn fetch(&self, request: Request<Bytes>, bytes_max: usize) -> Result<Response<Bytes>, HttpError> {
        let (head, body) = self.send(request.map(full)).await?.into_parts();
        match Limited::new(body, bytes_max).collect().await {
            Ok(body) => Ok(Response::from_parts(head, body.to_bytes())),
            Err(error) if error.is::<LengthLimitError>() => Err(HttpError::TooLarge(bytes_max)),
            Err(error) => Err(HttpError::Broken(root_cause(&*error))),
        }
    }
}

fn builder() -> Builder {
    let mut builder = Client::builder(TokioExecutor::new());
    builder.pool_timer(TokioTimer::new()).pool_idle_timeout(POOL_IDLE_TIMEOUT).http1_max_headers(HEADERS_MAX);
    builder
}

fn connector(is_for_tls: bool) -> Connector {
    let mut connector = HttpConnector::new();
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    connector.set_nodelay(true);
    connector.enforce_http(!is_for_tls);
    MapResponse::new(connector, Socket::wrap)
}

#[allow(deprecated, reason = "rustls deprecates ring, but released programs rely on it")]
fn tls_client() -> Result<TlsClient, HttpError> {
    let roots =
        HttpsConnectorBuilder::new().with_provider_and_native_roots(rustls::crypto::ring::default_provider()).map_err(
            |error| HttpError::Connect(format!("{error}; install the package ca-certificates, or set SSL_CERT_FILE")),
        )?;
    Ok(builder().build(roots.https_only().enable_http1().wrap_connector(connector(true))))
}

fn root_cause(mut error: &dyn Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
