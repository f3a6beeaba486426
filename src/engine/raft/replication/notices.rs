//! Tells a distant follower how far the leader's log is durable, if the two are a majority.
//!
//! With such a *notice*, the follower commits an entry one round trip before the leader could tell
//! it to; see `peer_port/early_commit.rs`. docs/raft.md says why that is safe.
//!
//! A notice is an empty request on the replication stream that names the durable entry. So it
//! follows that entry, and a member of an earlier version answers it like any other request.

#[cfg(madsim)]
#[path = "mistakes.rs"]
mod mistakes;

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock, Weak},
    task::{Poll, ready},
};

use futures::{Stream, StreamExt as _, stream};
use openraft::{
    RaftMetrics,
    raft::{AppendEntriesRequest, LogProgress},
    type_config::alias::WatchReceiverOf,
};
use openraft_rt::WatchReceiver as _;
use parking_lot::Mutex;
use ringfence_proto::peer as pb;
use ringfence_replica::tunable;

use crate::{
    forged,
    leadership::{eligibility::Eligibility, table::Table},
    majority::has_majorities,
    network::{convert, traffic::InFlight},
    types::{LogId, Membership, TypeConfig, Vote},
};

type Request = AppendEntriesRequest<TypeConfig>;

/// No notice follows more unanswered bytes than this. Reads wait for an announced entry, and on the
/// slowest link these bytes take 2 s.
const BYTES_AHEAD_MAX: usize = 128 << 10;

/// Adds notices to replication streams. Clones share their state.
#[derive(Clone, Default)]
pub struct Notices(Arc<OnceLock<Leader>>);

/// A leader decides on a notice from its syncs, its voters and its followers' distances.
struct Leader {
    flushed: LogProgress<TypeConfig>,
    metrics: WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>,
    table: Arc<Mutex<Table>>,
}

impl Notices {
    /// Begins to send notices. The network exists before raft, so it can't get these parts earlier.
    pub fn begin(&self, Eligibility { raft, table, .. }: &Eligibility) {
        let _ =
            self.0.set(Leader { flushed: raft.watch_log_progress(), metrics: raft.metrics(), table: table.clone() });
    }

    /// Encodes openraft's requests to a member, with notices between them.
    pub fn among(
        &self,
        mut requests: impl Stream<Item = Request> + Send + Unpin + 'static,
        (sender, to): (Option<pb::Sender>, u64),
        in_flight: Weak<InFlight>,
    ) -> impl Stream<Item = pb::AppendRequest> + Send + Unpin + 'static {
        let leader = self.0.clone();
        let next_sync =
            async |mut flushed: LogProgress<TypeConfig>| flushed.changed().await.ok().map(|()| ((), flushed));
        let mut syncs = None;
        // The newest entry that the member was sent, and the newest that it may commit.
        let (mut sent, mut told): (Option<(Vote, LogId)>, Option<LogId>) = (None, None);
        stream::poll_fn(move |context| {
            if let Some((vote, last)) = sent.filter(|(_, last)| told < Some(*last))
                && let Some(leader) = leader.get().filter(|leader| leader.table.lock().gains_from_notices(to))
                && in_flight.upgrade().is_some_and(|in_flight| has_room_for_notice(&in_flight))
            {
                let syncs =
                    syncs.get_or_insert_with(|| stream::unfold(leader.flushed.clone(), next_sync).fuse().boxed());
                while let Poll::Ready(Some(())) = syncs.poll_next_unpin(context) {}
                if let Some(entry) = leader.durable(vote, last, to).filter(|entry| told < Some(*entry)) {
                    told = Some(entry);
                    let message = convert::append_request_to(&forged::await_sync(vote, told), sender);
                    return Poll::Ready(Some(pb::AppendRequest { is_notice: true, ..message }));
                }
            }
            Poll::Ready(ready!(requests.poll_next_unpin(context)).map(|request| {
                sent = convert::last_of(&request).map(|last| (request.vote, last));
                told = told.max(request.leader_commit);
                convert::append_request_to(&request, sender)
            }))
        })
    }
}

impl Leader {
    /// Returns the newest entry up to `sent` that is on this leader's disk, if the disk of member
    /// `to` would complete a majority.
    fn durable(&self, vote: Vote, sent: LogId, to: u64) -> Option<LogId> {
        let entry = self.flushed.get().filter(|flushed| flushed.vote == vote)?.last_log_id?.min(sent);
        #[cfg(madsim)]
        ringfence_probes::plant!(LeaderAnnouncesUnsynced => let entry = sent);
        let metrics = self.metrics.borrow_watched();
        let members = &metrics.membership_config;
        // Metrics from before the entry may lack a change of voters.
        let is_current = metrics.vote == vote && metrics.last_log_index >= Some(entry.index);
        let is_settled = members.log_id() == metrics.committed_membership_config.log_id();
        (is_current && is_settled && are_majority(members.membership(), [metrics.id, to])).then_some(entry)
    }
}

fn has_room_for_notice(in_flight: &InFlight) -> bool {
    in_flight.bytes() <= tunable("notice-bytes-ahead", BYTES_AHEAD_MAX)
}

/// Whether these two members are voters and a majority, outside a joint configuration.
fn are_majority(members: &Membership, pair: [u64; 2]) -> bool {
    let (pair, sets) = (BTreeSet::from(pair), members.get_joint_config());
    let are_voters = matches!(&sets[..], [voters] if pair.is_subset(voters));
    #[cfg(madsim)]
    ringfence_probes::plant!(TwoOfFiveCommit => return are_voters);
    are_voters && has_majorities(&pair, sets)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::types::Addresses;

    #[test]
    fn no_notice_follows_a_large_unanswered_request() {
        let in_flight = InFlight::default();
        in_flight.add_notice(2, None);
        assert!(has_room_for_notice(&in_flight));
        in_flight.add(BYTES_AHEAD_MAX + 1);
        assert!(in_flight.settle() && !has_room_for_notice(&in_flight));
        assert!(!in_flight.settle() && has_room_for_notice(&in_flight));
    }

    #[test]
    fn only_two_voters_of_at_most_three_are_a_majority() {
        let are_majority_of = |sets: &[&[u64]]| {
            let nodes: BTreeMap<_, _> = (1..=5).map(|id| (id, Addresses::default())).collect();
            let sets = sets.iter().map(|set| set.iter().copied().collect()).collect();
            are_majority(&Membership::new(sets, nodes).unwrap(), [1, 2])
        };
        assert!(are_majority_of(&[&[1, 2]]) && are_majority_of(&[&[1, 2, 3]]));
        assert!(!are_majority_of(&[&[1, 2, 3, 4]]) && !are_majority_of(&[&[1, 2, 3, 4, 5]]));
        assert!(!are_majority_of(&[&[1]]) && !are_majority_of(&[&[1, 3, 4]]), "member 2 is a learner");
        assert!(!are_majority_of(&[&[1, 2, 3], &[1, 2, 4]]), "the voters are changing");
    }
}
