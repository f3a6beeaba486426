//! A stream with a buffer for each direction.

use std::{
    future::poll_fn,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};

use bytes::{Buf as _, BytesMut};
use ringfence_service::{Meter, ReplyRoom};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    time::timeout,
};

use crate::{
    client::Closed,
    limits::{BUFFER_BYTES_FREE, GREETING_TIMEOUT},
};

/// The buffer space reserved for one read. It holds dozens of ordinary requests.
const READ_BYTES: usize = 4096;

pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

pub struct Socket {
    stream: Box<dyn Stream>,
    /// Counts the bytes for the connection's present user.
    pub meter: Meter,
    pub input: BytesMut,
    pub output: BytesMut,
    /// The member's memory for a large reply in the output.
    pub room: Option<ReplyRoom>,
}

impl Socket {
    pub fn new(stream: Box<dyn Stream>, meter: Meter) -> Self {
        Self { stream, meter, input: BytesMut::new(), output: BytesMut::new(), room: None }
    }

    /// Appends at least one byte to the input.
    pub fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Closed>> {
        shrink(&mut self.input);
        self.input.reserve(READ_BYTES);
        let read = ready!(pin!(self.stream.read_buf(&mut self.input)).poll(context));
        let Ok(bytes @ 1..) = read else { return Poll::Ready(Err(Closed::ByClient)) };
        self.meter.received(bytes);
        Poll::Ready(Ok(()))
    }

    pub async fn receive(&mut self) -> Result<(), Closed> {
        poll_fn(|context| self.poll_receive(context)).await
    }

    /// Sends all of the output.
    pub fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Closed>> {
        if self.room.as_mut().is_some_and(|room| room.poll_stalled(context).is_ready()) {
            return Poll::Ready(Err(Closed::Overflow));
        }
        while !self.output.is_empty() {
            let Ok(sent @ 1..) = ready!(Pin::new(&mut self.stream).poll_write(context, &self.output)) else {
                return Poll::Ready(Err(Closed::ByClient));
            };
            self.output.advance(sent);
            self.meter.sent(sent);
            self.room.iter().for_each(ReplyRoom::moved);
            shrink(&mut self.output);
        }
        self.room = None;
        Pin::new(&mut self.stream).poll_flush(context).map_err(|_| Closed::ByClient)
    }

    /// The bytes of the output that have no room in the member's budget for large answers.
    pub fn uncounted_output(&self) -> usize {
        self.output.len().saturating_sub(self.room.as_ref().map_or(0, |room| room.bytes))
    }

    /// Sends the output, and waits for the client to close. If the server closed the socket while
    /// input was still unread, TCP would reset the connection, and the client could lose the last
    /// answer.
    pub async fn finish(mut self) {
        let finished = async {
            if poll_fn(|context| self.poll_send(context)).await.is_ok() && self.stream.shutdown().await.is_ok() {
                self.input.clear();
                while self.receive().await.is_ok() {
                    self.input.clear();
                }
            }
        };
        let _ = timeout(GREETING_TIMEOUT, finished).await;
    }
}

/// Frees a buffer's memory if the buffer is empty and has grown to hold a large message.
fn shrink(buffer: &mut BytesMut) {
    if buffer.is_empty() && buffer.try_reclaim(BUFFER_BYTES_FREE) {
        *buffer = BytesMut::new();
    }
}
