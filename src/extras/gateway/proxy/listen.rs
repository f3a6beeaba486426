//! Accepts HTTP/1.1 and HTTP/2 connections, and shuts them down gracefully.

use std::{convert::Infallible, fmt::Display, net::IpAddr, pin::pin, sync::Arc, time::Duration};

use futures::StreamExt as _;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
};
use ringfence_listen::{PortKind, limits::FILES_RESERVED, open_files};
use ringfence_tls::Acceptor;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpListener,
    sync::watch,
    time::{Instant, sleep, timeout},
};

use crate::outgoing::{Body, HEADERS_MAX};

/// Maximum number of connections. Further ones are closed at once.
const CONNECTIONS_MAX: usize = 16_384;
const HEAD_BYTES_MAX: u32 = 64 << 10;
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);
/// Idle timeout between requests. Load balancers keep idle connections for 60 s. This timeout is
/// longer, so that the load balancer is the side that closes the connection.
const IDLE_TIME_MAX: Duration = Duration::from_secs(75);
/// Pause after a failed `accept`, for example when the process has no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
const WARNING_PAUSE: Duration = Duration::from_secs(10);

type Answer = futures::future::BoxFuture<'static, Result<Response<Body>, Infallible>>;

pub(crate) async fn serve<A: Future<Output = Response<Body>> + Send + 'static>(
    listener: TcpListener,
    tls: Option<Acceptor>,
    answer: impl Fn(Request<Incoming>, IpAddr) -> A + Clone + Send + Sync + 'static,
    stop: impl Future<Output = ()>,
    grace: Duration,
) {
    let tls = tls.map(|tls| tls.also(ringfence_tls::HTTP1));
    // Each connection holds a receiver, so this channel both counts the connections and signals the
    // shutdown.
    let connections = watch::Sender::new(());
    // Each request also needs a connection to its service.
    let most = (open_files::limit().saturating_sub(FILES_RESERVED) / 2).clamp(1, CONNECTIONS_MAX);
    let remedy = if most < CONNECTIONS_MAX { "raise the limit on open files" } else { "run more gateways" };
    let (mut stop, mut quiet_until) = (pin!(stop), Instant::now());
    let mut warn = |problem: &dyn Display| {
        if quiet_until <= Instant::now() {
            quiet_until = Instant::now() + WARNING_PAUSE;
            tracing::warn!("{problem}");
        }
    };
    loop {
        let accepted = tokio::select! {
            biased;
            () = &mut stop => break,
            accepted = listener.accept() => accepted,
        };
        let (stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                warn(&format_args!("can't accept a connection: {error}"));
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        if connections.receiver_count() >= most {
            warn(&format_args!("closed a new connection: the limit is {most}; {remedy}"));
            continue;
        }
        let _ = stream.set_nodelay(true);
        let (tls, answer, stopping) = (tls.clone(), answer.clone(), connections.subscribe());
        let answer = move |request| answer(request, peer.ip());
        tokio::spawn(async move {
            let Some(tls) = tls else { return serve_connection(stream, answer, stopping).await };
            if let Some(stream) = tls.accept(stream, peer, HANDSHAKE_TIME_MAX).await {
                serve_connection(stream, answer, stopping).await;
            }
        });
    }
    drop(listener);
    connections.send_replace(());
    let _ = timeout(grace, connections.closed()).await;
}

/// Serves health checks and metrics, until the future is dropped.
pub(crate) async fn serve_monitors(
    listener: TcpListener,
    answer: impl Fn(Request<Incoming>) -> Response<Body> + Clone + Send + Sync + 'static,
) {
    let mut incoming = ringfence_listen::Incoming::new(listener, PortKind::Monitoring);
    let serving = watch::Sender::new(());
    while let Some(Ok(connection)) = incoming.next().await {
        let answer = answer.clone();
        tokio::spawn(serve_connection(
            connection,
            move |request| std::future::ready(answer(request)),
            serving.subscribe(),
        ));
    }
}

async fn serve_connection<A: Future<Output = Response<Body>> + Send + 'static>(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    answer: impl Fn(Request<Incoming>) -> A + Send + Sync + 'static,
    mut stopping: watch::Receiver<()>,
) {
    let requests = Arc::new(watch::Sender::new(0));
    let mut open_requests = requests.subscribe();
    let service = service_fn(move |request| OpenRequest::new(&requests).until_end_of(answer(request)));
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().header_read_timeout(None).max_buf_size(HEAD_BYTES_MAX as usize).max_headers(HEADERS_MAX);
    builder.http2().timer(TokioTimer::new()).max_header_list_size(HEAD_BYTES_MAX);
    let mut connection = pin!(builder.serve_connection_with_upgrades(TokioIo::new(stream), service));
    let mut is_stopping = false;
    loop {
        let is_idle = *open_requests.borrow_and_update() == 0;
        tokio::select! {
            biased;
            _ = &mut connection => return,
            _ = stopping.changed(), if !is_stopping => {
                is_stopping = true;
                connection.as_mut().graceful_shutdown();
            }
            Ok(()) = open_requests.changed() => {}
            () = sleep(IDLE_TIME_MAX), if is_idle => return,
        }
    }
}

/// A guard that counts a request as in flight on its connection, until it is dropped.
struct OpenRequest(Arc<watch::Sender<usize>>);

impl OpenRequest {
    fn new(requests: &Arc<watch::Sender<usize>>) -> Self {
        requests.send_modify(|open| *open += 1);
        Self(requests.clone())
    }

    fn until_end_of(self, response: impl Future<Output = Response<Body>> + Send + 'static) -> Answer {
        Box::pin(async move { Ok(response.await.map(|body| self.attach_to(body))) })
    }

    fn attach_to(self, body: Body) -> Body {
        let holding_self = move |error| {
            let _open = &self;
            error
        };
        body.map_err(holding_self).boxed_unsync()
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.0.send_modify(|open| *open -= 1);
    }
}
