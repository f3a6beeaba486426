//! Reads the bodies of HTTP/2 requests as they arrive, even if their handlers don't.
//!
//! Unread bytes would use up the connection's flow-control window, and then no other call could
//! send its message. So the bytes wait in memory, within a [`Budget`].

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf, Bytes};
use http::Uri;
use http_body::{Body, Frame};
use http_body_util::BodyExt;
use tokio::{sync::mpsc, time::sleep};
use tonic::Status;

use crate::{
    budget::{Budget, Buffer, overloaded},
    limits::{PIECE_BYTES, UNREAD_PATIENCE},
    unpack::{PREFIX_BYTES, Splitter, Unpacker, length},
};

/// The body of a request.
pub struct RequestBody(Source);

enum Source {
    /// A unary call's message with its prefix, or why it was refused.
    Whole(Result<Bytes, Status>),
    /// The bytes that have arrived, how many of them were read, and the bytes that follow.
    Stream(Option<(Buffer, usize)>, mpsc::Receiver<Result<Buffer, Status>>),
    /// A stream that yields one unpacked message at a time.
    Messages(Box<(RequestBody, Splitter)>),
    /// A stream, and the function that gets the length of each piece.
    Counted(Box<RequestBody>, Box<dyn Fn(usize) + Send + Sync>),
}

impl RequestBody {
    pub(super) fn whole(message: Result<Buffer, Status>) -> Self {
        Self(Source::Whole(message.map(|mut message| message.take())))
    }

    /// Returns the body of any other request, and the future that fills it.
    pub(super) fn stream<B: Wire>(body: B, budget: Budget) -> (Self, impl Future<Output = ()>) {
        let (handler, receiver) = mpsc::channel(1);
        let fills = async move {
            if let Err(status) = forward(body, budget, &handler).await {
                let _ = handler.send(Err(status)).await;
            }
        };
        (Self(Source::Stream(None, receiver)), fills)
    }

    /// Unpacks the messages of a gRPC request.
    pub(super) fn unpacked(self, unpacker: &Unpacker, uri: &Uri, budget: &Budget) -> Self {
        Self(match self.0 {
            Source::Whole(framed) => Source::Whole(framed.and_then(|framed| unpacker.unpack(uri, framed))),
            _ => Source::Messages(Box::new((self, Splitter::new(unpacker.clone(), uri.clone(), budget.clone())))),
        })
    }

    /// Reports the bytes to `count`: a unary call's at once, and a stream's as they are read.
    #[must_use]
    pub fn counted(self, count: impl Fn(usize) + Send + Sync + 'static) -> Self {
        let Source::Whole(framed) = &self.0 else { return Self(Source::Counted(Box::new(self), Box::new(count))) };
        count(framed.as_ref().map_or(0, Bytes::len));
        self
    }

    /// Returns a unary call's message, without its prefix.
    pub(super) fn message(self) -> Result<Bytes, Status> {
        let Source::Whole(framed) = self.0 else { return Err(Status::internal("the call isn't unary")) };
        let mut framed = framed?;
        if length(&framed)? != Some(framed.len()) {
            return Err(Status::internal("the request has no complete message"));
        }
        if framed.get_u8() != 0 {
            return Err(Status::internal("a message is compressed, and grpc-encoding doesn't say how"));
        }
        framed.advance(PREFIX_BYTES - 1);
        Ok(framed)
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let data = match &mut self.0 {
            Source::Whole(Ok(framed)) if framed.is_empty() => return Poll::Ready(None),
            Source::Whole(whole) => std::mem::replace(whole, Ok(Bytes::new()))?,
            Source::Stream(arrived, following) => {
                let (buffer, read) = match arrived.take() {
                    Some(arrived) => arrived,
                    None => match ready!(following.poll_recv(context)) {
                        Some(buffer) => (buffer?, 0),
                        None => return Poll::Ready(None),
                    },
                };
                // The handler gets a piece at a time, so that the rest stays within the budget.
                let end = buffer.len().min(read + PIECE_BYTES);
                let piece = Bytes::copy_from_slice(&buffer[read..end]);
                *arrived = (end < buffer.len()).then_some((buffer, end));
                piece
            }
            Source::Counted(body, count) => {
                let Some(frame) = ready!(Pin::new(&mut **body).poll_frame(context)) else { return Poll::Ready(None) };
                let data = frame?.into_data().unwrap_or_default();
                count(data.len());
                data
            }
            Source::Messages(stream) => loop {
                let (body, splitter) = &mut **stream;
                if let Some(message) = splitter.message()? {
                    break message;
                }
                match ready!(Pin::new(body).poll_frame(context)) {
                    Some(frame) => splitter.push(frame?.into_data().unwrap_or_default()),
                    None if !splitter.is_inside_a_message() => return Poll::Ready(None),
                    None => return Poll::Ready(Some(Err(Status::internal("the request ends inside a message")))),
                }
            },
        };
        Poll::Ready(Some(Ok(Frame::data(data))))
    }
}

/// A body that comes from the connection.
pub trait Wire: Body<Data = Bytes, Error: std::error::Error + Send + Sync + 'static> + Unpin {}
impl<B: Body<Data = Bytes, Error: std::error::Error + Send + Sync + 'static> + Unpin> Wire for B {}

/// Returns the body's next bytes, and ignores trailers. Cancel safe.
async fn data(body: &mut impl Wire) -> Result<Option<Bytes>, Status> {
    let frame = body.frame().await.transpose().map_err(|error| Status::from_error(error.into()))?;
    Ok(frame.and_then(|frame| frame.into_data().ok()))
}

/// Reads a unary call's message with its prefix, and ignores any bytes after it.
pub async fn read(mut body: impl Wire, budget: Budget) -> Result<Buffer, Status> {
    let mut message = Buffer::new(budget);
    while let Some(mut bytes) = data(&mut body).await? {
        while !bytes.is_empty() {
            let begun = if message.is_empty() { &bytes[..] } else { &message[..] };
            let whole = length(begun)?.unwrap_or(PREFIX_BYTES);
            let wanted = bytes.split_to(bytes.len().min(whole - message.len()));
            if wanted.is_empty() {
                break;
            }
            if !message.add(&wanted, whole) {
                // Let the client finish first. Frames for streams that were cut off count as its
                // errors, and `h2` closes a connection with many errors.
                drop(message);
                while data(&mut body).await?.is_some() {}
                return Err(overloaded());
            }
        }
    }
    Ok(message)
}

/// Passes a body on to its handler. Fails if the budget is spent and the handler doesn't read.
async fn forward(
    mut body: impl Wire,
    budget: Budget,
    handler: &mpsc::Sender<Result<Buffer, Status>>,
) -> Result<(), Status> {
    let (mut waiting, mut is_open, mut is_over) = (Buffer::new(budget.clone()), true, false);
    while is_open || !waiting.is_empty() {
        tokio::select! {
            biased;
            Ok(room) = handler.reserve(), if !waiting.is_empty() => {
                room.send(Ok(std::mem::replace(&mut waiting, Buffer::new(budget.clone()))));
                is_over = false;
            }
            () = handler.closed() => break,
            () = async { sleep(UNREAD_PATIENCE).await }, if is_over => return Err(overloaded()),
            bytes = data(&mut body), if is_open && !is_over => match bytes? {
                Some(bytes) if waiting.add(&bytes, usize::MAX) => {}
                Some(bytes) => {
                    waiting.add_beyond_budget(&bytes);
                    is_over = true;
                }
                None => is_open = false,
            },
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, StreamExt, stream};
    use http_body_util::StreamBody;
    use tonic::Code;

    use super::*;
    use crate::budget::is_overloaded;

    fn wire(pieces: &[&[u8]]) -> impl Wire + use<> {
        let frames: Vec<_> = pieces.iter().map(|piece| Frame::data(Bytes::copy_from_slice(piece))).collect();
        StreamBody::new(stream::iter(frames).map(Ok::<_, Status>))
    }

    async fn message(pieces: &[&[u8]]) -> Result<Bytes, Status> {
        RequestBody::whole(read(wire(pieces), Budget::alone(0)).await).message()
    }

    #[tokio::test]
    async fn a_message_is_reassembled_from_any_split_or_refused_with_the_reason() {
        let whole = b"\0\0\0\0\x05hello and more";
        for cut in 0..=whole.len() {
            assert_eq!(message(&[&whole[..cut], &whole[cut..]]).await.unwrap(), "hello", "{cut}");
        }
        assert_eq!(message(&[b"\0\0\0\0\0"]).await.unwrap(), "");
        for bytes in [&b""[..], b"\0\0\0", b"\0\0\0\0\x05hell", b"\x01\0\0\0\x05hello"] {
            assert_eq!(message(&[bytes]).await.unwrap_err().code(), Code::Internal, "{bytes:?}");
        }
        assert_eq!(message(&[b"\0\xff\xff\xff\xff"]).await.unwrap_err().code(), Code::OutOfRange);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_is_refused_only_if_it_is_unread_and_over_the_budget() {
        let stream = |budget| RequestBody::stream(wire(&[&[7; 20_000][..]; 10]), Budget::alone(budget));
        let (unread, fills) = stream(100_000);
        let ((), late) = tokio::join!(fills, sleep(2 * UNREAD_PATIENCE).then(|()| unread.collect()));
        assert!(is_overloaded(&late.unwrap_err()));
        let (body, fills) = stream(0);
        assert_eq!(tokio::join!(fills, body.collect()).1.unwrap().to_bytes(), [7; 200_000][..]);
    }
}
