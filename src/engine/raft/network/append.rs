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
use prost::Message as _;
use ringfence_link::Wire;
use ringfence_proto::peer::{self as pb, append_response::Result as Outcome};
use tokio::time::Sleep;
use tonic::Status;

use super::{convert, link, traffic::InFlight};
use crate::{codec, storage::log_store::NEXT_ENTRY_PURGED, types::LogId};

/// Sends the requests on a link. The returned stream of answers ends after the first
/// error. It omits the answers to notices, of which openraft knows nothing.
pub fn carry<S>(
    wire: Box<dyn Wire>,
    requests: S,
    reply_timeout: Duration,
    in_flight: Arc<InFlight>,
) -> impl Stream<Item = Result<pb::AppendResponse, Status>> + Send + use<S>
where
    S: Stream<Item = pb::AppendRequest> + Send + Unpin + 'static,
{
    let sent = in_flight.clone();
    let purged = Arc::new(AtomicBool::new(false));
    let messages = until_purged(requests, purged.clone()).fuse().inspect(move |message| record(&sent, message));
    #[cfg(madsim)]
    let messages = in_order("stream", in_flight.to, messages);
    let answers = link::log::carry(wire, messages).boxed();
    let deadline_timer = deadline_timer(reply_timeout);
    let answers = Answers { answers, in_flight, acknowledged: None, purged, reply_timeout, deadline_timer };
    futures::stream::unfold(Some(answers), |answers| async move {
        let mut answers = answers?;
        let answer = answers.next().await?;
        let rest = answer.is_ok().then_some(answers);
        Some((answer, rest))
    })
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
