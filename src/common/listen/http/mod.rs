//! Serves the client port's HTTP connections, each with all of its calls in one task.
//!
//! It serves both HTTP/1.1 and HTTP/2. Requests with gRPC's content type go to `calls`. All others
//! go to a router, to which [the protocols add their routes](Answers::requests).
//!
//! HTTP/2 uses `h2` directly: [`connection`] accepts requests, and [`exchange`] sends their
//! answers. [Unary] calls bypass the routers, codecs and bodies that only streams need; each
//! protocol has a table of its frequent ones.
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

/// The prefix of the content type of all gRPC requests.
const GRPC: &[u8] = b"application/grpc";

/// The first bytes from an HTTP/2 client. No HTTP/1.1 method begins with them.
const BEGINNING: &[u8] = b"PRI";

/// This header tells nginx to forward each part of a response at once.
const BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// The handlers for each kind of request.
#[derive(Clone)]
pub struct Answers<C> {
    /// The handler for gRPC calls.
    pub calls: C,
    /// Says by its path whether a call is long-lived: it waits for other clients, or is a stream.
    pub lasts: fn(&str) -> bool,
    /// The router for all other requests.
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
    /// Classifies a request. All that aren't gRPC count as long-lived, because one may hold a lock.
    fn kind<B>(&self, request: &Request<B>) -> Kind {
        let is_short = is_grpc(request.headers()) && !(self.lasts)(request.uri().path());
        if is_short { Kind::Short } else { Kind::Lasting }
    }

    /// Answers an HTTP/2 request. gRPC is served only here. Browsers use HTTP/2 only with TLS, so a
    /// page can't reach gRPC through DNS rebinding.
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

/// Asks proxies not to buffer a response whose length is unknown when it begins.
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

/// Accepts and serves connections until `closing`. Then it accepts no more connections or calls,
/// and returns when the open ones have ended. Dropping the future cuts them off. `link` serves a
/// whole [link](Connection::is_link).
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
        // The port is closed by now, while the open calls finish.
    }
    while connections.join_next().await.is_some() {}
}

/// Serves one connection until it ends.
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

/// Detects HTTP/2 by ALPN, or else by the first bytes. ALPN comes first, because a client that has
/// negotiated HTTP/2 may wait for the server to speak.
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
    // Use TCP keepalive to detect a dead client. HTTP/2 has pings instead.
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
