//! Sends large responses in pieces, so that the connection buffers no more than the client is ready
//! to receive. Aborts a response that isn't read for a while, so that stalled clients can't use up
//! the [memory budget](ringfence_service::reader::LongReads).

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame};
use parking_lot::Mutex;
use ringfence_listen::http::Answer;
use ringfence_service::reader::AnswerPermit;
use tokio::{task::JoinSet, time::sleep};
use tonic::{Status, body::Body};

/// The size of the pieces in which a response is passed to the connection.
const PIECE_BYTES: usize = 64 << 10;
/// How long a client may read nothing of a large response before the response is aborted.
const PATIENCE: Duration = Duration::from_secs(30);

/// Arranges for a response to be sent in pieces if it counts against the memory budget. Returns
/// other responses unchanged.
pub fn deliver(answer: Answer) -> Answer {
    let mut response = match answer {
        Answer::Unary(Ok(message)) if message.extensions.get::<AnswerPermit>().is_some() => message.into(),
        Answer::Response(response) => response,
        small => return small,
    };
    Answer::Response(match response.extensions_mut().remove::<AnswerPermit>() {
        Some(held) => response.map(|body| Body::new(Delivery::new(body, held))),
        None => response,
    })
}

/// The part of a response that hasn't been sent yet.
struct Outgoing {
    /// The remaining body, which is sent after `rest`.
    body: Body,
    rest: Bytes,
    /// The number of pieces that the connection has taken.
    taken: u64,
    held: Option<AnswerPermit>,
}

impl Outgoing {
    /// Returns the number of pieces sent so far. If that number still equals `seen`, the client has
    /// stalled, so this drops the response and returns `None`.
    fn check_progress(&mut self, seen: u64) -> Option<u64> {
        if self.taken > seen {
            return Some(self.taken);
        }
        self.body = Body::empty();
        self.rest = Bytes::new();
        self.held = None;
        None
    }
}

/// The body of a large answer.
struct Delivery {
    outgoing: Arc<Mutex<Outgoing>>,
    /// The task that checks whether the client is still reading. Dropping the `JoinSet` aborts the
    /// task.
    _watcher: JoinSet<()>,
}

impl Delivery {
    fn new(body: Body, held: AnswerPermit) -> Self {
        let outgoing = Arc::new(Mutex::new(Outgoing { body, rest: Bytes::new(), taken: 0, held: Some(held) }));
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
        Self { outgoing, _watcher: watcher }
    }
}

impl HttpBody for Delivery {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut outgoing = self.outgoing.lock();
        if outgoing.held.is_none() {
            return Poll::Ready(Some(Err(Status::aborted("the response was read too slowly, so it was aborted"))));
        }
        outgoing.taken += 1;
        loop {
            if !outgoing.rest.is_empty() {
                let piece = outgoing.rest.len().min(PIECE_BYTES);
                return Poll::Ready(Some(Ok(Frame::data(outgoing.rest.split_to(piece)))));
            }
            match ready!(Pin::new(&mut outgoing.body).poll_frame(context)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => outgoing.rest = data,
                    Err(frame) => return Poll::Ready(Some(Ok(frame))),
                },
                end => return Poll::Ready(end),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ringfence_service::reader::LongReads;

    use super::*;

    const BYTES: usize = 3 * PIECE_BYTES + 1;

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
        Delivery::new(Body::new(Whole(Some(whole.into()))), held)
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
