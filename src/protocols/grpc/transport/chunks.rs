//! Sends a watch over HTTP/1.1. Each message is one chunk, because some clients parse each chunk by
//! itself.
//!
//! The connection holds a chunk until its last byte is written. So the socket's writes show the
//! client's progress, and only closing the connection frees the chunk of a stalled client.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::{FutureExt, channel::oneshot};
use http_body::{Body as HttpBody, Frame};
use ringfence_listen::{Line, limits::PIECE_BYTES};
use ringfence_service::watch::Outbox;
use tonic::{Status, body::Body};

/// The body of a watch stream.
pub struct Chunks {
    body: Body,
    line: Line,
    /// Resolves when the connection has dropped the last large chunk. Asking `body` for more before
    /// then would return that chunk's share of the budget.
    written: Option<oneshot::Receiver<()>>,
}

/// A large message, whose end wakes [`Chunks::written`].
struct Chunk {
    bytes: Bytes,
    _alive: oneshot::Sender<()>,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Chunks {
    pub fn new(body: Body, outbox: Outbox, line: Line) -> Self {
        let stalled = line.clone();
        outbox.on_stall(move || stalled.cut());
        line.on_write(Some(Box::new(move || outbox.moved())));
        Self { body, line, written: None }
    }

    fn follow(&mut self, bytes: Bytes) -> Bytes {
        if bytes.len() <= PIECE_BYTES {
            return bytes;
        }
        let (alive, written) = oneshot::channel();
        self.written = Some(written);
        Bytes::from_owner(Chunk { bytes, _alive: alive })
    }
}

impl Drop for Chunks {
    fn drop(&mut self) {
        // The line and the outbox hold each other.
        self.line.on_write(None);
    }
}

impl HttpBody for Chunks {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(written) = &mut self.written {
            let _ = ready!(written.poll_unpin(context));
            self.written = None;
        }
        let frame = Pin::new(&mut self.body).poll_frame(context);
        frame.map_ok(|frame| frame.map_data(|bytes| self.follow(bytes)))
    }
}
