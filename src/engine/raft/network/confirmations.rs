//! Confirms that a majority still followed this leader after a read began. No clock takes part.
//!
//! A voter confirms by showing that its vote is still the leader's. The leader asks for that anew
//! for each round of reads. A follower shows it unasked in its request for a read index, which
//! counts for that request only. With three voters, the two are a majority.
//!
//! openraft has its own confirmation. But that waits for the previous heartbeat, and trusts the
//! times of answers, which our late heartbeats make newer than they are.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use openraft::ServerState;
use openraft_rt::{AsyncRuntime, WatchReceiver};
use ringfence_consensus::ReadIndexError;
use ringfence_proto::peer::{self as pb, append_response::Result as Outcome};

use super::pool::{Lane, Pool};
use crate::{
    codec,
    handle::{Raft, read_state},
    majority::has_majorities,
    runtime::Runtime,
    types::{LogId, StoredMembership, Vote},
};

/// The leader's state at one moment after a read began.
pub struct Unconfirmed {
    vote: Vote,
    members: Arc<StoredMembership>,
    /// Covers every write that was acknowledged by then, unless there was a newer leader.
    index: ReadIndex,
}

/// The last entry that a read must see.
#[derive(Clone, Copy)]
pub enum ReadIndex {
    Committed(u64),
    /// The leader hasn't seen this entry commit, but a follower or an earlier leader may have.
    Uncommitted(LogId),
}

impl ReadIndex {
    pub fn index(self) -> u64 {
        match self {
            Self::Committed(index) | Self::Uncommitted(LogId { index, .. }) => index,
        }
    }

    /// Waits until the index is committed on this member. A later leader may replace the entry by a
    /// shorter log, which in an idle cluster would never reach the index. That leader's commit
    /// covers the read too, and is returned instead. `None` if raft stops. Cancel safe.
    pub async fn committed(self, raft: &Raft) -> Option<u64> {
        let Self::Uncommitted(entry) = self else { return Some(self.index()) };
        // Don't ask raft itself here. Each question changes its metrics, so the wait would spin.
        let metrics = raft.data_metrics().wait_until(|now| now.local_committed >= Some(entry)).await.ok()?;
        Some(metrics.local_committed?.index.min(entry.index))
    }
}

impl Unconfirmed {
    /// Reads the state from raft, whose metrics may lag. Cancel safe.
    ///
    /// # Errors
    /// If this member doesn't lead.
    pub async fn take(raft: &Raft, pool: &Pool) -> Result<Self, ReadIndexError> {
        let announced = pool.traffic().announced();
        #[cfg(madsim)]
        ringfence_probes::plant!(ReadMissesAnnounced => let announced = None);
        let state = read_state(raft, move |state| {
            let vote = *state.vote_ref();
            if state.server_state != ServerState::Leader {
                return Err(ReadIndexError::NotLeader { leader: vote.committed.then_some(vote.leader_id.node_id) });
            }
            let index = match (state.local_committed().filter(|id| id.leader_id == vote.leader_id), announced) {
                (Some(committed), Some(announced)) if announced > *committed => ReadIndex::Uncommitted(announced),
                (Some(committed), _) => ReadIndex::Committed(committed.index),
                // A new leader doesn't know how much of its log an earlier leader has committed.
                (None, _) => state.log_ids.last().map_or(ReadIndex::Committed(0), |last| ReadIndex::Uncommitted(*last)),
            };
            Ok(Self { vote, members: state.membership_state.effective().clone(), index })
        });
        state.await.ok_or(ReadIndexError::Stopped)?
    }

    /// Returns the read index if the vote in a follower's request confirms it.
    pub fn confirmed_by(&self, follower: u64, vote: &Vote) -> Option<ReadIndex> {
        let follows = vote.leader_id == self.vote.leader_id;
        let confirming = BTreeSet::from([self.vote.leader_id.node_id, follower]);
        #[cfg(madsim)]
        let (follows, confirming) = crate::mistakes::miscount(follows, confirming, &self.members);
        (follows && self.is_majority(&confirming)).then_some(self.index)
    }

    /// Asks the other voters, and returns once a majority confirms. Cancel safe.
    ///
    /// # Errors
    /// If no majority does within `timeout`.
    pub async fn confirm(&self, pool: &Pool, timeout: Duration) -> Result<(), ReadIndexError> {
        let own = self.vote.leader_id.node_id;
        let mut answers: FuturesUnordered<_> =
            self.members.voter_ids().filter(|id| *id != own).map(|id| self.ask(pool, id)).collect();
        let majority = async {
            let mut confirming = BTreeSet::from([own]);
            while !self.is_majority(&confirming) {
                confirming.extend(answers.next().await?);
            }
            Some(())
        };
        Runtime::timeout(timeout, majority).await.ok().flatten().ok_or(ReadIndexError::NoQuorum)
    }

    /// Returns the read index once a majority confirms it, and it is committed. Cancel safe.
    ///
    /// # Errors
    /// If no majority confirms within `timeout`, or this member stops leading.
    pub async fn read_index(self, raft: &Raft, pool: &Pool, timeout: Duration) -> Result<u64, ReadIndexError> {
        self.confirm(pool, timeout).await?;
        let mut votes = raft.watch_vote_progress();
        tokio::select! {
            biased;
            index = self.index.committed(raft) => index.ok_or(ReadIndexError::Stopped),
            _ = votes.wait_until(|vote| *vote > Some(self.vote)) => Err(ReadIndexError::NoQuorum),
        }
    }

    /// Returns the voter's id if it confirms.
    async fn ask(&self, pool: &Pool, to: u64) -> Option<u64> {
        let address = &self.members.get_node(&to)?.peer;
        // Each read would dial a member that is down. The heartbeats notice when it is back.
        if pool.is_disconnected(address) || pool.resignation().is_muted() {
            return None;
        }
        let (sender, vote) = (Some(pool.sender(to)), Some(codec::vote_to(&self.vote)));
        let request = pb::AppendRequest { sender, vote, confirms_read: true, ..pb::AppendRequest::default() };
        let mut client = pool.link(address, Lane::Urgent);
        let answer = ask!("append", to, client.append(request)).await.ok()?.into_inner();
        matches!(answer.result, Some(Outcome::Success(_))).then_some(to)
    }

    fn is_majority(&self, members: &BTreeSet<u64>) -> bool {
        has_majorities(members, self.members.membership().get_joint_config())
    }
}
