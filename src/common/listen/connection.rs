//! An accepted connection, which reads and writes alike with and without TLS.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use ringfence_metrics::CONNECTIONS;
use ringfence_tls::{Accepted, subject};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::{Sleep, sleep, timeout},
};
use tonic::transport::server::{Connected, TcpConnectInfo};

use crate::{
    IdleTimer, PortKind,
    last_heard::LastHeard,
    limits::{FIRST_BYTE_TIMEOUT, SHORT_SILENCE_MAX, SILENCE_MAX, UNSENT_BYTES_MAX},
    line::{End, Line},
    seats::Seat,
    turns::Turns,
};

/// Counts one connection as open until this guard is dropped.
pub(crate) struct Counted {
    open: Arc<AtomicUsize>,
    kind: PortKind,
    /// `None` on a port that never closes a connection for a new one.
    seat: Option<Arc<Seat>>,
}

impl Counted {
    pub(crate) fn new(open: &Arc<AtomicUsize>, kind: PortKind, seat: Option<Arc<Seat>>) -> Self {
        open.fetch_add(1, Ordering::Relaxed);
        if kind != PortKind::Monitoring {
            CONNECTIONS.add_one();
        }
        Self { open: open.clone(), kind, seat }
    }

    /// Resolves when the port needs this connection's place.
    pub(crate) fn poll_evicted(&self, context: &Context<'_>) -> Poll<()> {
        self.seat.as_ref().map_or(Poll::Pending, |seat| seat.poll_evicted(context))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.open.fetch_sub(1, Ordering::Relaxed);
        if self.kind != PortKind::Monitoring {
            CONNECTIONS.take_one();
        }
    }
}

/// The socket, with or without TLS.
pub(crate) enum Wire {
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

/// The name in the client's certificate.
#[derive(Clone, Debug)]
pub struct CertificateName(pub Arc<str>);

/// An accepted connection, with or without TLS.
pub struct Connection {
    wire: Wire,
    is_link: bool,
    /// The timeout for the first byte; `None` once that byte has arrived.
    silence: Option<Pin<Box<Sleep>>>,
    /// The timeout for a connection that carries no bytes, if it has one.
    idle: Option<IdleTimer>,
    /// Bytes that were read ahead to detect the protocol. The next read returns them first.
    ahead: Vec<u8>,
    /// The time of the last read, tracked only after a caller has asked for it.
    last_heard: Option<LastHeard>,
    /// The turns that bound the reads, if the connection takes turns.
    turns: Option<Turns>,
    pub(crate) line: Line,
    /// Whether the socket has the short timeout of a connection that holds a lock.
    holds_lock: bool,
    has_written: bool,
    counted: Counted,
}

impl Connection {
    pub(crate) fn new(wire: Wire, is_link: bool, counted: Counted) -> Self {
        let silence = Some(Box::pin(sleep(FIRST_BYTE_TIMEOUT)));
        counted.seat.iter().for_each(|seat| seat.is_link.store(is_link, Ordering::Relaxed));
        Self {
            wire,
            is_link,
            silence,
            idle: counted.kind.idle_max(is_link).map(IdleTimer::new),
            ahead: Vec::new(),
            last_heard: None,
            turns: None,
            line: Line::default(),
            holds_lock: false,
            has_written: false,
            counted,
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

    /// Makes the writes follow the client's reads closely, so that they show its progress.
    pub(crate) fn bound_unsent(&self) {
        #[cfg(target_os = "linux")]
        let bounded = socket2::SockRef::from(self.tcp()).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
        // This also bounds the bytes in flight, which only slows a distant client.
        #[cfg(not(target_os = "linux"))]
        let bounded = ringfence_link::bound_unread(self.tcp(), 4 * UNSENT_BYTES_MAX as usize);
        if let Err(error) = bounded {
            tracing::debug!(%error, "the socket's unsent bytes can't be bounded");
        }
    }

    /// Makes the kernel close the connection if the client acknowledges nothing for this long.
    pub fn watch_over(&self, silence: Duration) {
        if let Err(error) = ringfence_link::watch_over(self.tcp(), silence) {
            tracing::debug!(%error, "TCP's keepalive can't be set");
        }
    }

    /// Makes reads and writes fail once no byte has passed, in either direction, for this long.
    pub fn close_when_idle(&mut self, idle_max: Duration) {
        self.idle = Some(IdleTimer::new(idle_max));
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
            timeout(FIRST_BYTE_TIMEOUT, poll_fn(|context| self.poll_wire(context, &mut buffer))).await??;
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

    /// Whether a caller on loopback runs as this process's user. `None` once its socket is closed.
    pub fn is_own_user(&self) -> Option<bool> {
        let is_own =
            ringfence_machine::socket_user::is_own(self.tcp().peer_addr().ok()?, self.tcp().local_addr().ok()?);
        // After a reset, another user's new connection could have taken these addresses.
        is_own.filter(|_| self.tcp().peer_addr().is_ok())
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
        if matches!(read, Poll::Ready(Ok(()))) && buffer.filled().len() == before && buffer.remaining() > 0 {
            self.line.note_end(End::Closed);
        }
        if let Some(turns) = &self.turns {
            turns.has_read(buffer.filled().len() - before);
        }
        if let Some(heard) = self.last_heard.as_ref().filter(|_| read.is_ready()) {
            heard.note();
        }
        if let Some(seat) = self.counted.seat.as_ref().filter(|_| buffer.filled().len() > before) {
            seat.note_request();
        }
        if let Some(silence) = &mut self.silence {
            if read.is_ready() {
                self.silence = None;
            } else if silence.as_mut().poll(context).is_ready() {
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client sent no data")));
            }
        }
        self.unless_given_up(context, read)
    }

    /// Passes on the result of a read or write. One that has to wait fails if the connection is
    /// idle or evicted.
    fn unless_given_up<T>(&mut self, context: &mut Context<'_>, result: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        let result = if result.is_ready() {
            self.idle.iter_mut().for_each(IdleTimer::restart);
            result
        } else if self.idle.as_mut().is_some_and(|idle| idle.poll_expired(context).is_ready()) {
            Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the connection was idle for too long")))
        } else if self.must_give_way(context) {
            Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the port is full")))
        } else {
            result
        };
        self.note_failure(result)
    }

    /// Whether the port needs this connection's place. A request that has just arrived keeps it.
    fn must_give_way(&self, context: &Context<'_>) -> bool {
        let Some(seat) = self.counted.seat.as_ref().filter(|seat| seat.poll_evicted(context).is_ready()) else {
            return false;
        };
        seat.note_unread(self.tcp());
        seat.poll_evicted(context).is_ready()
    }

    /// Like [`Self::unless_given_up`], for the result of a write.
    fn wrote(&mut self, context: &mut Context<'_>, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Some(seat) = self.counted.seat.as_ref().filter(|_| written.is_ready()) {
            seat.note_answer();
        }
        self.unless_given_up(context, written)
    }

    /// Passes on a result, and tells the line if it is an error.
    fn note_failure<T>(&self, result: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if let Poll::Ready(Err(error)) = &result {
            // A client that is killed closes its socket, but doesn't end TLS.
            let is_closed = error.kind() == io::ErrorKind::UnexpectedEof;
            self.line.note_end(if is_closed { End::Closed } else { End::Broken });
        }
        result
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
        self.wrote(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = on_wire!(self, stream => Pin::new(stream).poll_write_vectored(context, slices));
        // HTTP/1.1 makes only vectored writes.
        if let Poll::Ready(Ok(1..)) = written {
            self.line.wrote();
        }
        self.wrote(context, written)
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
        // `hyper` flushes each time that it has polled the handlers.
        if self.holds_lock != self.line.holds_lock() {
            self.holds_lock = !self.holds_lock;
            self.watch_over(if self.holds_lock { SHORT_SILENCE_MAX } else { SILENCE_MAX });
        }
        let flushed = on_wire!(self, stream => Pin::new(stream).poll_flush(context));
        self.note_failure(flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_wire!(self, stream => Pin::new(stream).poll_shutdown(context))
    }
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncWriteExt, net::TcpListener};

    use super::*;

    #[tokio::test]
    async fn the_timeout_is_short_only_while_the_connection_holds_a_lock() {
        let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(port.local_addr().unwrap()).await.unwrap();
        let counted = Counted::new(&Arc::default(), PortKind::Clients, None);
        let mut connection = Connection::new(Wire::Plain(stream), false, counted);
        let mut locks = vec![connection.line.hold_lock(), connection.line.hold_lock()];
        for expected in [SHORT_SILENCE_MAX, SHORT_SILENCE_MAX, SILENCE_MAX] {
            connection.flush().await.unwrap();
            let socket = socket2::SockRef::from(connection.tcp());
            assert_eq!(socket.tcp_keepalive_time().unwrap().as_secs(), expected.as_secs().div_ceil(2));
            #[cfg(target_os = "linux")]
            assert_eq!(socket.tcp_user_timeout().unwrap(), Some(expected));
            locks.pop();
        }
    }
}
