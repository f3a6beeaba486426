//! Unary gRPC calls: one request and one response.

use std::{collections::HashMap, future::Future};

use bytes::{Buf, Bytes, BytesMut};
use futures::future::BoxFuture;
use http::Request;
use tonic::{Status, metadata::MetadataMap};

use super::exchange::{FRAME_HEAD_BYTES, RequestBody};
pub use super::exchange::{Message, Outcome};
use crate::limits::MESSAGE_BYTES_MAX;

/// The header that names a request's compression.
const ENCODING: &str = "grpc-encoding";

/// The handler of one unary method.
pub type Method<C> = Box<dyn Fn(C, Request<RequestBody>) -> BoxFuture<'static, Outcome> + Send + Sync>;

/// A table of unary handlers, by gRPC path. Each handler gets a context `C`: the service,
/// restricted to the caller's rights.
pub struct Unary<C>(HashMap<&'static str, Method<C>>);

impl<C> Default for Unary<C> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<C: Send + 'static> Unary<C> {
    /// Adds a method. Any metadata that its handler sets on a response isn't sent.
    #[must_use]
    pub fn with<M, A, F>(
        mut self,
        path: &'static str,
        method: impl Fn(C, tonic::Request<M>) -> F + Copy + Send + Sync + 'static,
    ) -> Self
    where
        M: prost::Message + Default + 'static,
        A: prost::Message + 'static,
        F: Future<Output = Result<tonic::Response<A>, Status>> + Send + 'static,
    {
        let answer = move |context, request: Request<RequestBody>| -> BoxFuture<'static, Outcome> {
            Box::pin(async move {
                let (head, body) = request.into_parts();
                let message = M::decode(read(body).await?).map_err(|error| Status::internal(error.to_string()))?;
                let metadata = MetadataMap::from_headers(head.headers);
                let request = tonic::Request::from_parts(metadata, head.extensions, message);
                Message::of(method(context, request).await?)
            })
        };
        self.0.insert(path, Box::new(answer));
        self
    }

    /// The paths of all methods.
    pub fn paths(&self) -> impl Iterator<Item = &'static str> {
        self.0.keys().copied()
    }

    /// Looks up a request's method. Returns `None` for compressed requests, which the handlers in
    /// this table can't read.
    pub fn method(&self, request: &Request<RequestBody>) -> Option<&Method<C>> {
        let method = self.0.get(request.uri().path())?;
        request.headers().get(ENCODING).is_none_or(|encoding| encoding == "identity").then_some(method)
    }
}

/// Reads a request's only message, up to the end of the stream. It copies the bytes, because a
/// slice would keep the connection's whole read buffer in memory.
async fn read(mut body: RequestBody) -> Result<Bytes, Status> {
    let mut message = Incomplete::default();
    while let Some(data) = body.data().await {
        message.add(&data?)?;
    }
    message.complete()
}

/// Buffers the bytes of a message until the message is complete.
#[derive(Default)]
struct Incomplete(BytesMut);

impl Incomplete {
    /// Returns the message's full length, once its prefix has arrived.
    fn length(&self) -> Result<Option<usize>, Status> {
        let Some((head, _)) = self.0.split_first_chunk::<FRAME_HEAD_BYTES>() else { return Ok(None) };
        let mut head = &head[..];
        match head.get_u8() {
            0 => Ok(Some(head.get_u32() as usize)),
            _ => Err(Status::internal("a message is compressed, and grpc-encoding doesn't say how")),
        }
    }

    fn add(&mut self, data: &[u8]) -> Result<(), Status> {
        // Ignore bytes after the end of the message.
        let wanted =
            self.length()?.map_or(usize::MAX, |length| (FRAME_HEAD_BYTES + length).saturating_sub(self.0.len()));
        self.0.extend_from_slice(&data[..wanted.min(data.len())]);
        match self.length()? {
            // Keep the code `OUT_OF_RANGE`: the protocol crates use it to recognise oversized
            // messages.
            Some(length) if length > MESSAGE_BYTES_MAX => Err(Status::out_of_range(format!(
                "a message of {length} bytes is too long; {MESSAGE_BYTES_MAX} at most"
            ))),
            _ => Ok(()),
        }
    }

    fn complete(self) -> Result<Bytes, Status> {
        match self.length()? {
            Some(length) if self.0.len() >= FRAME_HEAD_BYTES + length => {
                let mut message = self.0.freeze();
                message.advance(FRAME_HEAD_BYTES);
                message.truncate(length);
                Ok(message)
            }
            _ => Err(Status::internal("the request has no complete message")),
        }
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    fn read(pieces: &[&[u8]]) -> Result<Bytes, Status> {
        let mut message = Incomplete::default();
        for piece in pieces {
            message.add(piece)?;
        }
        message.complete()
    }

    #[test]
    fn a_message_is_reassembled_from_any_split() {
        let whole = b"\0\0\0\0\x05hello";
        for cut in 0..=whole.len() {
            let (first, second) = whole.split_at(cut);
            assert_eq!(read(&[first, second]).unwrap(), &b"hello"[..], "{cut}");
        }
        assert_eq!(read(&[b"\0\0\0\0\0"]).unwrap(), &b""[..]);
        assert_eq!(read(&[whole, b"and more"]).unwrap(), &b"hello"[..]);
    }

    #[test]
    fn a_malformed_message_is_refused_with_the_reason() {
        for bytes in [&b""[..], b"\0\0\0", b"\0\0\0\0\x05hell", b"\x01\0\0\0\x05hello"] {
            assert_eq!(read(&[bytes]).unwrap_err().code(), Code::Internal, "{bytes:?}");
        }
        assert_eq!(read(&[b"\0\xff\xff\xff\xff"]).unwrap_err().code(), Code::OutOfRange);
    }
}
