//! The messages that this crate makes up for openraft, although no other member's raft sent them.
//!
//! Each relies on a behaviour that openraft doesn't promise. Check them all at its upgrade.

use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteResponse};
use openraft_rt::WatchReceiver as _;

use crate::{
    handle::Raft,
    types::{LeaderId, LogId, TypeConfig, Vote},
};

/// No member has this id.
const NOBODY: u64 = 0;

/// A heartbeat that commits `entry` on a follower that has it. Any other follower refuses it, and
/// says where its log differs.
pub fn commit(vote: Vote, entry: Option<LogId>) -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest { leader_commit: entry, ..await_sync(vote, entry) }
}

/// A heartbeat that commits nothing. On the replication stream, a follower answers it once `entry`
/// is on its disk.
pub fn await_sync(vote: Vote, entry: Option<LogId>) -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest { vote, prev_log_id: entry, entries: Vec::new(), leader_commit: None }
}

/// Refuses a pre-vote without asking raft, whose own lease of the leader may have ended.
pub fn refuse_pre_vote(raft: &Raft) -> VoteResponse<TypeConfig> {
    let vote = raft.server_metrics().borrow_watched().vote;
    VoteResponse::new(vote, raft.data_metrics().borrow_watched().last_log, false)
}

/// Ends this leader's lease for the rest of its term, so that raft grants pre-votes and votes.
pub async fn end_lease(raft: &Raft, leader: LeaderId) {
    hand_over(raft, leader, NOBODY).await;
}

/// Makes this member stand at once, as if the leader had chosen it. The other voters then ignore
/// their leases too.
pub async fn succeed(raft: &Raft, leader: LeaderId) {
    hand_over(raft, leader, *raft.node_id()).await;
}

async fn hand_over(raft: &Raft, leader: LeaderId, to: u64) {
    let vote = Vote { leader_id: leader, committed: true };
    let _ = raft.handle_transfer_leader(TransferLeaderRequest::<TypeConfig>::new(vote, to, None)).await;
}
