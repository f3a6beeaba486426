//! Serves one connection, over HTTP/2 or HTTP/1.1, and routes its requests to their handlers.

use std::{convert::Infallible, future::poll_fn, pin::pin, sync::Arc, task::Poll, time::SystemTime};

use axum::Router;
use futures::{FutureExt, future::BoxFuture};
use http::{
    HeaderValue, Request, Response, StatusCode,
    header::{CONTENT_TYPE, DATE},
    request::Parts,
};
use hyper::{
    body::Incoming,
    server::conn::{http1, http2},
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use ringfence_stopping::Stopping;
use tonic::body::Body;
use tower::Service;

use super::{
    admission::{Admission, Kind, Shared},
    answer::{Answer, Reply, unbuffered},
    authority::{self, Readable},
    idle::HeadTimer,
    request::RequestBody,
    unary::ENCODING,
};
use crate::{
    Connection, Line,
    limits::{
        CONNECTION_WINDOW_BYTES, HEADER_BYTES_MAX, HTTP1_BUFFER_BYTES, IDLE_TIMEOUT, KEEPALIVE_INTERVAL,
        PENDING_RESETS_MAX, PIECE_BYTES, REQUESTS_OPEN_MAX, SILENCE_MAX, STREAM_WINDOW_BYTES,
    },
    line::{BreakOnDrop, End},
    turns::{Calls, Turns},
    unpack::{Check, Unpacker},
};

/// The prefix of the content type of all gRPC requests.
const GRPC: &[u8] = b"application/grpc";

/// The handlers for each kind of request.
#[derive(Clone)]
pub struct Answers<C> {
    /// The handler for gRPC calls.
    pub calls: C,
    /// Returns the kind of the call with this path.
    pub kind: fn(&str) -> Kind,
    /// Returns whether a [table of unary calls](super::unary::Unary) has this path.
    pub is_unary: fn(&str) -> bool,
    /// Decides whether a call's message may be decoded. It gets the path, and the message.
    pub check: Check,
    /// The router for all other requests.
    pub requests: Router,
    /// Returns the function that attaches the caller to each request of a new connection.
    pub identify: Arc<dyn Fn(&Connection) -> Identify + Send + Sync>,
    /// Counts a request that no handler gets, because its connection has too many.
    pub refused: fn(&Parts),
}

/// Adds a request's caller to its extensions.
pub type Identify = Box<dyn Fn(&mut Parts) + Send + Sync>;

/// What the requests of an HTTP/2 connection share.
struct Served<C> {
    answers: Answers<C>,
    identify: Identify,
    line: Line,
    admission: Admission,
}

impl<C: Fn(Request<RequestBody>) -> F, F: Future<Output = Answer>> Served<C> {
    /// Routes a request to its handler. gRPC is served only over HTTP/2, and browsers use HTTP/2
    /// only with TLS. So a web page can't reach gRPC through DNS rebinding.
    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Result<Response<Reply>, Infallible> {
        let (mut head, body) = request.into_parts();
        (self.identify)(&mut head);
        let is_grpc = head.headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(GRPC));
        // Any plain request may stay open to hold a lock.
        let kind = if is_grpc { (self.answers.kind)(head.uri.path()) } else { Kind::Lasting };
        let is_unary = is_grpc && (self.answers.is_unary)(head.uri.path());
        let (body, slot) = match self.admission.admit(kind, is_unary, body).await {
            Ok(admitted) => admitted,
            Err(status) => {
                (self.answers.refused)(&head);
                let mut refusal = Answer::Unary(Err(status)).reply(None);
                *refusal.status_mut() = if is_grpc { StatusCode::OK } else { StatusCode::TOO_MANY_REQUESTS };
                return Ok(refusal);
            }
        };
        if is_grpc {
            let has_gzip = head.headers.get(ENCODING).is_some_and(|encoding| encoding == "gzip");
            if has_gzip {
                head.headers.remove(ENCODING);
            }
            let unpacker = Unpacker::new(self.answers.check, has_gzip, self.admission.budget(kind));
            let body = body.unpacked(&unpacker, &head.uri, self.admission.budget(kind));
            return Ok((self.answers.calls)(Request::from_parts(head, body)).await.reply(slot));
        }
        let request = Request::from_parts(head, body);
        let mut response = route(&self.answers.requests, authority::without_none(request), &self.line).await;
        if let Ok(now) = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now())) {
            response.headers_mut().entry(DATE).or_insert(now);
        }
        Ok(Answer::Response(response).reply(slot))
    }
}

fn route<B>(router: &Router, mut request: Request<B>, line: &Line) -> BoxFuture<'static, Response<Body>>
where
    B: http_body::Body<Data = bytes::Bytes, Error: Into<axum::BoxError>> + Send + 'static,
{
    request.extensions_mut().insert(line.clone());
    router.clone().call(request).map(|Ok(response)| response.map(Body::new)).boxed()
}

fn settings(turns: Turns) -> http2::Builder<Turns> {
    let mut settings = http2::Builder::new(turns);
    settings
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(SILENCE_MAX)
        .auto_date_header(false)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .max_send_buf_size(2 * PIECE_BYTES)
        .max_concurrent_streams(REQUESTS_OPEN_MAX)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_header_list_size(HEADER_BYTES_MAX);
    settings
}

/// Serves an HTTP/2 connection until it ends. When the server shuts down, or the connection is
/// idle, calls that are open or on their way may finish.
pub async fn run<C, F>(
    mut connection: Connection,
    answers: Answers<C>,
    shared: Shared,
    closing: Stopping,
) -> hyper::Result<()>
where
    C: Fn(Request<RequestBody>) -> F + Send + Sync + 'static,
    F: Future<Output = Answer> + Send + 'static,
{
    let line = connection.line.clone();
    let mut calls = Calls::default();
    connection.read_in(calls.turns());
    // `hyper` pings a client only after its preface.
    connection.close_when_idle(IDLE_TIMEOUT);
    let admission = Admission::new(shared, calls.turns());
    let served = Arc::new(Served { identify: (answers.identify)(&connection), answers, line: line.clone(), admission });
    let service = service_fn(move |request| served.clone().answer(request));
    let mut http = pin!(settings(calls.turns()).serve_connection(TokioIo::new(Readable::new(connection)), service));
    let mut closed = pin!(closing.wait().fuse());
    // This is dropped before the responses, which may ask how the connection has ended.
    let _unless_closed = BreakOnDrop(line.clone());
    poll_fn(|context| {
        if closed.as_mut().poll(context).is_ready() {
            http.as_mut().graceful_shutdown();
        }
        calls.begin_turn();
        loop {
            // Poll the calls before the connection, so that their responses are sent in one write.
            calls.poll_woken(context);
            if let Poll::Ready(ended) = http.as_mut().poll(context) {
                // The client may cancel its requests and say goodbye before it closes the socket.
                return Poll::Ready(ended.inspect(|()| line.note_end(End::Closed)));
            }
            if calls.has_become_idle(context) {
                http.as_mut().graceful_shutdown();
            } else if !calls.has_new() {
                return Poll::Pending;
            }
        }
    })
    .await
}

pub async fn run_http1<C>(
    mut connection: Connection,
    Answers { requests, identify, .. }: Answers<C>,
    closing: Stopping,
) -> Result<(), axum::BoxError> {
    let identify = identify(&connection);
    let line = connection.line.clone();
    let service = service_fn(|request: Request<Incoming>| {
        let (mut head, body) = request.into_parts();
        identify(&mut head);
        route(&requests, Request::from_parts(head, body), &line).map(unbuffered).map(Ok::<_, Infallible>)
    });
    let http = http1::Builder::new()
        .timer(HeadTimer::new(connection.last_heard()))
        .header_read_timeout(IDLE_TIMEOUT)
        .max_buf_size(HTTP1_BUFFER_BYTES)
        // Otherwise `hyper` copies each chunk into a buffer that never shrinks.
        .writev(true)
        .serve_connection(TokioIo::new(connection), service);
    let mut http = pin!(http);
    let _unless_closed = BreakOnDrop(line.clone());
    tokio::select! {
        biased;
        ended = &mut http => return Ok(ended?),
        () = line.until_cut() => return Ok(()),
        () = closing.wait() => http.as_mut().graceful_shutdown(),
    }
    Ok(http.await?)
}
