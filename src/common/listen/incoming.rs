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

use futures::Stream;
use ringfence_link::preface;
use ringfence_tls::{Accepted, Acceptor, subject};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::{Sleep, sleep, timeout},
};
use tonic::transport::server::{Connected, TcpConnectInfo};

use crate::{
    last_heard::LastHeard,
    limits::{CONNECTIONS_MAX, FILES_RESERVED, FIRST_BYTE_TIMEOUT, HANDSHAKE_TIMEOUT},
    open_files,
    turns::Turns,
};

/// The pause after `accept` fails. Without it, a persistent error would cause a busy loop.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// A listening port, which yields its accepted connections.
pub struct Incoming {
    listener: TcpListener,
    open: Arc<AtomicUsize>,
    most: usize,
    rest: Option<Pin<Box<Sleep>>>,
    tls: Option<Acceptor>,
    sorted: bool,
    /// Connections that are still in their handshake, or have sent nothing yet. A failed handshake
    /// yields `None`. Dropping this value closes these connections.
    handshakes: JoinSet<Option<Connection>>,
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
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind(address).await?;
        let files = open_files::limit();
        let most = CONNECTIONS_MAX.min(files.saturating_sub(FILES_RESERVED).max(1));
        if most < CONNECTIONS_MAX {
            FEW_FILES.call_once(|| {
                tracing::warn!(
                    "the system allows {files} open files, so at most {most} connections are accepted at a time; \
                     raise it with ulimit -n or LimitNOFILE="
                );
            });
        }
        Ok(Self {
            listener,
            open: Arc::default(),
            most,
            rest: None,
            tls: None,
            sorted: false,
            handshakes: JoinSet::new(),
            reloader: JoinSet::new(),
        })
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
}

impl Stream for Incoming {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            match self.handshakes.poll_join_next(context) {
                Poll::Ready(Some(Ok(Some(connection)))) => return Poll::Ready(Some(Ok(connection))),
                Poll::Ready(Some(_)) => continue,
                Poll::Ready(None) | Poll::Pending => {}
            }
            if let Some(rest) = &mut self.rest {
                ready!(rest.as_mut().poll(context));
                self.rest = None;
            }
            match ready!(self.listener.poll_accept(context)) {
                Ok((stream, peer)) => {
                    if self.open.load(Ordering::Relaxed) >= self.most {
                        tracing::warn!(%peer, most = self.most, "a connection was closed at once: too many are open");
                        continue;
                    }
                    // Each answer is one small write, which Nagle's algorithm would delay.
                    if let Err(error) = stream.set_nodelay(true) {
                        tracing::debug!(%peer, %error, "TCP_NODELAY can't be set");
                    }
                    let counted = Counted::new(&self.open);
                    let (tls, sorted) = (self.tls.clone(), self.sorted);
                    if tls.is_none() && !sorted {
                        return Poll::Ready(Some(Ok(Connection::new(Wire::Plain(stream), false, counted))));
                    }
                    self.handshakes.spawn(async move {
                        let (wire, is_link) = match tls {
                            Some(acceptor) => {
                                let accepted = acceptor.accept(stream, peer, HANDSHAKE_TIMEOUT).await?;
                                let is_link = asks_for_link(&accepted);
                                (Wire::Tls(Box::new(accepted)), is_link)
                            }
                            None => {
                                let begins = timeout(FIRST_BYTE_TIMEOUT, preface::begins(&stream));
                                let is_link = begins.await.ok()?.ok()?;
                                (Wire::Plain(stream), is_link)
                            }
                        };
                        Some(Connection::new(wire, is_link, counted))
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "a connection could not be accepted");
                    self.rest = Some(Box::pin(sleep(ACCEPT_RETRY_DELAY)));
                }
            }
        }
    }
}

/// Whether the client negotiated a link by ALPN. A client that names no protocol speaks HTTP.
fn asks_for_link(accepted: &Accepted) -> bool {
    accepted.get_ref().1.alpn_protocol() == Some(ringfence_link::PROTOCOL)
}

/// Counts one connection as open until this guard is dropped.
struct Counted(Arc<AtomicUsize>);

impl Counted {
    fn new(open: &Arc<AtomicUsize>) -> Self {
        open.fetch_add(1, Ordering::Relaxed);
        Self(open.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The socket, with or without TLS.
enum Wire {
    Plain(TcpStream),
    Tls(Box<Accepted>),
}

/// Evaluates an expression with either kind of socket.
macro_rules! on_wire {
    ($connection:expr, $stream:ident => $do:expr) => {
        match &mut $connection.wire {
            Wire::Plain($stream) => $do,
            Wire::Tls($stream) => $do,
        }
    };
}

/// The name in the client's certificate. Each request on the connection carries this name as an
/// extension.
#[derive(Clone, Debug)]
pub struct CertificateName(pub Arc<str>);

/// An accepted connection, with or without TLS.
pub struct Connection {
    wire: Wire,
    is_link: bool,
    /// The timeout for the first byte; `None` once that byte has arrived.
    silence: Option<Pin<Box<Sleep>>>,
    /// Bytes that were read ahead to detect the protocol. The next read returns them first.
    ahead: Vec<u8>,
    /// The time of the last read, tracked only after a caller has asked for it.
    last_heard: Option<LastHeard>,
    /// The turns that bound the reads, if the connection takes turns.
    turns: Option<Turns>,
    has_written: bool,
    _counted: Counted,
}

impl Connection {
    fn new(wire: Wire, is_link: bool, counted: Counted) -> Self {
        let silence = Some(Box::pin(sleep(FIRST_BYTE_TIMEOUT)));
        Self {
            wire,
            is_link,
            silence,
            ahead: Vec::new(),
            last_heard: None,
            turns: None,
            has_written: false,
            _counted: counted,
        }
    }

    /// Whether this connection is a link rather than HTTP. Always false unless the port was set up
    /// with `Incoming::sorted`.
    pub fn is_link(&self) -> bool {
        self.is_link
    }

    /// Starts tracking the time of the last read, and returns the tracker.
    pub fn last_heard(&mut self) -> LastHeard {
        self.last_heard.get_or_insert_with(LastHeard::now).clone()
    }

    /// Reads no more in one turn than the turn allows.
    pub(crate) fn read_in(&mut self, turns: Turns) {
        self.turns = Some(turns);
    }

    /// Checks whether the connection begins with these bytes, without consuming them.
    ///
    /// # Errors
    /// The system's error, or a timeout.
    pub async fn begins_with(&mut self, beginning: &[u8]) -> io::Result<bool> {
        while self.ahead.len() < beginning.len() && beginning.starts_with(&self.ahead) {
            let mut next = [0];
            let mut buffer = ReadBuf::new(&mut next);
            poll_fn(|context| self.poll_wire(context, &mut buffer)).await?;
            match buffer.filled() {
                [] => break,
                read => self.ahead.extend_from_slice(read),
            }
        }
        Ok(self.ahead.starts_with(beginning))
    }

    /// Returns the protocol that the TLS handshake negotiated (ALPN), if any.
    pub fn alpn(&self) -> Option<&[u8]> {
        match &self.wire {
            Wire::Plain(_) => None,
            Wire::Tls(stream) => stream.get_ref().1.alpn_protocol(),
        }
    }

    /// Returns the name in the client's certificate, if the client presented a certificate.
    pub fn certificate_name(&self) -> Option<CertificateName> {
        let Wire::Tls(stream) = &self.wire else { return None };
        let certificate = stream.get_ref().1.peer_certificates()?.first()?;
        subject::name(certificate).map(|name| CertificateName(name.into()))
    }

    /// The full subject of the client's certificate, if any.
    pub fn certificate_subject(&self) -> Option<String> {
        let Wire::Tls(stream) = &self.wire else { return None };
        subject::whole(stream.get_ref().1.peer_certificates()?.first()?)
    }

    /// The TCP socket, below any TLS.
    pub fn tcp(&self) -> &TcpStream {
        match &self.wire {
            Wire::Plain(stream) => stream,
            Wire::Tls(stream) => stream.get_ref().0,
        }
    }

    fn poll_wire(&mut self, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.turns.as_ref().is_some_and(|turns| !turns.may_read()) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        let read = on_wire!(self, stream => Pin::new(stream).poll_read(context, buffer));
        if let Some(turns) = &self.turns {
            turns.has_read(buffer.filled().len() - before);
        }
        if let Some(heard) = self.last_heard.as_ref().filter(|_| read.is_ready()) {
            heard.note();
        }
        if let Some(silence) = &mut self.silence {
            if read.is_ready() {
                self.silence = None;
            } else if silence.as_mut().poll(context).is_ready() {
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client sent no data")));
            }
        }
        read
    }
}

impl Connected for Connection {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        self.tcp().connect_info()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.ahead.is_empty() {
            return self.poll_wire(context, buffer);
        }
        let length = self.ahead.len().min(buffer.remaining());
        buffer.put_slice(&self.ahead[..length]);
        self.ahead.drain(..length);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.has_written = true;
        let written = on_wire!(self, stream => Pin::new(stream).poll_write(context, bytes));
        if let (Some(heard), Poll::Ready(Ok(count))) = (&self.last_heard, &written) {
            heard.wrote(*count);
        }
        written
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        on_wire!(self, stream => Pin::new(stream).poll_write_vectored(context, slices))
    }

    /// Returns false for a link, because a link writes from a single buffer, and a plain write is
    /// cheaper for that.
    ///
    /// Also returns false before the connection's first write, because `h2` calls this method
    /// before it writes anything. Told that vectored writes aren't supported, `h2` copies each
    /// response of up to 1 KiB into one buffer with its trailers, and sends both in one write.
    fn is_write_vectored(&self) -> bool {
        let can = match &self.wire {
            Wire::Plain(stream) => stream.is_write_vectored(),
            Wire::Tls(stream) => stream.is_write_vectored(),
        };
        can && !self.is_link && self.has_written
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_wire!(self, stream => Pin::new(stream).poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_wire!(self, stream => Pin::new(stream).poll_shutdown(context))
    }
}
