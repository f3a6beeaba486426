//! Delays commit notices, so that they can be piggybacked on the next entries. A commit notice is
//! an append request that carries only a new commit index.
//!
//! When a client writes in a loop, its next entry arrives before the follower needs the notice.
//! Sending the notice immediately would cost each member as many wake-ups as the entry did, and
//! would compete with sending the response to the client. When writes are rare, notices aren't
//! delayed: a delay would save nothing, and would hold up the follower's watchers and lock waiters.
//!
//! Skipping a notice is safe, because openraft doesn't count responses. It only checks the index
//! that a response acknowledges. Linearizable reads on a follower aren't delayed, because the
//! heartbeat that confirms the leader also carries the commit index. A notice isn't delayed if a
//! follower's client probably waits for it: see [`last_awaited`].

use std::time::Duration;

use futures::{Stream, StreamExt, stream::Fuse};
use openraft::{EntryPayload, raft::AppendEntriesRequest};
use ringfence_core::{Command, Request};
use ringfence_replica::MANY;
use tokio::time::Instant;

use crate::types::TypeConfig;

/// How long a notice waits for further entries.
const DELAY: Duration = Duration::from_millis(1);
/// The delay that is used after an entry with many requests, because that many callers take longer
/// to send their next writes. With the longer delay, followers apply the entry while the next
/// entries are being written to disk, instead of competing with the callers for CPU.
const DELAY_AFTER_LARGE_BATCH: Duration = Duration::from_millis(5);
/// Entries that arrive this long after the delay has ended still count as having arrived within the
/// delay. Timers fire up to a millisecond late.
const LATE: Duration = Duration::from_millis(1);

/// Delays a request that carries only the commit index (a notice), so that the next entries can
/// carry that index instead. If no entries arrived during the previous notice's delay, the next
/// notice is sent immediately.
pub fn with_commit_notices<S>(
    requests: S,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    // Don't delay the first request: it may be a probe for the member's match index.
    let sent_alone_at = Some(Instant::now());
    let notices =
        CommitNotices { requests: requests.fuse(), notice_delay: DELAY, timer: None, sent_alone_at, awaited: None };
    Box::pin(futures::stream::unfold(notices, |mut notices| async move { Some((notices.next().await?, notices)) }))
}

struct CommitNotices<S> {
    requests: Fuse<S>,
    /// The current delay for notices, which depends on the number of requests in the latest
    /// entries.
    notice_delay: Duration,
    timer: Option<std::pin::Pin<Box<tokio::time::Sleep>>>,
    /// The time at which the last notice was sent without entries, because none arrived during its
    /// delay.
    sent_alone_at: Option<Instant>,
    /// The index of the last entry whose notice isn't delayed.
    awaited: Option<u64>,
}

impl<S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> CommitNotices<S> {
    async fn next(&mut self) -> Option<AppendEntriesRequest<TypeConfig>> {
        let mut request = self.requests.next().await?;
        let came = Instant::now();
        while self.sent_alone_at.is_none() && self.awaited.is_none() && request.entries.is_empty() {
            // Reuse the timer from an earlier notice, and reset that timer if it fires too early.
            // That is cheaper than creating a timer for each notice.
            let expiry = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(came + self.notice_delay)));
            tokio::select! {
                biased;
                next = self.requests.next() => match next {
                    Some(next) => request = next,
                    None => break,
                },
                () = expiry => {
                    self.timer = None;
                    if came.elapsed() >= self.notice_delay {
                        break;
                    }
                }
            }
        }
        if request.entries.is_empty() {
            self.sent_alone_at = Some(came);
        } else {
            self.sent_alone_at =
                self.sent_alone_at.filter(|sent_alone_at| came - *sent_alone_at >= self.notice_delay + LATE);
            self.set_delay(delay_after(&request));
        }
        let committed = request.leader_commit.map(|id| id.index);
        self.awaited = last_awaited(&request).or(self.awaited).filter(|index| Some(*index) > committed);
        Some(request)
    }

    fn set_delay(&mut self, notice_delay: Duration) {
        if notice_delay != self.notice_delay {
            // Drop the timer, which was set for the old delay and may fire too late.
            self.timer = None;
            self.notice_delay = notice_delay;
        }
    }
}

/// Finds the last entry whose commit a follower's client probably waits for. There are two kinds:
///
/// - A write of an attached session. A follower answers it only after applying it.
/// - A release by one of etcd's clients, in a small entry. The lock's next owner may wait on a
///   follower, and the leader's next entry waits for that owner.
fn last_awaited(request: &AppendEntriesRequest<TypeConfig>) -> Option<u64> {
    let releases = |request: &Request| matches!(&request.command, Command::Txn(txn) if txn.released_key().is_some());
    let last = request.entries.iter().rfind(|entry| match &entry.payload {
        EntryPayload::Normal(proposal) => {
            let requests = &proposal.entry.requests;
            requests.iter().any(|request| request.connection != 0 || (requests.len() < MANY && releases(request)))
        }
        _ => false,
    });
    last.map(|entry| entry.log_id.index)
}

/// Returns the delay for a notice that follows these entries.
fn delay_after(request: &AppendEntriesRequest<TypeConfig>) -> Duration {
    let many = request.entries.iter().any(|entry| match &entry.payload {
        EntryPayload::Normal(proposal) => proposal.entry.requests.len() >= MANY,
        _ => false,
    });
    if many { DELAY_AFTER_LARGE_BATCH } else { DELAY }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use futures::channel::mpsc;
    use ringfence_core::{Delete, Entry, Op, Span, Txn};

    use super::*;
    use crate::types::{LeaderId, LogEntry, LogId, Payload, Proposal, Vote};

    type Requests = mpsc::UnboundedSender<AppendEntriesRequest<TypeConfig>>;

    const LEADER: LeaderId = LeaderId { term: 1, node_id: 1 };

    fn id(index: u64) -> LogId {
        LogId { leader_id: LEADER, index }
    }

    fn request(committed: u64, entries: &[u64]) -> AppendEntriesRequest<TypeConfig> {
        let entry = |index: &u64| LogEntry { log_id: id(*index), payload: Payload::Blank };
        AppendEntriesRequest {
            vote: Vote { leader_id: LEADER, committed: true },
            prev_log_id: None,
            entries: entries.iter().map(entry).collect(),
            leader_commit: Some(id(committed)),
        }
    }

    /// Builds an append request with one entry that holds `requests` requests.
    fn of_many(committed: u64, index: u64, requests: usize) -> AppendEntriesRequest<TypeConfig> {
        let requests = vec![Request::from(Command::Compact { revision: 0 }); requests];
        let payload = Payload::Normal(Proposal::new(&Entry { clock_ms: 0, wall_ms: 0, requests }).unwrap());
        AppendEntriesRequest { entries: vec![LogEntry { log_id: id(index), payload }], ..request(committed, &[]) }
    }

    /// Returns a sender and a request stream. Like openraft's stream, this stream must not be
    /// polled after it has ended.
    fn openraft() -> (Requests, impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static) {
        let (openraft, requests) = mpsc::unbounded();
        let requests = futures::stream::unfold(requests, |mut requests: mpsc::UnboundedReceiver<_>| async move {
            Some((requests.next().await?, requests))
        });
        (openraft, Box::pin(requests))
    }

    /// Returns a request's commit index and number of entries.
    fn summary(request: Option<AppendEntriesRequest<TypeConfig>>) -> Option<(u64, usize)> {
        request.map(|request| (request.leader_commit.map_or(0, |id| id.index), request.entries.len()))
    }

    #[tokio::test(start_paused = true)]
    async fn a_notice_is_piggybacked_on_entries_or_sent_alone_after_a_delay() {
        let (openraft, requests) = openraft();
        let mut sent = with_commit_notices(requests);
        let send = |committed, entries: &[u64]| openraft.unbounded_send(request(committed, entries)).unwrap();
        let begun = tokio::time::Instant::now();

        send(1, &[]);
        assert_eq!(summary(sent.next().await), Some((1, 0)), "the first request probes the member's match index");
        send(1, &[2]);
        assert_eq!(summary(sent.next().await), Some((1, 1)));
        send(2, &[]);
        send(2, &[3]);
        assert_eq!(summary(sent.next().await), Some((2, 1)));
        assert_eq!(begun.elapsed(), Duration::ZERO);

        send(3, &[]);
        send(4, &[]);
        assert_eq!(summary(sent.next().await), Some((4, 0)), "the newest alone");
        assert_eq!(begun.elapsed(), DELAY);

        send(5, &[]);
        assert_eq!(summary(sent.next().await), Some((5, 0)), "no entries came the last time, so it doesn't wait");
        assert_eq!(begun.elapsed(), DELAY);
        send(5, &[6]);
        assert_eq!(summary(sent.next().await), Some((5, 1)));

        send(6, &[]);
        send(6, &[7]);
        assert_eq!(summary(sent.next().await), Some((6, 1)), "entries came soon after it, so it waits again");
        send(7, &[]);
        drop(openraft);
        assert_eq!(summary(sent.next().await), Some((7, 0)), "it isn't lost at the end");
        assert_eq!(summary(sent.next().await), None);
        assert_eq!(begun.elapsed(), DELAY);
    }

    #[tokio::test(start_paused = true)]
    async fn the_notice_for_an_attached_write_or_a_release_is_sent_at_once() {
        let (openraft, requests) = openraft();
        let mut sent = with_commit_notices(requests);
        let other = Request::from(Command::Compact { revision: 0 });
        let attached = Request { connection: 7, ..other.clone() };
        let delete = Op::Delete(Delete { release_claims: true, ..Delete::new(Span::Key("lock/1".into())) });
        let release = Request::from(Command::Txn(Txn { then: vec![delete], ..Txn::default() }));
        let cases = [
            (vec![attached], Duration::ZERO),
            (vec![other.clone()], DELAY),
            (vec![other, release.clone()], Duration::ZERO),
            (vec![release; MANY], DELAY_AFTER_LARGE_BATCH),
        ];
        for ((requests, delay), index) in cases.into_iter().zip(1..) {
            let mut entries = request(index - 1, &[index]);
            entries.entries[0].payload =
                Payload::Normal(Proposal::new(&Entry { requests, ..Entry::default() }).unwrap());
            let begun = Instant::now();
            openraft.unbounded_send(entries).unwrap();
            openraft.unbounded_send(request(index, &[])).unwrap();
            sent.next().await;
            assert_eq!((summary(sent.next().await), begun.elapsed()), (Some((index, 0)), delay));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_notice_waits_longer_only_after_a_large_batch() {
        let (openraft, requests) = openraft();
        let mut sent = with_commit_notices(requests);
        let send = |request| openraft.unbounded_send(request).unwrap();
        send(of_many(0, 1, MANY));
        assert_eq!(summary(sent.next().await), Some((0, 1)));
        let begun = Instant::now();
        send(request(1, &[]));
        assert!(futures::poll!(sent.next()).is_pending());
        tokio::time::sleep(DELAY * 3).await;
        send(of_many(1, 2, 2));
        assert_eq!(summary(sent.next().await), Some((1, 1)), "they were waited for");

        let few = Instant::now();
        send(request(2, &[]));
        assert_eq!(summary(sent.next().await), Some((2, 0)));
        assert_eq!((few - begun, few.elapsed()), (DELAY * 3, DELAY));
    }
}
