//! Reads one HTTP/2 request's body, and sends its answer.

use std::{
    future::{Future, poll_fn},
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::SystemTime,
};

use bytes::{BufMut, Bytes};
use futures::{future::BoxFuture, stream};
use h2::{Reason, RecvStream, SendStream, server::SendResponse};
use http::{
    Extensions, HeaderMap, HeaderName, HeaderValue, Response,
    header::{CONTENT_LENGTH, CONTENT_TYPE, DATE},
};
use http_body::{Body as HttpBody, Frame};
use http_body_util::StreamBody;
use tonic::{Status, body::Body};

/// The size of a message's prefix: a byte for compression, and the length.
pub(super) const FRAME_HEAD_BYTES: usize = 5;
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

/// The encoded response message of a unary call.
pub struct Message {
    /// The message with its length prefix, as sent on the wire.
    framed: Bytes,
    /// The extensions that the service passes to the transport.
    pub extensions: Extensions,
}

impl Message {
    pub(super) fn of<A: prost::Message>(response: tonic::Response<A>) -> Outcome {
        let (_, message, extensions) = response.into_parts();
        let length = message.encoded_len();
        let mut framed = Vec::with_capacity(FRAME_HEAD_BYTES + length);
        framed.put_u8(0);
        framed.put_u32(u32::try_from(length).map_err(|_| Status::internal("the answer is too long"))?);
        message.encode(&mut framed).map_err(|error| Status::internal(error.to_string()))?;
        Ok(Self { framed: framed.into(), extensions })
    }

    /// The trailers of a successful call.
    fn trailers() -> HeaderMap {
        let mut trailers = HeaderMap::with_capacity(1);
        trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
        trailers
    }
}

impl From<Message> for Response<Body> {
    fn from(Message { framed, extensions }: Message) -> Self {
        let frames = [Frame::data(framed), Frame::trailers(Message::trailers())];
        let frames = stream::iter(frames.map(Ok::<_, Status>));
        let mut response = Self::new(Body::new(StreamBody::new(frames)));
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        *response.extensions_mut() = extensions;
        response
    }
}

/// The body of a request.
pub struct RequestBody(RecvStream);

impl RequestBody {
    pub(super) fn new(stream: RecvStream) -> Self {
        Self(stream)
    }

    /// Polls for the body's next bytes. Returns `None` at the end of the body, or if the client has
    /// cancelled the stream.
    fn poll_data(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, h2::Error>>> {
        Poll::Ready(match ready!(self.0.poll_data(context)) {
            Some(Ok(data)) => {
                // Reopen the flow-control window. This fails only if the stream is gone.
                let _ = self.0.flow_control().release_capacity(data.len());
                Some(Ok(data))
            }
            Some(Err(error)) if matches!(error.reason(), Some(Reason::NO_ERROR | Reason::CANCEL)) => None,
            end => end,
        })
    }

    /// Returns the body's next bytes. Unlike [`HttpBody::poll_frame`], it ignores trailers.
    pub(super) async fn data(&mut self) -> Option<Result<Bytes, h2::Error>> {
        poll_fn(|context| self.poll_data(context)).await
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        if let Some(data) = ready!(self.poll_data(context)) {
            return Poll::Ready(Some(data.map(Frame::data)));
        }
        let trailers = ready!(self.0.poll_trailers(context));
        // A cancelled stream has no trailers.
        Poll::Ready(trailers.ok().flatten().map(|trailers| Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }
}

/// Waits for the answer, and sends it. Drops the handler if the client cancels the request.
pub async fn exchange(mut respond: SendResponse<Bytes>, answer: impl Future<Output = Answer>) {
    let answer = unless(answer, |context| respond.poll_reset(context).map(drop)).await;
    let sent = match answer {
        Some(Answer::Unary(Ok(message))) => send_message(respond, message),
        Some(Answer::Unary(Err(status))) => respond.send_response(status.into_http(), true).map(drop),
        Some(Answer::Begun(outcome)) => send_begun(respond, outcome).await,
        Some(Answer::Response(response)) => send_response(respond, response).await,
        None => Ok(()),
    };
    if let Err(error) = sent {
        tracing::debug!(%error, "an answer wasn't sent");
    }
}

/// Awaits `outcome`. Returns `None` once `other` is ready, so a cancelled call never starts.
async fn unless<T>(outcome: impl Future<Output = T>, mut other: impl FnMut(&mut Context<'_>) -> Poll<()>) -> Option<T> {
    let mut outcome = pin!(outcome);
    poll_fn(|context| match other(context) {
        Poll::Ready(()) => Poll::Ready(None),
        Poll::Pending => outcome.as_mut().poll(context).map(Some),
    })
    .await
}

/// The headers of every gRPC response that has a body.
fn head() -> Response<()> {
    let mut head = Response::new(());
    head.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    head
}

/// Sends the headers, the message and the status in one write.
fn send_message(mut respond: SendResponse<Bytes>, message: Message) -> Result<(), h2::Error> {
    let mut stream = respond.send_response(head(), false)?;
    stream.send_data(message.framed, false)?;
    stream.send_trailers(Message::trailers())
}

async fn send_begun(mut respond: SendResponse<Bytes>, outcome: BoxFuture<'static, Outcome>) -> Result<(), h2::Error> {
    let mut stream = respond.send_response(head(), false)?;
    let outcome = unless(outcome, |context| stream.poll_reset(context).map(drop)).await;
    match outcome {
        Some(Ok(message)) => {
            stream.send_data(message.framed, false)?;
            stream.send_trailers(Message::trailers())
        }
        Some(Err(status)) => {
            let mut trailers = HeaderMap::new();
            // Ignore the error. At worst, the trailers omit those parts of the status that can't be
            // encoded in a header.
            let _ = status.add_header(&mut trailers);
            stream.send_trailers(trailers)
        }
        None => Ok(()),
    }
}

async fn send_response(mut respond: SendResponse<Bytes>, response: Response<Body>) -> Result<(), h2::Error> {
    let (mut head, body) = unbuffered(response).into_parts();
    head.extensions.clear();
    let is_whole = body.is_end_stream();
    let stream = respond.send_response(Response::from_parts(head, ()), is_whole)?;
    if is_whole { Ok(()) } else { send_body(stream, body).await }
}

/// Sends a body. It polls for the next piece only when the client's window has space.
async fn send_body(mut stream: SendStream<Bytes>, mut body: Body) -> Result<(), h2::Error> {
    loop {
        let next = poll_fn(|context| Pin::new(&mut body).poll_frame(context));
        let Some(next) = unless(next, |context| stream.poll_reset(context).map(drop)).await else { return Ok(()) };
        let frame = match next {
            Some(Ok(frame)) => frame,
            Some(Err(status)) => {
                tracing::debug!(%status, "a response body failed midway");
                stream.send_reset(Reason::INTERNAL_ERROR);
                return Ok(());
            }
            None => return stream.send_data(Bytes::new(), true),
        };
        match frame.into_data() {
            Ok(data) => {
                // Reserve only one byte of the flow-control window, because other streams can't use
                // reserved capacity.
                stream.reserve_capacity(usize::from(!data.is_empty()));
                while !data.is_empty() && stream.capacity() == 0 {
                    match poll_fn(|context| stream.poll_capacity(context)).await {
                        Some(granted) => granted?,
                        None => return Ok(()),
                    };
                }
                let is_last = body.is_end_stream();
                stream.send_data(data, is_last)?;
                if is_last {
                    return Ok(());
                }
            }
            Err(frame) => {
                stream.reserve_capacity(0);
                return stream.send_trailers(frame.into_trailers().unwrap_or_default());
            }
        }
    }
}

/// Adds the `Date` header that HTTP requires.
pub fn dated(mut response: Response<Body>) -> Response<Body> {
    if let Ok(now) = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now())) {
        response.headers_mut().entry(DATE).or_insert(now);
    }
    response
}

/// Asks proxies not to buffer a response whose length is unknown when it begins.
pub fn unbuffered<B: HttpBody>(mut response: Response<B>) -> Response<B> {
    let is_streamed = response.body().size_hint().exact().is_none() && !response.headers().contains_key(CONTENT_LENGTH);
    if is_streamed {
        response.headers_mut().insert(BUFFERING, HeaderValue::from_static("no"));
    }
    response
}
