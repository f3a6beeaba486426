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
use ringfence_proto::peer::{self as pb, append_response::Result as Outcome};
use tokio::time::Sleep;
use tonic::{Request, Status, transport::Channel};

use super::{convert, link, traffic::InFlight};
use crate::{codec, runtime::Runtime, storage::log_store::NEXT_ENTRY_PURGED, types::LogId};

/// The transport that carries the replication stream to a member.
pub enum Transport {
    /// A dedicated connection that uses the `ringfence_link` protocol.
    Link(Box<dyn ringfence_link::Wire>),
    Grpc(pb::peer_client::PeerClient<Channel>),
}

impl Transport {
    async fn carry<S>(self, messages: S) -> Result<BoxStream<'static, Result<pb::AppendResponse, Status>>, Status>
    where
        S: Stream<Item = pb::AppendRequest> + Send + Unpin + 'static,
    {
        match self {
            Self::Link(wire) => Ok(link::log::carry(wire, messages).boxed()),
            Self::Grpc(mut client) => Ok(client.stream_append(Request::new(messages)).await?.into_inner().boxed()),
        }
    }
}

/// Opens the stream and sends the requests. The returned stream of answers ends after the first
/// error. It omits the answers to notices, of which openraft knows nothing.
pub async fn open<S>(
    transport: Transport,
    requests: S,
    reply_timeout: Duration,
    in_flight: Arc<InFlight>,
) -> Result<impl Stream<Item = Result<pb::AppendResponse, Status>> + Send + use<S>, Status>
where
    S: Stream<Item = pb::AppendRequest> + Send + Unpin + 'static,
{
    // The transport may keep the requests' stream after it has failed.
    let sent = Arc::downgrade(&in_flight);
    let purged = Arc::new(AtomicBool::new(false));
    let messages = until_purged(requests, purged.clone()).fuse().take_while(move |message| {
        let recorded = sent.upgrade().inspect(|sent| record(sent, message));
        std::future::ready(recorded.is_some())
    });
    #[cfg(madsim)]
    let messages = in_order("stream", in_flight.to, messages);
    let opened = Runtime::timeout(reply_timeout, transport.carry(messages)).await;
    let answers = opened.map_err(|_| Status::deadline_exceeded("opening the replication stream timed out"))??;
    let deadline_timer = deadline_timer(reply_timeout);
    let answers = Answers { answers, in_flight, acknowledged: None, purged, reply_timeout, deadline_timer };
    Ok(futures::stream::unfold(Some(answers), |answers| async move {
        let mut answers = answers?;
        let answer = answers.next().await?;
        let rest = answer.is_ok().then_some(answers);
        Some((answer, rest))
    }))
}

fn record(in_flight: &InFlight, message: &pb::AppendRequest) {
    if message.is_notice {
        in_flight.add_notice(message.encoded_len(), message.previous.as_ref().map(codec::log_id_from));
    } else {
        in_flight.add(message.encoded_len());
    }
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
    /// The newest entry that the member has acknowledged on this stream.
    acknowledged: Option<LogId>,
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
                    Some(Ok(answer)) => match self.settle(answer) {
                        None => continue,
                        answer => answer,
                    },
                    // End the stream with an error. If the stream ended normally, openraft would
                    // resume at the same purged entry.
                    None if self.purged.load(Ordering::Acquire) => Some(Err(Status::unavailable(
                        "entries that the member needs are purged: it gets a snapshot",
                    ))),
                    None => None,
                    Some(Err(status)) => {
                        // This refusal follows all of the member's acknowledgements. After any
                        // other error, some may be lost.
                        if convert::is_disk_full(&status) {
                            self.in_flight.withdraw_after(self.acknowledged);
                        }
                        Some(Err(status))
                    }
                },
                () = &mut self.deadline_timer => {
                    if self.in_flight.is_overdue(self.reply_timeout) {
                        #[cfg(madsim)]
                        ringfence_probes::hit(ringfence_probes::marks::STREAM_ABANDONED);
                        return Some(Err(Status::deadline_exceeded("a response on the replication stream timed out")));
                    }
                    self.deadline_timer = deadline_timer(self.reply_timeout);
                }
            }
        }
    }

    /// Records an answer. Returns `None` if it accepts a notice.
    fn settle(&mut self, answer: pb::AppendResponse) -> Option<Result<pb::AppendResponse, Status>> {
        let is_notice = self.in_flight.settle();
        let Some(Outcome::Partial(accepted)) = &answer.result else {
            return Some(if is_notice { Err(Status::aborted("the member refuses a notice")) } else { Ok(answer) });
        };
        self.acknowledged = self.acknowledged.max(accepted.last.as_ref().map(codec::log_id_from));
        (!is_notice).then_some(Ok(answer))
    }
}

/// Returns the timer that triggers the next check for overdue responses. The timer fires after half
/// the timeout, so that a request that is sent in the meantime is also checked soon enough.
fn deadline_timer(reply_timeout: Duration) -> Pin<Box<Sleep>> {
    Box::pin(tokio::time::sleep(reply_timeout / 2))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        network::{convert, traffic::Traffic},
        tests::fixtures::log_id,
    };

    /// Sends entries 7 and 8, each with a notice. The stream fails after the member's first answer.
    async fn announced_after(failure: Status) -> Option<LogId> {
        let traffic = Traffic::default();
        let in_flight = traffic.begin(2);
        for index in [7, 8] {
            in_flight.add(100);
            in_flight.add_notice(10, Some(log_id(3, index)));
        }
        let accepted = convert::stream_response_to(&Ok(Some(log_id(3, 7))));
        let answers = futures::stream::iter([Ok(accepted), Ok(accepted), Err(failure)]).boxed();
        let (reply_timeout, purged) = (Duration::from_secs(3600), Arc::default());
        let deadline_timer = deadline_timer(reply_timeout);
        let mut answers = Answers { answers, in_flight, acknowledged: None, purged, reply_timeout, deadline_timer };
        assert!(matches!(answers.next().await, Some(Ok(_))));
        assert_eq!(answers.in_flight.bytes(), 120);
        assert!(matches!(answers.next().await, Some(Err(_))), "the answer to the notice is omitted");
        drop(answers);
        traffic.begin(2);
        traffic.announced()
    }

    #[tokio::test]
    async fn only_a_full_disk_withdraws_the_notice_of_an_unacknowledged_entry() {
        for refusal in [convert::disk_full(), convert::mark_disk_full(Status::resource_exhausted("in new words"))] {
            assert_eq!(announced_after(refusal).await, Some(log_id(3, 7)));
        }
        assert_eq!(announced_after(Status::unavailable("the connection broke")).await, Some(log_id(3, 8)));
    }
}
