//! Serves one connection, over HTTP/2 or HTTP/1.1, and routes its requests to their handlers.

use std::future::{Future, poll_fn, ready};
use std::{net::SocketAddr, pin::pin, task::Poll};

use axum::{Router, extract::ConnectInfo};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Either};
use h2::server::Builder;
use http::{HeaderMap, Request, Response, header::CONTENT_TYPE};
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use ringfence_link::watch_over;
use ringfence_stopping::Stopping;
use tokio::time::timeout;
use tonic::{Status, body::Body};
use tower::Service;

use super::{
    authority::{self, Readable},
    calls::{Calls, Kind},
    exchange::{Answer, RequestBody, dated, exchange, unbuffered},
    idle::HeadTimer,
    pings::Pings,
};
use crate::{
    CertificateName, Connection,
    limits::{
        CONNECTION_WINDOW_BYTES, HANDSHAKE_TIMEOUT, HEADER_BYTES_MAX, HTTP1_BUFFER_BYTES, IDLE_TIMEOUT,
        KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, LASTING_CALLS_MAX, PENDING_RESETS_MAX, REQUESTS_OPEN_MAX,
        STREAM_WINDOW_BYTES, STREAMS_PER_CONNECTION_MAX,
    },
};

/// The prefix of the content type of all gRPC requests.
const GRPC: &[u8] = b"application/grpc";

/// The handlers for each kind of request.
#[derive(Clone)]
pub struct Answers<C> {
    /// The handler for gRPC calls.
    pub calls: C,
    /// Returns whether the call with this path is long-lived: a stream, or a wait for other
    /// clients.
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

    fn attach_certificate_name<B>(&self, request: &mut Request<B>) {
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
    /// Classifies a request as short or long-lived. Every plain HTTP request counts as long-lived,
    /// because such a request may stay open to hold a lock.
    fn kind<B>(&self, request: &Request<B>) -> Kind {
        let is_short = is_grpc(request.headers()) && !(self.lasts)(request.uri().path());
        if is_short { Kind::Short } else { Kind::LongLived }
    }

    /// Routes an HTTP/2 request to its handler. gRPC is served only over HTTP/2, and browsers use
    /// HTTP/2 only with TLS. So a web page can't reach gRPC through DNS rebinding.
    fn answer(
        &self,
        mut request: Request<RequestBody>,
        client: &Client,
    ) -> Either<F, impl Future<Output = Answer> + Send + use<C, F>> {
        if is_grpc(request.headers()) {
            client.attach_certificate_name(&mut request);
            return Either::Left((self.calls)(request));
        }
        let answer = request_answer(&self.requests, authority::without_none(request), client);
        Either::Right(answer.map(|response| Answer::Response(dated(response.map(Body::new)))))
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
    client.attach_certificate_name(&mut request);
    if let Some(address) = client.address {
        request.extensions_mut().insert(ConnectInfo(address));
    }
    let answer = router.clone().call(request);
    Box::pin(async move {
        let Ok(response) = answer.await;
        unbuffered(response)
    })
}

fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(GRPC))
}

fn settings() -> Builder {
    let mut settings = Builder::new();
    settings
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .initial_window_size(STREAM_WINDOW_BYTES)
        .max_concurrent_streams(REQUESTS_OPEN_MAX)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_header_list_size(HEADER_BYTES_MAX);
    settings
}

fn too_many() -> Status {
    Status::resource_exhausted(format!(
        "{LASTING_CALLS_MAX} waiting calls or streams are open on this connection; open another connection"
    ))
}

/// Serves an HTTP/2 connection until it ends. When the server shuts down, open calls are allowed to
/// finish.
pub async fn run<C, F>(mut connection: Connection, answers: Answers<C>, closing: Stopping) -> Result<(), h2::Error>
where
    C: Fn(Request<RequestBody>) -> F + 'static,
    F: Future<Output = Answer> + Send + 'static,
{
    let (client, last_heard) = (Client::of(&connection), connection.last_heard());
    let handshake = timeout(HANDSHAKE_TIMEOUT, settings().handshake::<_, Bytes>(Readable::new(connection)));
    let Some(Ok(begun)) = closing.run(handshake).await else { return Ok(()) };
    let mut http = begun?;
    let (mut calls, mut pings) = (Calls::default(), Pings::new(http.ping_pong(), last_heard));
    let (mut closed_signal, mut ending) = (pin!(closing.wait()), false);
    poll_fn(|context| {
        if !ending && closed_signal.as_mut().poll(context).is_ready() {
            ending = true;
            http.graceful_shutdown();
        }
        if pings.poll_gone(context).is_ready() {
            return Poll::Ready(Ok(()));
        }
        calls.begin_turn();
        // Poll the open calls before the connection, so that their responses are sent in one write.
        calls.poll_woken(context);
        loop {
            let mut any = false;
            loop {
                if calls.count(Kind::Short) >= STREAMS_PER_CONNECTION_MAX as usize {
                    // At the limit, accept no more requests: `h2` queues them. Keep polling the
                    // connection, so that it still reads and writes.
                    if http.poll_closed(context)?.is_ready() {
                        return Poll::Ready(Ok(()));
                    }
                    break;
                }
                let Poll::Ready(accepted) = http.poll_accept(context) else { break };
                let Some((request, respond)) = accepted.transpose()? else { return Poll::Ready(Ok(())) };
                any = true;
                match answers.kind(&request) {
                    Kind::LongLived if calls.count(Kind::LongLived) >= LASTING_CALLS_MAX => {
                        calls.add(Kind::Short, exchange(respond, ready(Answer::Unary(Err(too_many())))));
                    }
                    kind => {
                        let answer = answers.answer(request.map(RequestBody::new), &client);
                        calls.add(kind, exchange(respond, answer));
                    }
                }
            }
            if !any {
                return Poll::Pending;
            }
            calls.poll_woken(context);
        }
    })
    .await
}

pub async fn run_http1(
    mut connection: Connection,
    requests: Router,
    closing: Stopping,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    // Use TCP keepalive to detect a dead client. Only HTTP/1.1 needs this, since HTTP/2 has pings.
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
