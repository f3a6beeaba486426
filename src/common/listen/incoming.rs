//! Accepts connections on any port. Also counts the open connections, turns Nagle's algorithm off,
//! does the TLS handshake if the port has TLS, and limits the wait for the first byte.
//!
//! Handshakes run concurrently, and don't keep the port from accepting. A connection counts as open
//! even during its handshake.

use std::{
    future::poll_fn,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc, Once,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use futures::{Stream, StreamExt};
use ringfence_link::preface;
use ringfence_metrics::CONNECTIONS_REFUSED;
use ringfence_tls::{Accepted, Acceptor};
use tokio::{
    net::{TcpListener, TcpStream, ToSocketAddrs},
    task::JoinSet,
    time::{Instant, Sleep, sleep, timeout},
};

use crate::{
    PortKind,
    connection::{Connection, Counted, Wire},
    handshakes::Threads,
    limits::{ACCEPT_BACKLOG, CONNECTIONS_MAX, FIRST_BYTE_TIMEOUT, HANDSHAKE_TIMEOUT},
    open_files,
    seats::Seats,
};

/// The pause after `accept` fails. Without it, a persistent error would cause a busy loop.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The pause in which an evicted connection closes, before the port accepts the next one.
const EVICTION_DELAY: Duration = Duration::from_millis(1);

/// Minimum interval between a port's warnings about connections that it couldn't take.
const WARNING_PAUSE: Duration = Duration::from_secs(10);

/// Opens a port with room for many connections that wait to be accepted.
///
/// # Errors
/// The system's error.
pub async fn bind(address: impl ToSocketAddrs) -> io::Result<TcpListener> {
    let listener = TcpListener::bind(address).await?;
    // A second `listen` only changes the backlog.
    rustix::net::listen(&listener, ACCEPT_BACKLOG)?;
    Ok(listener)
}

/// A listening port, which yields its accepted connections.
pub struct Incoming {
    listener: TcpListener,
    kind: PortKind,
    open: Arc<AtomicUsize>,
    most: usize,
    /// `None` if a full port closes new connections instead of old ones.
    seats: Option<Seats>,
    rest: Option<Pin<Box<Sleep>>>,
    tls: Option<Acceptor>,
    sorted: bool,
    /// Connections that are still in their handshake, or have sent nothing yet. A failed handshake
    /// yields `None`. Dropping this value closes these connections.
    handshakes: JoinSet<Option<(Wire, bool, Counted)>>,
    threads: Threads,
    warnings: Warnings,
    /// The task that reloads the certificates, until this value is dropped.
    reloader: JoinSet<()>,
}

/// Ensures that the warning about a low limit on open files is logged once, not for each port.
static FEW_FILES: Once = Once::new();

impl Incoming {
    /// Opens a port.
    ///
    /// # Errors
    /// The system's error.
    pub async fn bind(address: SocketAddr, kind: PortKind) -> io::Result<Self> {
        Ok(Self::new(bind(address).await?, kind))
    }

    /// Takes over an open port.
    pub fn new(listener: TcpListener, kind: PortKind) -> Self {
        let files = open_files::limit();
        let most = kind.connections_max(files);
        if kind == PortKind::Clients && most < CONNECTIONS_MAX {
            FEW_FILES.call_once(|| {
                tracing::warn!(
                    "the system allows {files} open files, so at most {most} connections are accepted at a time; \
                     raise it with ulimit -n or LimitNOFILE="
                );
            });
        }
        Self {
            listener,
            kind,
            open: Arc::default(),
            most,
            seats: (kind != PortKind::Clients).then(Seats::default),
            rest: None,
            tls: None,
            sorted: false,
            handshakes: JoinSet::new(),
            threads: Threads::default(),
            warnings: Warnings::default(),
            reloader: JoinSet::new(),
        }
    }

    /// Makes this port share its connection count with another port, since both draw on the
    /// process's limit on open files.
    pub fn share_limit(&mut self, other: &Self) {
        self.open = other.open.clone();
    }

    /// Accepts only TLS connections. Must be called within the runtime.
    #[must_use]
    pub fn with_tls(mut self, acceptor: Acceptor) -> Self {
        self.reloader.spawn(acceptor.clone().keep());
        self.tls = Some(acceptor);
        self.threads = Threads::start();
        self
    }

    /// Makes the port distinguish [links](Connection::is_link) from HTTP. The port then yields a
    /// connection only after the connection's first byte or TLS handshake.
    #[must_use]
    pub fn sorted(self) -> Self {
        Self { sorted: true, ..self }
    }

    /// Returns the listening address.
    ///
    /// # Errors
    /// The system's error.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Keeps a place free on a port that evicts. Returns true until there is one.
    fn is_making_room(&mut self) -> bool {
        let most = self.most;
        let Some(seats) = self.seats.as_ref().filter(|_| self.open.load(Ordering::Relaxed) >= most) else {
            return false;
        };
        if seats.make_room(most)
            && let Some(skipped) = self.warnings.next()
        {
            let port = self.address().map(|address| address.to_string()).unwrap_or_default();
            tracing::warn!(port, most, skipped, "the quietest connection was closed: too many are open");
        }
        true
    }
}

impl axum::serve::Listener for Incoming {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        loop {
            if let Some(Ok(connection)) = self.next().await
                && let Ok(peer) = connection.tcp().peer_addr()
            {
                return (connection, peer);
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.address()
    }
}

impl Stream for Incoming {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            match self.handshakes.poll_join_next(context) {
                Poll::Ready(Some(Ok(Some((wire, is_link, counted))))) => {
                    return Poll::Ready(Some(Ok(Connection::new(wire, is_link, counted))));
                }
                Poll::Ready(Some(_)) => continue,
                Poll::Ready(None) | Poll::Pending => {}
            }
            if let Some(rest) = &mut self.rest {
                ready!(rest.as_mut().poll(context));
                self.rest = None;
            }
            if self.is_making_room() {
                self.rest = Some(Box::pin(sleep(EVICTION_DELAY)));
                continue;
            }
            match ready!(self.listener.poll_accept(context)) {
                Ok((stream, peer)) => {
                    if self.open.load(Ordering::Relaxed) >= self.most {
                        CONNECTIONS_REFUSED.add_one();
                        if let Some(skipped) = self.warnings.next() {
                            let most = self.most;
                            tracing::warn!(%peer, most, skipped, "a connection was closed at once: too many are open");
                        }
                        continue;
                    }
                    // Each answer is one small write, which Nagle's algorithm would delay.
                    if let Err(error) = stream.set_nodelay(true) {
                        tracing::debug!(%peer, %error, "TCP_NODELAY can't be set");
                    }
                    let seat = self.seats.as_mut().map(Seats::add);
                    seat.iter().for_each(|seat| seat.note_unread(&stream));
                    let counted = Counted::new(&self.open, self.kind, seat);
                    let (tls, sorted) = (self.tls.clone(), self.sorted);
                    if tls.is_none() && !sorted {
                        return Poll::Ready(Some(Ok(Connection::new(Wire::Plain(stream), false, counted))));
                    }
                    let shakes_hands = async move {
                        let (wire, is_link) = tokio::select! {
                            biased;
                            shaken = shake_hands(stream, peer, tls) => shaken?,
                            () = poll_fn(|context| counted.poll_evicted(context)) => return None,
                        };
                        Some((wire, is_link, counted))
                    };
                    let runtime = self.threads.runtime();
                    self.handshakes.spawn_on(shakes_hands, &runtime);
                }
                Err(error) => {
                    if let Some(skipped) = self.warnings.next() {
                        tracing::warn!(%error, skipped, "a connection could not be accepted");
                    }
                    self.rest = Some(Box::pin(sleep(ACCEPT_RETRY_DELAY)));
                }
            }
        }
    }
}

/// Waits for the TLS handshake, or else for the first byte. Also returns whether it is a link.
async fn shake_hands(stream: TcpStream, peer: SocketAddr, tls: Option<Acceptor>) -> Option<(Wire, bool)> {
    let Some(acceptor) = tls else {
        let is_link = timeout(FIRST_BYTE_TIMEOUT, preface::begins(&stream)).await.ok()?.ok()?;
        return Some((Wire::Plain(stream), is_link));
    };
    let accepted = acceptor.accept(stream, peer, HANDSHAKE_TIMEOUT).await?;
    let is_link = asks_for_link(&accepted);
    Some((Wire::Tls(Box::new(accepted)), is_link))
}

/// Throttles a port's warnings.
#[derive(Default)]
struct Warnings {
    last: Option<Instant>,
    skipped: u64,
}

impl Warnings {
    /// Returns how many warnings were skipped before this one, or `None` to skip this one too.
    fn next(&mut self) -> Option<u64> {
        if self.last.is_some_and(|last| last.elapsed() < WARNING_PAUSE) {
            self.skipped += 1;
            return None;
        }
        self.last = Some(Instant::now());
        Some(std::mem::take(&mut self.skipped))
    }
}

/// Whether the client negotiated a link by ALPN. A client that names no protocol speaks HTTP.
fn asks_for_link(accepted: &Accepted) -> bool {
    accepted.get_ref().1.alpn_protocol() == Some(ringfence_link::PROTOCOL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_warning_counts_those_that_were_skipped_before_it() {
        let mut warnings = Warnings::default();
        assert_eq!([warnings.next(), warnings.next(), warnings.next()], [Some(0), None, None]);
        tokio::time::advance(WARNING_PAUSE).await;
        assert_eq!([warnings.next(), warnings.next()], [Some(2), None]);
    }

    /// The default backlog of 128 would leave the later connections unanswered. macOS allows no
    /// larger one, so the test stays below that number there.
    #[tokio::test]
    async fn hundreds_of_connections_can_wait_to_be_accepted() {
        let port = Incoming::bind(([127, 0, 0, 1], 0).into(), PortKind::Clients).await.unwrap();
        let connections = if cfg!(target_os = "macos") { 100 } else { 500 };
        for _ in 0..connections {
            timeout(Duration::from_secs(30), TcpStream::connect(port.address().unwrap())).await.unwrap().unwrap();
        }
    }
}
