//! Simulated TCP with ordered bytes, a bounded window, and connections that end, stall and break.
//!
//! madsim's own streams accept any amount of data and never break. Here the world decides the fate
//! of each segment; see [`Transit`].

use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
    future::poll_fn,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    time::{Duration, Instant},
};

use bytes::{Buf, Bytes};
use madsim::{
    plugin::node,
    rand::random,
    task::NodeId,
    time::{sleep, sleep_until},
};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::mpsc,
};

use crate::hooks::{Transit, ask};

/// Maximum bytes in flight or unread in one direction. It is small, so that a slow reader soon
/// blocks the writer.
const WINDOW_BYTES: usize = 16 << 10;
/// The first retransmission timeout. It doubles up to the bound in [`Transit::Stalls`].
const RETRANSMIT_MIN: Duration = Duration::from_millis(200);
/// One segment in this many arrives in two pieces.
const SPLIT: u8 = 16;

thread_local! {
    /// All ports that were ever opened, by address.
    static PORTS: RefCell<BTreeMap<SocketAddr, Port>> = const { RefCell::new(BTreeMap::new()) };
}

#[derive(Clone)]
struct Port {
    node: NodeId,
    connections: mpsc::UnboundedSender<TcpStream>,
}

fn port(address: SocketAddr) -> io::Result<Port> {
    PORTS.with_borrow(|ports| ports.get(&address).cloned()).ok_or_else(|| io::ErrorKind::ConnectionRefused.into())
}

/// A stand-in for tokio's `TcpListener`.
pub struct TcpListener {
    address: SocketAddr,
    connections: Mutex<mpsc::UnboundedReceiver<TcpStream>>,
}

impl TcpListener {
    /// Opens a port on the current machine. The port stays open until the listener is dropped.
    /// Never fails.
    #[allow(clippy::unused_async, reason = "as tokio's")]
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        let (sender, connections) = mpsc::unbounded_channel();
        PORTS.with_borrow_mut(|ports| ports.insert(address, Port { node: node(), connections: sender }));
        Ok(Self { address, connections: Mutex::new(connections) })
    }

    /// Returns the listening address. Never fails.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    /// Waits for the next connection. Cancel safe, and never fails.
    pub async fn accept(&self) -> io::Result<TcpStream> {
        match poll_fn(|context| self.connections.lock().poll_recv(context)).await {
            Some(stream) => Ok(stream),
            None => std::future::pending().await,
        }
    }
}

/// A stand-in for tokio's `TcpStream`.
pub struct TcpStream {
    incoming: Arc<Pipe>,
    outgoing: Arc<Pipe>,
}

impl TcpStream {
    /// Connects to `IP:PORT`.
    ///
    /// # Errors
    /// The address is malformed, or no server listens there.
    pub async fn connect(address: impl AsRef<str>) -> io::Result<Self> {
        let address = address.as_ref().parse().map_err(|_| io::Error::from(io::ErrorKind::InvalidInput))?;
        let (here, there) = (node(), port(address)?.node);
        let mut again = RETRANSMIT_MIN;
        loop {
            match ask(|world| (world.transit(here, there), world.transit(there, here))) {
                (Transit::Arrives(question), Transit::Arrives(answer)) => {
                    sleep(question + answer).await;
                    break;
                }
                (Transit::Stalls(most), _) | (_, Transit::Stalls(most)) => again = again.min(most),
                _ => {}
            }
            sleep(again).await;
            again *= 2;
        }
        let pipe = |from, to| Arc::new(Pipe { from, to, state: Mutex::default() });
        let (question, answer) = (pipe(here, there), pipe(there, here));
        let accepted = Self { incoming: question.clone(), outgoing: answer.clone() };
        // A closed port drops the connection.
        let refused = port(address)?.connections.send(accepted).is_err();
        if refused {
            Err(io::ErrorKind::ConnectionRefused.into())
        } else {
            Ok(Self { incoming: answer, outgoing: question })
        }
    }

    /// Does nothing, since the simulation doesn't delay small writes.
    pub fn set_nodelay(&self, _nodelay: bool) -> io::Result<()> {
        Ok(())
    }

    /// Makes the connection break when sent data stays unacknowledged for this long.
    pub fn set_user_timeout(&self, silence: Duration) {
        self.outgoing.state.lock().silence_max = Some(silence);
    }

    /// Reads without consuming the bytes. Cancel safe.
    ///
    /// # Errors
    /// The connection broke.
    pub async fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
        poll_fn(|context| Poll::Ready(ready!(self.poll_arrived(context)).copy(buffer))).await
    }

    /// Waits until the oldest segment in flight has arrived.
    fn poll_arrived(&self, context: &mut Context<'_>) -> Poll<parking_lot::MutexGuard<'_, State>> {
        let mut state = self.incoming.state.lock();
        loop {
            let Some(first) = state.segments.front() else {
                state.reader = Some(context.waker().clone());
                return Poll::Pending;
            };
            let now = Instant::now();
            if first.due <= now && first.again.is_none() {
                return Poll::Ready(state);
            }
            if let Some(wait) = first.again.filter(|_| first.due <= now) {
                self.retransmit(&mut state, wait);
                continue;
            }
            let due = first.due;
            state.alarm.set(due, context);
            return Poll::Pending;
        }
    }

    /// Sends the stalled segments again, or gives the connection up.
    fn retransmit(&self, state: &mut State, wait: Duration) {
        let now = Instant::now();
        let wait = match ask(|world| world.transit(self.incoming.from, self.incoming.to)) {
            Transit::Arrives(late) => {
                for stalled in state.segments.iter_mut().filter(|segment| segment.again.is_some()) {
                    stalled.due = now + late;
                    stalled.again = None;
                }
                return;
            }
            Transit::Stalls(most) => wait.min(most),
            Transit::Breaks { .. } => wait,
        };
        let Some(first) = state.segments.front_mut() else { return };
        first.due = now + wait;
        first.again = Some(wait * 2);
        if state.silence_max.is_some_and(|max| now - first.sent > max) {
            // The sender gives up. The receiver notices that only if it has a keepalive too.
            state.segments.clear();
            let mut other_way = self.outgoing.state.lock();
            other_way.reset(now);
            if other_way.silence_max.is_some() {
                state.reset(now);
            }
            state.reader_gone = true;
        }
    }

    /// A machine answers with a reset to bytes for a connection that it no longer has.
    fn provoke_reset(&self) {
        let Pipe { from, to, state } = &*self.incoming;
        if let (Transit::Arrives(there), Transit::Arrives(back)) =
            ask(|world| (world.transit(*to, *from), world.transit(*from, *to)))
        {
            state.lock().reset(Instant::now() + there + back);
        }
    }

    /// Sends bytes. An empty segment ends the stream.
    fn send(&self, mut bytes: Bytes) {
        let now = Instant::now();
        let mut state = self.outgoing.state.lock();
        match ask(|world| world.transit(self.outgoing.from, self.outgoing.to)) {
            Transit::Arrives(late) => state.put(Some(bytes), now + late, None),
            Transit::Stalls(most) => state.put(Some(bytes), now + RETRANSMIT_MIN.min(most), Some(RETRANSMIT_MIN * 2)),
            Transit::Breaks { late, permille } => {
                bytes.truncate(bytes.len() * usize::from(permille) / 1000);
                if !bytes.is_empty() {
                    state.put(Some(bytes), now + late, None);
                }
                state.put(None, now + late, None);
                drop(state);
                self.incoming.state.lock().put(None, now + late, None);
            }
        }
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut state = ready!(self.poll_arrived(context));
        // Like a kernel, return all segments that have arrived, so that messages share a read.
        loop {
            let length = state.copy(buffer.initialize_unfilled())?;
            buffer.advance(length);
            state.forget(length);
            if length == 0 || !state.segments.front().is_some_and(Segment::has_arrived_with_bytes) {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let space = {
            let mut state = self.outgoing.state.lock();
            if state.ended {
                return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
            }
            if state.reader_gone {
                // Accept and discard the bytes: the writer doesn't know yet that the reader has
                // gone.
                drop(state);
                self.provoke_reset();
                return Poll::Ready(Ok(bytes.len()));
            }
            let space = WINDOW_BYTES.saturating_sub(state.unread);
            if space == 0 {
                state.writer = Some(context.waker().clone());
                return Poll::Pending;
            }
            space
        };
        let sent = bytes.len().min(space);
        let bytes = Bytes::copy_from_slice(&bytes[..sent]);
        if sent > 1 && random::<u8>().is_multiple_of(SPLIT) {
            self.send(bytes.slice(..sent / 2));
            self.send(bytes.slice(sent / 2..));
        } else if sent > 0 {
            self.send(bytes);
        }
        Poll::Ready(Ok(sent))
    }

    fn poll_flush(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.send(Bytes::new());
        Poll::Ready(Ok(()))
    }
}

impl Drop for TcpStream {
    fn drop(&mut self) {
        {
            let mut state = self.incoming.state.lock();
            state.reader_gone = true;
            state.segments.clear();
            state.writer.take().into_iter().for_each(Waker::wake);
        }
        self.send(Bytes::new());
    }
}

/// One direction of a connection.
struct Pipe {
    from: NodeId,
    to: NodeId,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    segments: VecDeque<Segment>,
    unread: usize,
    reader: Option<Waker>,
    writer: Option<Waker>,
    alarm: Alarm,
    /// Whether the segment that ends the stream has been sent.
    ended: bool,
    /// The reader has gone.
    reader_gone: bool,
    silence_max: Option<Duration>,
}

struct Segment {
    /// The segment's payload. An empty payload marks the end of the stream, and `None` marks a
    /// broken connection.
    bytes: Option<Bytes>,
    sent: Instant,
    /// When the segment arrives, or is next retransmitted.
    due: Instant,
    /// The next retransmission timeout, while the segment is stalled.
    again: Option<Duration>,
}

impl Segment {
    fn has_arrived_with_bytes(&self) -> bool {
        self.again.is_none() && self.due <= Instant::now() && self.bytes.is_some()
    }
}

impl State {
    fn put(&mut self, bytes: Option<Bytes>, due: Instant, again: Option<Duration>) {
        if self.ended || self.reader_gone {
            return;
        }
        let length = bytes.as_ref().map_or(0, Bytes::len);
        self.unread += length;
        self.ended = length == 0;
        self.segments.push_back(Segment { bytes, sent: Instant::now(), due, again });
        self.reader.take().into_iter().for_each(Waker::wake);
    }

    /// Breaks this direction, after the segments that get through.
    fn reset(&mut self, due: Instant) {
        let passing = self.segments.iter().take_while(|segment| segment.again.is_none()).count();
        self.segments.truncate(passing);
        self.segments.push_back(Segment { bytes: None, sent: Instant::now(), due, again: None });
        self.ended = true;
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }

    /// Copies as many arrived bytes as fit.
    fn copy(&self, to: &mut [u8]) -> io::Result<usize> {
        let first = self.segments.front().and_then(|segment| segment.bytes.as_ref());
        let arrived = first.ok_or(io::ErrorKind::ConnectionReset)?;
        let length = arrived.len().min(to.len());
        to[..length].copy_from_slice(&arrived[..length]);
        Ok(length)
    }

    /// Consumes this many received bytes. The empty segment that marks the end of the stream is
    /// never consumed.
    fn forget(&mut self, length: usize) {
        let first = self.segments.front_mut().and_then(|segment| segment.bytes.as_mut());
        if let Some(bytes) = first.filter(|_| length > 0) {
            bytes.advance(length);
            if bytes.is_empty() {
                self.segments.pop_front();
            }
            self.unread -= length;
            self.writer.take().into_iter().for_each(Waker::wake);
        }
    }
}

/// Wakes a task at a given time, without creating a timer for each poll.
#[derive(Default)]
struct Alarm(Option<(Instant, Waker)>);

impl Alarm {
    fn set(&mut self, due: Instant, context: &mut Context<'_>) {
        let is_set = |(at, waker): &(Instant, Waker)| *at == due && waker.will_wake(context.waker());
        if !self.0.as_ref().is_some_and(is_set) {
            // Poll the sleep once to register the waker. madsim's timer still fires after the sleep
            // is dropped.
            let _ = Pin::new(&mut sleep_until(due)).poll(context);
            self.0 = Some((due, context.waker().clone()));
        }
    }
}
