//! A stream with an input buffer and an output buffer. Both count against the member's limit on the
//! buffers of all connections.

use std::{
    future::poll_fn,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf as _, BytesMut};
use ringfence_service::{Meter, ReplyRoom};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    time::timeout,
};

use crate::limits::{BUFFER_BYTES_FREE, BUFFER_BYTES_SHARED, CLOSING_TIMEOUT, QUEUE_BYTES_MAX};

/// The buffer space reserved for one read. It holds dozens of ordinary requests.
const READ_BYTES: usize = 4096;

pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// The connection can't go on.
pub struct Closed;

pub struct Socket {
    stream: Box<dyn Stream>,
    pub input: BytesMut,
    pub output: BytesMut,
    /// The member's memory for a large reply in the output.
    pub room: Option<ReplyRoom>,
    /// The bytes that the connection holds outside the input and output buffers. They also count
    /// against the member's limit on buffers.
    pub held: usize,
    /// The meter of the user that the connection acts for now.
    pub meter: Meter,
    input_ended: bool,
    /// `poll_closed` has read input that `poll_receive` hasn't reported yet.
    has_read_ahead: bool,
    all_buffered: Arc<AtomicUsize>,
    /// This connection's part of `all_buffered`.
    buffered: usize,
}

impl Socket {
    pub fn new(stream: Box<dyn Stream>, all_buffered: Arc<AtomicUsize>) -> Self {
        let (input, output) = Default::default();
        Self {
            stream,
            input,
            output,
            room: None,
            held: 0,
            meter: Meter::default(),
            input_ended: false,
            has_read_ahead: false,
            all_buffered,
            buffered: 0,
        }
    }

    /// Resolves when more input has arrived. That includes input that a flush has read: the client
    /// may send nothing more until those requests are answered.
    pub fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Closed>> {
        if std::mem::take(&mut self.has_read_ahead) { Poll::Ready(Ok(())) } else { self.poll_read(context) }
    }

    /// Reads the input that has arrived, until the buffer has `bytes_max`. The end of the input is
    /// no error, because the requests before it must still run.
    pub fn read_ahead(&mut self, context: &mut Context<'_>, bytes_max: usize) -> Result<(), Closed> {
        while self.input.len() < bytes_max {
            match self.poll_read(context) {
                Poll::Ready(read) if !self.input_ended => read?,
                _ => break,
            }
        }
        Ok(())
    }

    /// Appends at least one byte to the input.
    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Closed>> {
        self.account()?;
        if !self.input_ended {
            shrink(&mut self.input);
            self.input.reserve(READ_BYTES);
            let received = ready!(pin!(self.stream.read_buf(&mut self.input)).poll(context)).unwrap_or(0);
            self.meter.received(received);
            self.input_ended = received == 0;
        }
        Poll::Ready(if self.input_ended { Err(Closed) } else { Ok(()) })
    }

    /// Keeps reading into the input buffer, and resolves when the client has disconnected or has
    /// sent too much. Cancel safe.
    pub fn poll_closed(&mut self, context: &mut Context<'_>) -> Poll<Closed> {
        while self.input.len() <= QUEUE_BYTES_MAX && ready!(self.poll_read(context)).is_ok() {
            self.has_read_ahead = true;
        }
        Poll::Ready(Closed)
    }

    /// Whether the client has closed its side. Waits for one tick of the timer, because the runtime
    /// reports the end of a new socket only when it next polls for events.
    pub async fn has_input_ended(&mut self) -> bool {
        let _ = timeout(Duration::from_millis(1), poll_fn(|context| self.poll_closed(context))).await;
        self.input_ended
    }

    /// Sends all of the output. Keeps reading meanwhile, because otherwise a client that sends a
    /// whole pipeline before it reads any reply would deadlock.
    pub async fn flush(&mut self) -> Result<(), Closed> {
        poll_fn(|context| {
            let sent = self.poll_send(context);
            // A client that has only shut down its sending side still gets its replies.
            if sent.is_pending() && self.poll_closed(context).is_ready() && !self.input_ended {
                return Poll::Ready(Err(Closed));
            }
            sent
        })
        .await
    }

    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Closed>> {
        if self.room.as_mut().is_some_and(|room| room.poll_stalled(context).is_ready()) {
            tracing::warn!("closing a Redis connection, because it doesn't read a large reply while others wait");
            self.output = BytesMut::new();
            return Poll::Ready(Err(Closed));
        }
        while !self.output.is_empty() {
            let Ok(sent @ 1..) = ready!(Pin::new(&mut self.stream).poll_write(context, &self.output)) else {
                return Poll::Ready(Err(Closed));
            };
            self.output.advance(sent);
            self.meter.sent(sent);
            self.room.iter().for_each(ReplyRoom::moved);
            shrink(&mut self.output);
        }
        self.room = None;
        Pin::new(&mut self.stream).poll_flush(context).map_err(|_| Closed)
    }

    /// Updates this connection's share of all buffers. Fails if the share grew while the total is
    /// over its limit.
    pub fn account(&mut self) -> Result<(), Closed> {
        let now = (self.input.len() + self.uncounted_output() + self.held).saturating_sub(BUFFER_BYTES_FREE);
        let before = std::mem::replace(&mut self.buffered, now);
        if now < before {
            self.all_buffered.fetch_sub(before - now, Ordering::Relaxed);
        } else if now > before {
            let others = self.all_buffered.fetch_add(now - before, Ordering::Relaxed) - before;
            if others + now > BUFFER_BYTES_SHARED {
                tracing::warn!(bytes = now, "closing a Redis connection, because all of them buffer too much");
                return Err(Closed);
            }
        }
        Ok(())
    }

    /// The bytes of the output that have no room in the member's budget for large answers.
    fn uncounted_output(&self) -> usize {
        self.output.len().saturating_sub(self.room.as_ref().map_or(0, |room| room.bytes))
    }

    /// Sends the output, and waits for the client to close. Closing with unread input would reset
    /// the connection, and the client could lose the last reply.
    pub async fn finish(mut self) {
        self.held = 0;
        let finished = async {
            self.input = BytesMut::new();
            if self.flush().await.is_ok() && self.stream.shutdown().await.is_ok() {
                while poll_fn(|context| self.poll_receive(context)).await.is_ok() {
                    self.input.clear();
                }
            }
        };
        let _ = timeout(CLOSING_TIMEOUT, finished).await;
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.all_buffered.fetch_sub(self.buffered, Ordering::Relaxed);
    }
}

/// Frees a buffer that is empty, but is still large because it held a large message.
fn shrink(buffer: &mut BytesMut) {
    if buffer.is_empty() && buffer.try_reclaim(BUFFER_BYTES_FREE) {
        *buffer = BytesMut::new();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_request_that_arrives_during_a_flush_is_reported_once() {
        let (mut client, stream) = tokio::io::duplex(16);
        let mut socket = Socket::new(Box::new(stream), Arc::default());
        let mut reply = [b'x'; 100];
        socket.output.extend_from_slice(&reply);
        client.write_all(b"PING\r\n").await.unwrap();
        let (flushed, read) = tokio::join!(socket.flush(), client.read_exact(&mut reply));
        assert!(flushed.is_ok() && read.is_ok());
        assert_eq!(socket.input, b"PING\r\n"[..]);

        let mut receive = || poll_fn(|context| socket.poll_receive(context)).now_or_never().map(|it| it.is_ok());
        assert_eq!([receive(), receive()], [Some(true), None]);
    }
}
