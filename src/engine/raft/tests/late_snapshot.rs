//! Tests a snapshot that reaches a follower whose log extends beyond it. openraft
//! would treat the log as ending with the snapshot: a debug build panics, and a release build
//! applies nothing until another entry arrives.

use openraft::{
    network::{RPCOption, RaftNetworkFactory, RaftNetworkV2},
    raft::AppendEntriesRequest,
};
use ringfence_consensus::Membership as _;
use ringfence_replica::Replica;

use super::{
    fixtures::{blank, log_id as at},
    harness::*,
};
use crate::{
    replication::client::{Link, Network},
    types::{Addresses, LogId, SnapshotMeta, TypeConfig, Vote},
};

/// Impersonates node 1 as the leader of node 2.
struct Leader {
    network: Network,
    member: Addresses,
    log: Link,
}

impl Leader {
    async fn of(plan: &Plan) -> Self {
        let mut network = network().await;
        let member = Addresses::new(String::new(), plan.member(2).peer_address);
        let log = network.new_client(2, &member).await;
        Self { network, member, log }
    }

    /// Sends the entries that follow `previous`, up to index `last`, all with this term.
    async fn append(&mut self, term: u64, previous: Option<LogId>, last: u64, committed: u64) {
        let first = previous.map_or(0, |previous| previous.index + 1);
        let entries = (first..=last).map(|index| blank(at(term, index)));
        let request = AppendEntriesRequest::<TypeConfig> {
            vote: Vote::new_committed(term, 1),
            prev_log_id: previous,
            entries: entries.collect(),
            leader_commit: Some(at(term, committed)),
        };
        let answer = self.log.append_entries(request, RPCOption::new(PATIENCE)).await.unwrap();
        assert_eq!(answer, Ok(Some(at(term, last))));
    }

    async fn send_snapshot(&mut self, term: u64, last: u64) {
        let replica = Replica::new();
        (0..=last).for_each(|index| drop(replica.apply(index, None)));
        let meta = SnapshotMeta { last_log_id: Some(at(term, last)), last_membership: Default::default() };
        self.network.snapshots.write(&meta, &replica.state().1).unwrap();
        let (meta, snapshot) = self.network.snapshots.current().unwrap();
        let snapshot = crate::storage::snapshots::Snapshot { meta, snapshot };
        let mut link = self.network.new_snapshot_client(2, &self.member).await;
        let vote = Vote::new_committed(term, 1);
        let sent = link.full_snapshot(vote, snapshot, std::future::pending(), RPCOption::new(PATIENCE)).await;
        assert_eq!(sent.unwrap().vote, vote);
    }
}

async fn follower() -> (Plan, Running, Leader) {
    let plan = Plan::in_memory(2);
    let follower = plan.start(2).await;
    follower.node.take_part().await;
    let leader = Leader::of(&plan).await;
    (plan, follower, leader)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_whose_log_goes_beyond_a_snapshot_applies_what_is_committed() {
    let (_plan, follower, mut leader) = follower().await;
    leader.append(1, None, 9, 3).await;
    applied(&follower, 3).await;
    leader.send_snapshot(1, 5).await;
    // The leader sends no new entries, only the commit index.
    leader.append(1, Some(at(1, 9)), 9, 9).await;
    applied(&follower, 9).await;
    until("the status to be updated", || follower.node.status().last_log == 9).await;
    follower.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_replaces_a_log_that_is_shorter_or_another_leaders() {
    let (_plan, follower, mut leader) = follower().await;
    leader.append(1, None, 3, 3).await;
    leader.send_snapshot(1, 5).await;
    until("the status to be updated", || follower.node.status().snapshot == 5).await;
    applied(&follower, 5).await;
    // These entries never commit: the next leader doesn't have them.
    leader.append(1, Some(at(1, 5)), 9, 5).await;
    leader.send_snapshot(2, 7).await;
    until("the status to be updated", || follower.node.status().snapshot == 7).await;
    leader.append(2, Some(at(2, 7)), 8, 8).await;
    applied(&follower, 8).await;
    until("the status to be updated", || follower.node.status().last_log == 8).await;
    follower.stop().await;
}
