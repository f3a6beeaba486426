//! Connections of the client port that speak HTTP, each with all of its calls in one task.
//!
//! HTTP/1.1 and HTTP/2 are served alike. What is gRPC by its content type goes to `calls`, and
//! every other request to a router, to which [doors add their routes](Answers::requests).
//!
//! HTTP/2 stands on `h2` itself: [`connection`] accepts requests, [`exchange`] sends what they are
//! answered. [Unary] calls are answered there without routers, codecs and bodies that only streams
//! need; each door has a table of its busy ones.
//!
//! [Unary]: unary::Unary

mod authority;
mod calls;
mod connection;
mod exchange;
mod idle;
mod pings;
pub mod unary;

use std::{future::Future, net::SocketAddr, pin::pin};

use axum::{Router, extract::ConnectInfo};
use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, Either},
    stream::Stream,
};
use http::{
    HeaderMap, HeaderName, HeaderValue, Request, Response,
    header::{CONTENT_LENGTH, CONTENT_TYPE},
};
use http_body::Body as HttpBody;
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use ringfence_link::watch_over;
use ringfence_stopping::Stopping;
use ringfence_tls::HTTP;
use tokio::task::JoinSet;
use tonic::body::Body;
use tower::Service;

pub use self::exchange::{Answer, RequestBody};
use self::{calls::Kind, idle::HeadTimer};
use crate::{
    CertificateName, Connection,
    limits::{HTTP1_BUFFER_BYTES, IDLE_TIMEOUT, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT},
};

/// How the content type of all of gRPC's requests begins.
const GRPC: &[u8] = b"application/grpc";

/// How a client of HTTP/2 begins. No method of HTTP/1.1 does.
const BEGINNING: &[u8] = b"PRI";

/// By this nginx knows that it must hand on each part of an answer as it comes.
const BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// The handlers for each kind of request.
#[derive(Clone)]
pub struct Answers<C> {
    /// Calls of gRPC.
    pub calls: C,
    /// Whether a call lasts until other clients act, or as long as its client likes, by its path.
    pub lasts: fn(&str) -> bool,
    /// All other requests.
    pub requests: Router,
}

/// The client of a connection.
#[derive(Clone)]
struct Client {
    address: Option<SocketAddr>,
    certificate_name: Option<CertificateName>,
}

impl Client {
    fn of(connection: &Connection) -> Self {
        Self { address: connection.tcp().peer_addr().ok(), certificate_name: connection.certificate_name() }
    }

    fn sign<B>(&self, request: &mut Request<B>) {
        if let Some(name) = &self.certificate_name {
            request.extensions_mut().insert(name.clone());
        }
    }
}

impl<C, F> Answers<C>
where
    C: Fn(Request<RequestBody>) -> F + 'static,
    F: Future<Output = Answer> + 'static,
{
    /// How long the answer may take. Beside gRPC there are locks that last as long as their
    /// requests.
    fn kind<B>(&self, request: &Request<B>) -> Kind {
        let is_short = is_grpc(request.headers()) && !(self.lasts)(request.uri().path());
        if is_short { Kind::Short } else { Kind::Lasting }
    }

    /// A request over HTTP/2. gRPC needs that. Browsers speak it with TLS alone, so that a page
    /// whose name was bound to this address can't call either.
    fn answer(
        &self,
        mut request: Request<RequestBody>,
        client: &Client,
    ) -> Either<F, impl Future<Output = Answer> + Send + use<C, F>> {
        if is_grpc(request.headers()) {
            client.sign(&mut request);
            return Either::Left((self.calls)(request));
        }
        let answer = request_answer(&self.requests, authority::without_none(request), client);
        Either::Right(answer.map(|response| Answer::Response(exchange::dated(response.map(Body::new)))))
    }
}

fn request_answer<B>(
    router: &Router,
    mut request: Request<B>,
    client: &Client,
) -> BoxFuture<'static, Response<axum::body::Body>>
where
    B: http_body::Body<Data = bytes::Bytes, Error: Into<axum::BoxError>> + Send + 'static,
{
    client.sign(&mut request);
    if let Some(address) = client.address {
        request.extensions_mut().insert(ConnectInfo(address));
    }
    let answer = router.clone().call(request);
    Box::pin(async move {
        let Ok(response) = answer.await;
        unbuffered(response)
    })
}

/// Asks proxies to hand on a streamed answer bit by bit. Its length isn't known when it begins.
fn unbuffered<B: HttpBody>(mut response: Response<B>) -> Response<B> {
    let is_streamed = response.body().size_hint().exact().is_none() && !response.headers().contains_key(CONTENT_LENGTH);
    if is_streamed {
        response.headers_mut().insert(BUFFERING, HeaderValue::from_static("no"));
    }
    response
}

fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(GRPC))
}

/// Takes connections and serves them until `closing`; then takes no more connections and calls, and
/// returns when those that are open have ended. Dropping the future cuts them off. `link` serves a
/// [link](Connection::is_link) from its first byte to its last.
pub async fn serve<C, F, L>(
    incoming: impl Stream<Item = std::io::Result<Connection>>,
    answers: Answers<C>,
    link: impl Fn(Connection, Stopping) -> L,
    closing: Stopping,
) where
    C: Fn(Request<RequestBody>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Answer> + Send + 'static,
    L: Future<Output = ()> + Send + 'static,
{
    let mut connections = JoinSet::new();
    {
        let mut incoming = pin!(incoming);
        loop {
            let accepted = tokio::select! {
                biased;
                () = closing.wait() => break,
                Some(_) = connections.join_next() => continue,
                accepted = incoming.next() => accepted,
            };
            match accepted {
                Some(Ok(connection)) if connection.is_link() => {
                    connections.spawn(link(connection, closing.clone()));
                }
                Some(Ok(connection)) => {
                    connections.spawn(run(connection, answers.clone(), closing.clone()));
                }
                Some(Err(error)) => tracing::debug!(%error, "a connection didn't come about"),
                None => break,
            }
        }
        // The port is closed here, while calls that are open end.
    }
    while connections.join_next().await.is_some() {}
}

/// From the first byte to the last.
async fn run<C, F>(mut connection: Connection, answers: Answers<C>, closing: Stopping)
where
    C: Fn(Request<RequestBody>) -> F + Send + Sync + 'static,
    F: Future<Output = Answer> + Send + 'static,
{
    let ended = match speaks_http2(&mut connection).await {
        Ok(true) => connection::run(connection, answers, closing).await.map_err(|error| error.to_string()),
        Ok(false) => run_http1(connection, answers.requests, closing).await.map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection ended");
    }
}

/// By its TLS handshake, or else by its first bytes: a client that has agreed on HTTP/2 may wait
/// for the server's word.
async fn speaks_http2(connection: &mut Connection) -> std::io::Result<bool> {
    match connection.alpn() {
        Some(agreed) => Ok(agreed == HTTP),
        None => connection.begins_with(BEGINNING).await,
    }
}

async fn run_http1(
    mut connection: Connection,
    requests: Router,
    closing: Stopping,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    // HTTP/2 has pings for that.
    watch_over(connection.tcp(), KEEPALIVE_INTERVAL + KEEPALIVE_TIMEOUT)?;
    let client = Client::of(&connection);
    let service =
        service_fn(move |request| request_answer(&requests, request, &client).map(Ok::<_, std::convert::Infallible>));
    let http = http1::Builder::new()
        .timer(HeadTimer::new(connection.last_heard()))
        .header_read_timeout(IDLE_TIMEOUT)
        .max_buf_size(HTTP1_BUFFER_BYTES)
        .serve_connection(TokioIo::new(connection), service);
    let mut http = pin!(http);
    tokio::select! {
        biased;
        ended = &mut http => return Ok(ended?),
        () = closing.wait() => http.as_mut().graceful_shutdown(),
    }
    Ok(http.await?)
}
