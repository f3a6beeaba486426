//! Merges the requests that wait on the replication stream, so that a slow disk syncs more at once.
//!
//! The leader sends each entry, commit and notice in a request of its own. openraft takes only 64
//! unanswered requests, which would limit the entries of a sync. The follower merges only what has
//! arrived, so a fast one waits for nothing. The leader still gets one answer for each request.

use std::{collections::VecDeque, sync::Arc, task::Poll};

use futures::{Stream, StreamExt as _, stream};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use parking_lot::Mutex;
use ringfence_replica::tunable;

use crate::{
    network::convert::last_of,
    types::{LogEntry, LogId, Payload, TypeConfig},
};

type Request = AppendEntriesRequest<TypeConfig>;
/// The last entry of each request that a merged one stands for.
type Ends = Vec<Option<LogId>>;

/// A merged request grows no further at either limit. They bound the memory of openraft's 64
/// requests, and the time for which one of them occupies raft.
const BYTES_MAX: usize = 256 << 10;
const REQUESTS_MAX: usize = 1024;

/// The unanswered requests of one replication stream. Clones share their state.
#[derive(Clone, Default)]
pub struct Merger(Arc<Mutex<VecDeque<Ends>>>);

impl Merger {
    /// Returns the requests for raft.
    pub fn merge(self, requests: impl Stream<Item = Request> + Send) -> impl Stream<Item = Request> + Send {
        let mut requests = Box::pin(requests.fuse());
        let mut left_over = None;
        stream::poll_fn(move |context| {
            let first = left_over.take().map_or_else(|| requests.poll_next_unpin(context), |it| Poll::Ready(Some(it)));
            first.map(|first| {
                let mut merged = first?;
                let mut ends = vec![last_of(&merged)];
                let mut bytes = bytes_of(&merged);
                while bytes < BYTES_MAX
                    && ends.len() < tunable("merged-requests", REQUESTS_MAX)
                    && let Poll::Ready(Some(next)) = requests.poll_next_unpin(context)
                {
                    if !continues(&merged, &next) {
                        left_over = Some(next);
                        break;
                    }
                    ends.push(last_of(&next));
                    bytes += bytes_of(&next);
                    merged.leader_commit = merged.leader_commit.max(next.leader_commit);
                    merged.entries.extend(next.entries);
                }
                self.0.lock().push_back(ends);
                Some(merged)
            })
        })
    }

    /// Turns raft's next answer into the answers for the leader. A refusal concerns the first of
    /// the merged requests, and ends the stream.
    pub fn split(&self, answer: AppendResult<TypeConfig>) -> Vec<AppendResult<TypeConfig>> {
        match (self.0.lock().pop_front(), answer) {
            (Some(ends), Ok(synced)) => ends.into_iter().map(|end| Ok(end.min(synced))).collect(),
            (_, refusal) => vec![refusal],
        }
    }
}

/// Whether `next` may join `merged`. A follower that accepts the one would accept the other.
fn continues(merged: &Request, next: &Request) -> bool {
    #[cfg(madsim)]
    ringfence_probes::plant!(RequestsNotMerged => return false);
    if merged.vote != next.vote {
        return false;
    }
    if next.entries.is_empty() {
        return next.prev_log_id <= last_of(merged);
    }
    // The answer to a notice commits an entry, so it mustn't wait for the sync of later ones.
    !merged.entries.is_empty() && next.prev_log_id == last_of(merged)
}

fn bytes_of(request: &Request) -> usize {
    let bytes =
        |entry: &LogEntry| if let Payload::Normal(proposal) = &entry.payload { proposal.bytes.len() } else { 0 };
    request.entries.iter().map(bytes).sum()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::{
        network::convert::conflict,
        tests::fixtures::{blank, log_id},
        types::Vote,
    };

    fn at(index: u64) -> Option<LogId> {
        Some(log_id(3, index))
    }

    /// A request with the entries after `previous`, up to `last`.
    fn request(previous: u64, last: u64) -> Request {
        let entries = (previous + 1..=last).map(|index| blank(log_id(3, index))).collect();
        Request { vote: Vote::new_committed(3, 1), prev_log_id: at(previous), entries, leader_commit: at(previous) }
    }

    /// Returns all that raft gets without waiting, while the stream stays open.
    fn merged(merger: &Merger, arrived: Vec<Request>) -> Vec<Request> {
        let mut requests = merger.clone().merge(stream::iter(arrived).chain(stream::pending())).boxed();
        std::iter::from_fn(|| requests.next().now_or_never()?).collect()
    }

    #[test]
    fn waiting_requests_reach_raft_as_one_and_each_gets_its_answer() {
        let merger = Merger::default();
        let all = merged(&merger, vec![request(5, 6), request(6, 8), request(8, 9), request(7, 7)]);
        let [one] = &all[..] else { panic!("{all:?}") };
        assert_eq!((one.prev_log_id, one.entries.len(), one.leader_commit), (at(5), 4, at(8)));
        assert_eq!(merger.split(Ok(at(9))), [6, 8, 9, 7].map(|index| Ok(at(index))));
    }

    #[test]
    fn a_refusal_acknowledges_none_of_the_merged_requests() {
        let merger = Merger::default();
        merged(&merger, vec![request(5, 6), request(6, 7)]);
        assert_eq!(merger.split(conflict(log_id(3, 5))), [conflict(log_id(3, 5))]);
    }

    #[test]
    fn a_gap_another_leader_a_leading_notice_and_the_limit_each_end_a_merge() {
        for arrived in [
            vec![request(5, 6), request(7, 8)],
            vec![request(5, 6), request(7, 7)],
            vec![request(5, 6), Request { vote: Vote::new_committed(4, 2), ..request(6, 7) }],
            vec![request(5, 5), request(5, 6)],
            vec![request(5, 5); REQUESTS_MAX + 1],
        ] {
            assert_eq!(merged(&Merger::default(), arrived).len(), 2);
        }
    }
}
