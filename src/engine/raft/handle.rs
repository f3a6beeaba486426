//! The handle of a running Raft instance. The handle's type refers to the state machine, which
//! imports [`crate::types`], so defining the handle there would create an import cycle.

use std::{collections::BTreeMap, sync::Arc};

use openraft::{RaftState, ServerState, metrics::RaftDataMetrics};
use openraft_rt::WatchReceiver;

use crate::{
    storage::state_machine::StateMachine,
    types::{StoredMembership, TypeConfig},
};

/// The handle of this member's raft. Clones share one instance.
pub type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Reads raft's own state, behind which its metrics may lag; `None` if raft has stopped. Cancel
/// safe: unlike `with_raft_state`, it logs no error if the caller has given up.
pub async fn read_state<T: Send + 'static>(
    raft: &Raft,
    read: impl FnOnce(&RaftState<TypeConfig>) -> T + Send + 'static,
) -> Option<T> {
    let (answer, answered) = tokio::sync::oneshot::channel();
    raft.external_request(move |state| drop(answer.send(read(state)))).await.ok()?;
    answered.await.ok()
}

/// The newest configuration that this member knows, committed or not.
pub fn membership(raft: &Raft) -> Arc<StoredMembership> {
    raft.server_metrics().borrow_watched().membership_config.clone()
}

/// The address of a member's peer port; `None` if it isn't a member.
pub fn peer_address(raft: &Raft, id: u64) -> Option<String> {
    membership(raft).get_node(&id).map(|addresses| addresses.peer.clone())
}

/// The term in which this member leads; `None` if it doesn't lead.
pub fn leading_term(raft: &Raft) -> Option<u64> {
    let metrics = raft.server_metrics();
    let metrics = metrics.borrow_watched();
    (metrics.state == ServerState::Leader).then_some(metrics.vote.leader_id.term)
}

/// Each member's last acknowledged index. Empty unless this member leads.
pub fn matched(data: &RaftDataMetrics<TypeConfig>) -> BTreeMap<u64, u64> {
    data.replication.iter().flatten().map(|(member, last)| (*member, last.map_or(0, |last| last.index))).collect()
}
