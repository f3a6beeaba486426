//! Encodes a response stream whose messages may be large.
//!
//! tonic encodes a stream into one buffer, which keeps the size of its largest message for as long
//! as the stream lasts. So a handler passes its messages around tonic, in the response's
//! extensions, and the transport sends those as the body.

use std::{sync::Arc, task::Poll};

use bytes::{Buf, BufMut, Bytes};
use futures::{
    Stream, StreamExt,
    stream::{self, BoxStream},
};
use http::{Extensions, HeaderMap};
use http_body::Frame;
use http_body_util::StreamBody;
use parking_lot::Mutex;
use tonic::{Response, Status, body::Body};

/// Messages that are ready at the same time share a frame, up to about this size.
const BATCH_BYTES: usize = 16 << 10;
/// A message of this size takes milliseconds to encode, so other tasks move to another thread.
const SLOW_BYTES: usize = 8 << 20;
/// The size of a message's prefix: a byte for compression, and the length.
const PREFIX_BYTES: usize = 5;

type Results<T> = BoxStream<'static, Result<T, Status>>;

/// Builds a handler's response for these messages.
pub fn respond<T: prost::Message + 'static>(messages: Results<T>) -> Response<Results<T>> {
    let mut response = Response::new(stream::empty().boxed());
    response.extensions_mut().insert(Parked(Arc::new(Mutex::new(Some(Messages(encoded(messages).boxed()))))));
    response
}

/// An extension must be `Clone` and `Sync`, which a stream isn't.
#[derive(Clone)]
struct Parked(Arc<Mutex<Option<Messages>>>);

/// A response's messages, in batches that are encoded as on the wire.
pub struct Messages(Results<Bytes>);

impl Messages {
    /// Takes the messages out of a response that [`respond`] has built.
    pub fn take(extensions: &mut Extensions) -> Option<Self> {
        extensions.remove::<Parked>()?.0.lock().take()
    }

    /// Returns a gRPC body, which ends with the first error as its status.
    pub fn into_body(self) -> Body {
        let frames = stream::unfold(Some(self.0), |batches| async {
            let mut batches = batches?;
            let status = match batches.next().await {
                Some(Ok(batch)) => return Some((Ok(Frame::data(batch)), Some(batches))),
                Some(Err(status)) => status,
                None => Status::ok(""),
            };
            let mut trailers = HeaderMap::new();
            Some((status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)), None))
        });
        Body::new(StreamBody::new(frames))
    }

    /// Returns each message without its prefix.
    pub fn one_by_one(self) -> Results<Bytes> {
        let split = |batch: Result<Bytes, Status>| {
            let mut batch = match batch {
                Ok(batch) => batch,
                Err(status) => return vec![Err(status)],
            };
            let mut messages = Vec::new();
            while batch.has_remaining() {
                batch.advance(1);
                let length = batch.get_u32() as usize;
                messages.push(Ok(batch.split_to(length)));
            }
            messages
        };
        self.0.map(split).flat_map(stream::iter).boxed()
    }
}

/// Encodes the messages, and ends after the first error.
fn encoded<T: prost::Message>(messages: Results<T>) -> impl Stream<Item = Result<Bytes, Status>> {
    let (mut messages, mut error) = (Some(messages), None);
    stream::poll_fn(move |context| {
        let mut batch = Vec::new();
        while let Some(open) = messages.as_mut().filter(|_| batch.len() < BATCH_BYTES) {
            let Poll::Ready(next) = open.poll_next_unpin(context) else { break };
            match next.map(|message| append(&message?, &mut batch)) {
                Some(Ok(())) => {}
                end => (messages, error) = (None, end.and_then(Result::err)),
            }
        }
        match (batch.is_empty(), &messages) {
            (false, _) => Poll::Ready(Some(Ok(batch.into()))),
            (true, Some(_)) => Poll::Pending,
            (true, None) => Poll::Ready(error.take().map(Err)),
        }
    })
}

fn append(message: &impl prost::Message, batch: &mut Vec<u8>) -> Result<(), Status> {
    let length = message.encoded_len();
    let stated = u32::try_from(length).map_err(|_| Status::out_of_range("a message is too long"))?;
    batch.reserve(PREFIX_BYTES + length);
    batch.put_u8(0);
    batch.put_u32(stated);
    let mut encode = || message.encode(batch).map_err(|error| Status::internal(error.to_string()));
    if length >= SLOW_BYTES { tokio::task::block_in_place(encode) } else { encode() }
}
