//! The leader's side of the replication stream. Requests are pipelined, and each outstanding
//! response has a deadline.
//!
//! This module enforces the deadlines itself, because a stream has no timeout: writes to a dead
//! connection stall instead of failing.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
    time::{Duration, Instant},
};

use futures::{Stream, StreamExt, stream::BoxStream};
use openraft::raft::AppendEntriesRequest;
use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;
use ringfence_proto::peer::{self as pb, append_response::Result as Outcome};
use tokio::{sync::oneshot, time::Sleep};
use tonic::{Request, Status, transport::Channel};

use super::{
    commit_notice::with_commit_notices,
    confirmations::{Confirmations, Stamp},
    convert,
};
use crate::{log_store::NEXT_ENTRY_PURGED, runtime::Runtime, types::TypeConfig};

/// The transport that carries the replication stream to a member.
pub enum Transport {
    /// A dedicated connection that uses the `ringfence_link` protocol.
    #[cfg(not(madsim))]
    Link(Box<dyn ringfence_link::Wire>),
    /// A gRPC call.
    Grpc(pb::peer_client::PeerClient<Channel>),
}

impl Transport {
    async fn carry<S>(self, messages: S) -> Result<BoxStream<'static, Result<pb::AppendResponse, Status>>, Status>
    where
        S: Stream<Item = pb::AppendRequest> + Send + Unpin + 'static,
    {
        match self {
            #[cfg(not(madsim))]
            Self::Link(wire) => Ok(super::link::log::carry(wire, messages).boxed()),
            Self::Grpc(mut client) => Ok(client.stream_append(Request::new(messages)).await?.into_inner().boxed()),
        }
    }
}

/// Opens the stream and sends the requests. The returned stream of answers ends after the first
/// error.
///
/// # Errors
/// If the member can't be reached in time.
pub async fn open<S>(
    transport: Transport,
    sender: pb::Sender,
    requests: S,
    reply_timeout: Duration,
    confirmations: Confirmations,
) -> Result<impl Stream<Item = Result<pb::AppendResponse, Status>> + Send, Status>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let in_flight = InFlight::default();
    let (sent, stamps) = (in_flight.clone(), confirmations.clone());
    let purged = Arc::new(AtomicBool::new(false));
    let requests = UntilPurged { requests, purged: purged.clone() };
    let messages = with_commit_notices(requests).map(move |request| {
        sent.add(stamps.stamp(&request.vote));
        convert::append_request_to(&request, Some(sender))
    });
    let (requests_guard, given_up) = oneshot::channel();
    let messages = until(given_up, messages);
    #[cfg(madsim)]
    let messages = in_order("stream", sender.to, messages);
    let opening = transport.carry(messages);
    let answers = match Runtime::timeout(reply_timeout, opening).await {
        Ok(opened) => opened?,
        Err(_) => return Err(Status::deadline_exceeded("opening the replication stream timed out")),
    };
    let answers = Answers {
        answers,
        in_flight,
        member: sender.to,
        confirmations,
        purged,
        reply_timeout,
        deadline_timer: deadline_timer(reply_timeout),
        _requests_guard: requests_guard,
    };
    Ok(futures::stream::unfold(Some(answers), |answers| async move {
        let mut answers = answers?;
        match answers.next().await? {
            Ok(answer) => Some((Ok(answer), Some(answers))),
            Err(status) => Some((Err(status), None)),
        }
    }))
}

/// Forwards requests, and ends the stream when the next request would need purged entries; see
/// [`NEXT_ENTRY_PURGED`].
struct UntilPurged<S> {
    requests: S,
    purged: Arc<AtomicBool>,
}

impl<S: Stream + Unpin> Stream for UntilPurged<S> {
    type Item = S::Item;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<S::Item>> {
        let purged = self.purged.clone();
        let next = NEXT_ENTRY_PURGED.sync_scope(purged, || self.requests.poll_next_unpin(context));
        if self.purged.load(Ordering::Acquire) { Poll::Ready(None) } else { next }
    }
}

/// Forwards `messages` until the sender of `given_up` is dropped. The returned stream then ends,
/// and `messages` is dropped immediately.
///
/// This is needed because a transport may keep a call's request stream alive after the caller has
/// stopped reading responses. While that stream waits for its next request, openraft holds a lock.
/// A new stream to the same member needs that lock, so the member would never get another entry
/// (openraft issue 1828).
pub fn until<T: Send + 'static>(
    given_up: oneshot::Receiver<()>,
    messages: impl Stream<Item = T> + Send + Unpin + 'static,
) -> impl Stream<Item = T> + Send + Unpin + 'static {
    let messages = futures::stream::unfold((given_up, messages), |(mut given_up, mut messages)| async move {
        tokio::select! {
            biased;
            _ = &mut given_up => None,
            message = messages.next() => Some((message?, (given_up, messages))),
        }
    });
    Box::pin(messages)
}

/// In simulation, may delay messages or end the stream early, but never reorders messages.
#[cfg(madsim)]
pub fn in_order<T: Send + 'static>(
    kind: &'static str,
    to: u64,
    messages: impl Stream<Item = T> + Send + 'static,
) -> impl Stream<Item = T> + Send + Unpin + 'static {
    let passed = futures::stream::unfold(Box::pin(messages), move |mut messages| async move {
        let message = messages.next().await?;
        ringfence_probes::messages::pass_in_order(kind, to).await.then_some((message, messages))
    });
    Box::pin(passed)
}

/// The send times and stamps of unanswered requests.
#[derive(Clone, Default)]
struct InFlight {
    since: Arc<Mutex<VecDeque<(Instant, Stamp)>>>,
}

impl InFlight {
    fn add(&self, stamp: Stamp) {
        self.since.lock().push_back((Instant::now(), stamp));
    }

    fn settle(&self) -> Option<Stamp> {
        self.since.lock().pop_front().map(|(_, stamp)| stamp)
    }

    fn oldest(&self) -> Option<Instant> {
        self.since.lock().front().map(|(since, _)| *since)
    }
}

struct Answers {
    answers: BoxStream<'static, Result<pb::AppendResponse, Status>>,
    in_flight: InFlight,
    member: u64,
    confirmations: Confirmations,
    /// Set if the request stream ended because it needed purged entries.
    purged: Arc<AtomicBool>,
    reply_timeout: Duration,
    deadline_timer: Pin<Box<Sleep>>,
    /// Dropping this sender ends the request stream. It is stored here so that it is dropped
    /// together with the response stream.
    _requests_guard: oneshot::Sender<()>,
}

impl Answers {
    async fn next(&mut self) -> Option<Result<pb::AppendResponse, Status>> {
        loop {
            tokio::select! {
                biased;
                answer = self.answers.next() => return match answer {
                    Some(Ok(answer)) => {
                        let is_accepted = matches!(answer.result, Some(Outcome::Partial(_) | Outcome::Conflict(_)));
                        if let Some(stamp) = self.in_flight.settle().filter(|_| is_accepted) {
                            self.confirmations.record(self.member, stamp);
                        }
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
                    let late = self.in_flight.oldest().is_some_and(|since| since.elapsed() >= self.reply_timeout);
                    if late {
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
