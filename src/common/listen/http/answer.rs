//! The answer to a request, and the body in which `hyper` sends it.

use std::{
    mem,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{BufMut, Bytes};
use futures::future::BoxFuture;
use http::{
    Extensions, HeaderMap, HeaderName, HeaderValue, Response,
    header::{CONTENT_LENGTH, CONTENT_TYPE},
};
use http_body::{Body as HttpBody, Frame, SizeHint};
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Status, body::Body};

use crate::limits::PIECE_BYTES;
use crate::unpack::PREFIX_BYTES;

/// This header tells nginx to forward each part of a response at once.
const BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// The result of a call.
pub type Outcome = Result<Message, Status>;

/// The answer to a request.
pub enum Answer {
    /// The outcome of a unary call.
    Unary(Outcome),
    /// A unary call whose response must begin before its outcome is known.
    Begun(BoxFuture<'static, Outcome>),
    /// Any other response.
    Response(Response<Body>),
}

impl Answer {
    /// Returns the response, whose body keeps the call's slot until `hyper` has taken all of it.
    pub(super) fn reply(self, slot: Option<OwnedSemaphorePermit>) -> Response<Reply> {
        let reply = |next| Reply { rest: Bytes::new(), next, _slot: slot };
        match self {
            Self::Unary(Ok(message)) => grpc(reply(Next::Message(message.framed))),
            Self::Unary(Err(status)) => status.into_http::<()>().map(|()| reply(Next::Nothing)),
            Self::Begun(outcome) => grpc(reply(Next::Outcome(outcome))),
            Self::Response(response) => unbuffered(response).map(|body| reply(Next::Body(body))),
        }
    }
}

/// The encoded response message of a unary call.
pub struct Message {
    /// The message with its length prefix, as sent on the wire.
    pub framed: Bytes,
    /// The extensions that the service passes to the transport.
    pub extensions: Extensions,
}

impl Message {
    pub(super) fn of<A: prost::Message>(response: tonic::Response<A>) -> Outcome {
        let (_, message, extensions) = response.into_parts();
        let length = message.encoded_len();
        let mut framed = Vec::with_capacity(PREFIX_BYTES + length);
        framed.put_u8(0);
        framed.put_u32(u32::try_from(length).map_err(|_| Status::internal("the answer is too long"))?);
        message.encode(&mut framed).map_err(|error| Status::internal(error.to_string()))?;
        Ok(Self { framed: framed.into(), extensions })
    }
}

impl From<Message> for Response<Body> {
    fn from(mut message: Message) -> Self {
        let extensions = mem::take(&mut message.extensions);
        let mut response = Answer::Unary(Ok(message)).reply(None).map(Body::new);
        *response.extensions_mut() = extensions;
        response
    }
}

/// The body of a response over HTTP/2.
///
/// It passes a stream's large frame on in pieces, and asks for the next frame only after the last
/// piece. So the stream's source can count a message as its own until it is polled again.
pub struct Reply {
    /// The part of the last frame that `hyper` hasn't taken yet.
    rest: Bytes,
    next: Next,
    _slot: Option<OwnedSemaphorePermit>,
}

/// What a [`Reply`] sends next.
enum Next {
    Outcome(BoxFuture<'static, Outcome>),
    Message(Bytes),
    /// The trailers of a successful call.
    Success,
    Body(Body),
    Nothing,
}

impl HttpBody for Reply {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { rest, next, .. } = &mut *self;
        let (frame, then) = loop {
            if !rest.is_empty() {
                // Copy the piece, because a slice would keep the whole frame in memory.
                let piece = Bytes::copy_from_slice(&rest.split_to(rest.len().min(PIECE_BYTES)));
                return Poll::Ready(Some(Ok(Frame::data(piece))));
            }
            match next {
                Next::Outcome(outcome) => match ready!(outcome.as_mut().poll(context)) {
                    Ok(message) => *next = Next::Message(message.framed),
                    Err(status) => break (trailers(Some(&status)), Next::Nothing),
                },
                Next::Message(framed) => break (Frame::data(mem::take(framed)), Next::Success),
                Next::Success => break (trailers(None), Next::Nothing),
                Next::Body(body) => match ready!(Pin::new(body).poll_frame(context)) {
                    Some(Ok(frame)) if frame.data_ref().is_some_and(|data| data.len() > PIECE_BYTES) => {
                        *rest = frame.into_data().unwrap_or_default();
                    }
                    other => return Poll::Ready(other),
                },
                Next::Nothing => return Poll::Ready(None),
            }
        };
        *next = then;
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        match &self.next {
            Next::Body(body) => self.rest.is_empty() && body.is_end_stream(),
            next => matches!(next, Next::Nothing),
        }
    }

    fn size_hint(&self) -> SizeHint {
        let Next::Body(body) = &self.next else { return SizeHint::new() };
        body.size_hint().exact().map_or_else(SizeHint::new, |left| SizeHint::with_exact(left + self.rest.len() as u64))
    }
}

fn grpc(body: Reply) -> Response<Reply> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

fn trailers(failure: Option<&Status>) -> Frame<Bytes> {
    let mut trailers = HeaderMap::with_capacity(1);
    match failure {
        // At worst, the trailers omit those parts of the status that a header can't hold.
        Some(status) => drop(status.add_header(&mut trailers)),
        None => drop(trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"))),
    }
    Frame::trailers(trailers)
}

/// Asks proxies not to buffer a response whose length is unknown when it begins.
pub(super) fn unbuffered(mut response: Response<Body>) -> Response<Body> {
    let is_streamed = response.body().size_hint().exact().is_none() && !response.headers().contains_key(CONTENT_LENGTH);
    if is_streamed {
        response.headers_mut().insert(BUFFERING, HeaderValue::from_static("no"));
    }
    response
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt, stream};
    use http_body_util::{BodyExt, StreamBody};

    use super::*;

    #[tokio::test]
    async fn the_last_piece_of_a_frame_leaves_before_the_next_frame_is_asked_for() {
        let large = Bytes::from(vec![7; 2 * PIECE_BYTES + 1]);
        let frames = stream::iter([Ok::<_, Status>(Frame::data(large))]);
        let frames = frames.chain(stream::poll_fn(|_| panic!("asked too early")));
        let mut reply = Answer::Response(Response::new(Body::new(StreamBody::new(frames)))).reply(None).into_body();
        for length in [PIECE_BYTES, PIECE_BYTES, 1] {
            assert_eq!(reply.frame().await.unwrap().unwrap().into_data().unwrap().len(), length);
        }
    }
}
