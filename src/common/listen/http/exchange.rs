//! One request on a connection with HTTP/2, and how its answer leaves.

use std::{
    future::{Future, poll_fn},
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::SystemTime,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use h2::{Reason, RecvStream, SendStream, server::SendResponse};
use http::{
    HeaderMap, HeaderValue, Response,
    header::{CONTENT_TYPE, DATE},
};
use http_body::{Body as HttpBody, Frame};
use tonic::body::Body;

use super::{
    unary::{Message, Outcome},
    unbuffered,
};

/// What the answer to a request is.
pub enum Answer {
    /// Of a unary call.
    Unary(Outcome),
    /// Of a unary call whose response must begin before its outcome is known.
    Begun(BoxFuture<'static, Outcome>),
    /// Of anything else.
    Response(Response<Body>),
}

/// What a client sends with a request.
pub struct RequestBody(RecvStream);

impl RequestBody {
    pub(super) fn new(stream: RecvStream) -> Self {
        Self(stream)
    }

    /// The next bytes; `None` at the end, and when the client wants nothing more of it.
    fn poll_data(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, h2::Error>>> {
        Poll::Ready(match ready!(self.0.poll_data(context)) {
            Some(Ok(data)) => {
                // The client may send as much again. It fails when the stream is gone.
                let _ = self.0.flow_control().release_capacity(data.len());
                Some(Ok(data))
            }
            Some(Err(error)) if matches!(error.reason(), Some(Reason::NO_ERROR | Reason::CANCEL)) => None,
            end => end,
        })
    }

    /// As [`HttpBody::poll_frame`], without what follows the data.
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
        // Of a stream that was given up there are none.
        Poll::Ready(trailers.ok().flatten().map(|trailers| Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }
}

/// Sends the answer when there is one. The handler is dropped when the client cancels the request.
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

/// What comes of it; `None` if the other is ready before.
async fn unless<T>(outcome: impl Future<Output = T>, mut other: impl FnMut(&mut Context<'_>) -> Poll<()>) -> Option<T> {
    let mut outcome = pin!(outcome);
    poll_fn(|context| match outcome.as_mut().poll(context) {
        Poll::Ready(outcome) => Poll::Ready(Some(outcome)),
        Poll::Pending => other(context).map(|()| None),
    })
    .await
}

/// The head of every response of gRPC that has more than a head.
fn head() -> Response<()> {
    let mut head = Response::new(());
    head.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    head
}

/// Its head, the message and the status leave in one write.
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
            // What can't stand in headers is left out.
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

/// Asks for the next piece when the client has room for one.
async fn send_body(mut stream: SendStream<Bytes>, mut body: Body) -> Result<(), h2::Error> {
    loop {
        let next = poll_fn(|context| Pin::new(&mut body).poll_frame(context));
        let Some(next) = unless(next, |context| stream.poll_reset(context).map(drop)).await else { return Ok(()) };
        let frame = match next {
            Some(Ok(frame)) => frame,
            Some(Err(status)) => {
                tracing::debug!(%status, "an answer breaks off");
                stream.send_reset(Reason::INTERNAL_ERROR);
                return Ok(());
            }
            None => return stream.send_data(Bytes::new(), true),
        };
        match frame.into_data() {
            Ok(data) => {
                // One byte, since what is reserved is kept from the other streams.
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

/// The same response with the time, which HTTP asks for.
pub fn dated(mut response: Response<Body>) -> Response<Body> {
    if let Ok(now) = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now())) {
        response.headers_mut().entry(DATE).or_insert(now);
    }
    response
}
