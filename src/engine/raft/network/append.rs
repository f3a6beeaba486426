//! The leader's side of the replication stream. Requests are pipelined, and the oldest unanswered
//! one has a deadline, which grows with its size and starts anew with each answer.
//!
//! This module enforces the deadlines itself, because a stream has no timeout: writes to a dead
//! connection stall instead of failing.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
    time::Duration,
};

use futures::{Stream, StreamExt, stream::BoxStream};
use openraft_rt::AsyncRuntime;
use prost::Message as _;
use ringfence_proto::peer as pb;
use tokio::time::Sleep;
use tonic::{Request, Status, transport::Channel};

use super::{
    sockets,
    traffic::{InFlight, Traffic},
};
use crate::{runtime::Runtime, storage::log_store::NEXT_ENTRY_PURGED};

/// The transport that carries the replication stream to a member.
pub enum Transport {
    /// A dedicated connection that uses the `ringfence_link` protocol.
    Link(sockets::LogLink),
    Grpc(pb::peer_client::PeerClient<Channel>),
}

impl Transport {
    async fn carry<S>(self, messages: S) -> Result<BoxStream<'static, Result<pb::AppendResponse, Status>>, Status>
    where
        S: Stream<Item = pb::AppendRequest> + Send + Unpin + 'static,
    {
        match self {
            Self::Link(wire) => Ok(sockets::carry(wire, messages).boxed()),
            Self::Grpc(mut client) => Ok(client.stream_append(Request::new(messages)).await?.into_inner().boxed()),
        }
    }
}

/// Opens the stream and sends the requests. The returned stream of answers ends after the first
/// error.
pub async fn open<S>(
    transport: Transport,
    to: u64,
    requests: S,
    reply_timeout: Duration,
    traffic: &Traffic,
) -> Result<impl Stream<Item = Result<pb::AppendResponse, Status>> + Send + use<S>, Status>
where
    S: Stream<Item = pb::AppendRequest> + Send + Unpin + 'static,
{
    let in_flight = traffic.begin(to);
    // The transport may keep the requests' stream after it has failed.
    let sent = Arc::downgrade(&in_flight);
    let purged = Arc::new(AtomicBool::new(false));
    let requests = until_purged(requests, purged.clone());
    let messages = requests.fuse().inspect(move |message| {
        if let Some(sent) = sent.upgrade() {
            sent.add(message.encoded_len());
        }
    });
    #[cfg(madsim)]
    let messages = in_order("stream", to, messages);
    let opened = Runtime::timeout(reply_timeout, transport.carry(messages)).await;
    let answers = opened.map_err(|_| Status::deadline_exceeded("opening the replication stream timed out"))??;
    let answers = Answers { answers, in_flight, purged, reply_timeout, deadline_timer: deadline_timer(reply_timeout) };
    Ok(futures::stream::unfold(Some(answers), |answers| async move {
        let mut answers = answers?;
        let answer = answers.next().await?;
        let rest = answer.is_ok().then_some(answers);
        Some((answer, rest))
    }))
}

/// Forwards requests, and ends the stream when the next request would need purged entries; see
/// [`NEXT_ENTRY_PURGED`].
fn until_purged<S: Stream + Unpin>(mut requests: S, purged: Arc<AtomicBool>) -> impl Stream<Item = S::Item> + Unpin {
    futures::stream::poll_fn(move |context| {
        let next = NEXT_ENTRY_PURGED.sync_scope(purged.clone(), || requests.poll_next_unpin(context));
        if purged.load(Ordering::Acquire) { Poll::Ready(None) } else { next }
    })
}

/// In simulation, may delay messages or end the stream early, but never reorders messages.
#[cfg(madsim)]
pub fn in_order<T: prost::Message + 'static>(
    kind: &'static str,
    to: u64,
    messages: impl Stream<Item = T> + Send + 'static,
) -> impl Stream<Item = T> + Send + Unpin + 'static {
    /// The messages that travel at once, like TCP's window.
    const WINDOW: usize = 64;
    let passed = messages.map(move |message| async move {
        ringfence_probes::messages::pass_in_order(kind, to, message.encoded_len()).await.then_some(message)
    });
    Box::pin(passed.buffered(WINDOW).scan((), |(), message| std::future::ready(message)))
}

struct Answers {
    answers: BoxStream<'static, Result<pb::AppendResponse, Status>>,
    in_flight: Arc<InFlight>,
    /// Set if the request stream ended because it needed purged entries.
    purged: Arc<AtomicBool>,
    reply_timeout: Duration,
    deadline_timer: Pin<Box<Sleep>>,
}

impl Answers {
    async fn next(&mut self) -> Option<Result<pb::AppendResponse, Status>> {
        loop {
            tokio::select! {
                biased;
                answer = self.answers.next() => return match answer {
                    Some(Ok(answer)) => {
                        self.in_flight.settle();
                        Some(Ok(answer))
                    }
                    // End the stream with an error. If the stream ended normally, openraft would
                    // resume at the same purged entry.
                    None if self.purged.load(Ordering::Acquire) => Some(Err(Status::unavailable(
                        "entries that the member needs are purged: it gets a snapshot",
                    ))),
                    None => None,
                    Some(Err(status)) => Some(Err(status)),
                },
                () = &mut self.deadline_timer => {
                    if self.in_flight.is_overdue(self.reply_timeout) {
                        return Some(Err(Status::deadline_exceeded("a response on the replication stream timed out")));
                    }
                    self.deadline_timer = deadline_timer(self.reply_timeout);
                }
            }
        }
    }
}

/// Returns the timer that triggers the next check for overdue responses. The timer fires after half
/// the timeout, so that a request that is sent in the meantime is also checked soon enough.
fn deadline_timer(reply_timeout: Duration) -> Pin<Box<Sleep>> {
    Box::pin(tokio::time::sleep(reply_timeout / 2))
}
