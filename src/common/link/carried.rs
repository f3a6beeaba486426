//! The dialling end of a link.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::{Sink, Stream, StreamExt};
use prost::Message;
use tokio_util::codec::Framed;
use tonic::Status;

use crate::{
    Frames, Wire,
    frames::{BUFFER_BYTES, WRITE_BATCH_BYTES},
};

/// The dialling end of a link. It is a stream of the incoming messages, and polling it also sends
/// the outgoing messages. The stream ends at the first error.
pub struct Carried<W, S, Sent, Incoming> {
    wire: Framed<W, Frames<Sent, Incoming>>,
    /// The outgoing messages; `None` after the last one.
    messages: Option<S>,
    /// Whether our sending side of the connection has been shut down.
    closed: bool,
}

/// Sends `messages` over the connection, and returns a stream of the incoming messages.
pub fn carry<W, S, Sent, Incoming>(
    wire: W,
    frames: Frames<Sent, Incoming>,
    messages: S,
) -> Carried<W, S, Sent, Incoming>
where
    W: Wire,
    S: Stream<Item = Sent> + Unpin,
    Sent: Message,
    Incoming: Message + Default,
{
    let mut wire = Framed::with_capacity(wire, frames, BUFFER_BYTES);
    wire.set_backpressure_boundary(WRITE_BATCH_BYTES);
    Carried { wire, messages: Some(messages), closed: false }
}

impl<W, S, Sent, Incoming> Carried<W, S, Sent, Incoming>
where
    W: Wire,
    S: Stream<Item = Sent> + Unpin,
    Sent: Message,
    Incoming: Message + Default,
{
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        let mut wire = Pin::new(&mut self.wire);
        while let Some(messages) = &mut self.messages {
            ready!(wire.as_mut().poll_ready(context))?;
            match messages.poll_next_unpin(context) {
                Poll::Ready(Some(message)) => wire.as_mut().start_send(message)?,
                Poll::Ready(None) => self.messages = None,
                Poll::Pending => return wire.poll_flush(context).map_err(Status::from),
            }
        }
        if !self.closed {
            ready!(wire.poll_close(context))?;
            self.closed = true;
        }
        Poll::Ready(Ok(()))
    }
}

impl<W, S, Sent, Incoming> Stream for Carried<W, S, Sent, Incoming>
where
    W: Wire,
    S: Stream<Item = Sent> + Unpin,
    Sent: Message,
    Incoming: Message + Default,
{
    type Item = Result<Incoming, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Poll::Ready(Err(status)) = self.poll_send(context) {
            return Poll::Ready(Some(Err(status)));
        }
        self.wire.poll_next_unpin(context).map_err(Status::from)
    }
}
