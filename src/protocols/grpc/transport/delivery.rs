//! Sends large responses and watch streams in pieces, so that the connection buffers no more than
//! the client is ready to receive. Aborts a response that isn't read, so that stalled clients can't
//! use up the memory budgets for [reads](ringfence_service::reader::LongReads) and for
//! [watches](Outbox).

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http::Response;
use http_body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use ringfence_listen::{Line, http::Answer, limits::PIECE_BYTES, messages::Messages};
use ringfence_service::{reader::AnswerPermit, watch::Outbox};
use tokio::{task::JoinSet, time::sleep};
use tonic::{Status, body::Body};

use super::chunks::Chunks;

/// How long a client may read nothing of a large answer, even if no other answer needs its memory.
/// An unfinished list keeps an old state alive.
const PATIENCE: Duration = Duration::from_secs(300);

/// Arranges for a response to be sent in pieces if it counts against a memory budget. Returns
/// other responses unchanged.
pub fn deliver(answer: Answer) -> Answer {
    let response = match answer {
        Answer::Unary(Ok(message)) if message.extensions.get::<AnswerPermit>().is_some() => message.into(),
        Answer::Response(response) => response,
        small => return small,
    };
    Answer::Response(deliver_response(response, None))
}

/// Like [`deliver`], for a response of any protocol. `http1` is the connection, if it is HTTP/1.1.
pub fn deliver_response(response: Response<Body>, http1: Option<Line>) -> Response<Body> {
    let (mut head, body) = response.into_parts();
    let body = Messages::take(&mut head.extensions).map_or(body, Messages::into_body);
    let body = match (head.extensions.remove::<AnswerPermit>(), head.extensions.remove::<Outbox>()) {
        (Some(held), _) => Body::new(Delivery::of_answer(body, held)),
        (None, Some(outbox)) => match http1 {
            Some(line) => Body::new(Chunks::new(body, outbox, line)),
            None => Body::new(Delivery::of_watches(body, outbox)),
        },
        (None, None) => body,
    };
    Response::from_parts(head, body)
}

/// The part of a response that hasn't been sent yet.
struct Outgoing {
    /// The remaining body, which is sent after `rest`. `None` once the response is aborted.
    body: Option<Body>,
    rest: Bytes,
    /// The number of pieces that the connection has taken.
    taken: u64,
    held: Option<AnswerPermit>,
}

impl Outgoing {
    fn shared(body: Body, held: Option<AnswerPermit>) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self { body: Some(body), rest: Bytes::new(), taken: 0, held }))
    }

    /// Returns a function that aborts the response. It doesn't keep the response alive, since the
    /// response owns the share that stores it.
    fn aborter(outgoing: &Arc<Mutex<Self>>) -> impl FnOnce() + use<> {
        let stalled = Arc::downgrade(outgoing);
        move || {
            if let Some(outgoing) = stalled.upgrade() {
                outgoing.lock().abort();
            }
        }
    }

    /// Frees the response's memory at once. The connection fails the response when it next asks for
    /// a piece.
    fn abort(&mut self) {
        *self = Self { body: None, rest: Bytes::new(), taken: self.taken, held: None };
    }

    /// Returns the number of pieces sent so far. If that number still equals `seen`, the client has
    /// stalled, so this aborts the response and returns `None`.
    fn check_progress(&mut self, seen: u64) -> Option<u64> {
        if self.taken > seen {
            return Some(self.taken);
        }
        self.abort();
        None
    }

    /// A piece is a copy, because a slice in the connection's queue would keep all of `rest`.
    fn piece(&mut self) -> Bytes {
        let piece = Bytes::copy_from_slice(&self.rest[..self.rest.len().min(PIECE_BYTES)]);
        self.rest = self.rest.slice(piece.len()..);
        piece
    }
}

/// The body of a large answer, or of a watch stream.
struct Delivery {
    outgoing: Arc<Mutex<Outgoing>>,
    outbox: Option<Outbox>,
    /// For an answer: the task that checks whether the client is still reading. Dropping the
    /// `JoinSet` aborts the task.
    _watcher: Option<JoinSet<()>>,
}

impl Delivery {
    fn of_answer(body: Body, held: AnswerPermit) -> Self {
        let outgoing = Outgoing::shared(body, Some(held.clone()));
        held.on_stall(Outgoing::aborter(&outgoing));
        let watched = outgoing.clone();
        let mut watcher = JoinSet::new();
        watcher.spawn(async move {
            let mut seen = 0;
            loop {
                sleep(PATIENCE).await;
                match watched.lock().check_progress(seen) {
                    Some(now) => seen = now,
                    None => return,
                }
            }
        });
        Self { outgoing, outbox: None, _watcher: Some(watcher) }
    }

    fn of_watches(body: Body, outbox: Outbox) -> Self {
        let outgoing = Outgoing::shared(body, None);
        outbox.on_stall(Outgoing::aborter(&outgoing));
        Self { outgoing, outbox: Some(outbox), _watcher: None }
    }
}

impl HttpBody for Delivery {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut outgoing = self.outgoing.lock();
        outgoing.taken += 1;
        outgoing.held.iter().for_each(AnswerPermit::moved);
        self.outbox.iter().for_each(Outbox::moved);
        while outgoing.rest.is_empty() {
            let Some(body) = &mut outgoing.body else {
                return Poll::Ready(Some(Err(Status::aborted("the response was read too slowly, so it was aborted"))));
            };
            match ready!(Pin::new(body).poll_frame(context)) {
                Some(Ok(frame)) if frame.data_ref().is_some_and(|data| data.len() > PIECE_BYTES) => {
                    outgoing.rest = frame.into_data().unwrap_or_default();
                }
                small_or_last => return Poll::Ready(small_or_last),
            }
        }
        Poll::Ready(Some(Ok(Frame::data(outgoing.piece()))))
    }

    fn size_hint(&self) -> SizeHint {
        let outgoing = self.outgoing.lock();
        let left = outgoing.body.as_ref().and_then(|body| body.size_hint().exact());
        left.map_or_else(SizeHint::new, |left| SizeHint::with_exact(left + outgoing.rest.len() as u64))
    }
}

#[cfg(test)]
mod tests {
    use ringfence_service::reader::LongReads;

    use super::*;

    const BYTES: usize = 12 * PIECE_BYTES + 1;

    /// A body that is sent whole, in one frame.
    struct Whole(Option<Bytes>);

    impl HttpBody for Whole {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Ready(self.0.take().map(|data| Ok(Frame::data(data))))
        }
    }

    fn delivery(held: AnswerPermit) -> Delivery {
        let whole = (0..BYTES).map(|byte| byte as u8).collect::<Vec<u8>>();
        Delivery::of_answer(Body::new(Whole(Some(whole.into()))), held)
    }

    async fn next(delivery: &mut Delivery) -> Option<Result<Bytes, Status>> {
        let frame = std::future::poll_fn(|context| Pin::new(&mut *delivery).poll_frame(context)).await?;
        Some(frame.map(|frame| frame.into_data().expect("data")))
    }

    #[tokio::test]
    async fn a_large_response_arrives_complete_and_in_pieces() {
        let held = LongReads::default().hold(BYTES).unwrap().unwrap();
        let mut delivery = delivery(held);
        let mut got = Vec::new();
        while let Some(piece) = next(&mut delivery).await {
            let piece = piece.unwrap();
            assert!(piece.len() <= PIECE_BYTES);
            got.extend_from_slice(&piece);
        }
        assert_eq!(got.len(), BYTES);
        assert!(got.iter().enumerate().all(|(at, byte)| *byte == at as u8));
    }

    #[tokio::test]
    async fn an_unread_answer_is_dropped_and_frees_its_budget() {
        let long = LongReads::default();
        let mut most = Vec::new();
        while let Ok(Some(held)) = long.hold(BYTES) {
            most.push(held);
        }
        let mut delivery = delivery(most.pop().unwrap());
        let seen = delivery.outgoing.lock().check_progress(0);
        assert_eq!(seen, None, "nothing was taken");
        assert!(next(&mut delivery).await.unwrap().is_err());
        let mut slow = self::delivery(long.hold(BYTES).unwrap().unwrap());
        assert!(next(&mut slow).await.unwrap().is_ok());
        let seen = slow.outgoing.lock().check_progress(0).unwrap();
        assert!(long.hold(BYTES).is_err());
        assert!(next(&mut slow).await.unwrap().is_ok());
        assert!(slow.outgoing.lock().check_progress(seen).is_some());
    }
}
