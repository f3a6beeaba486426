//! Samples how far each leader's entries have got, and keeps a leader busy.

use std::time::Duration;

use ringfence_consensus::{Consensus as _, Membership as _, NodeStatus};
use ringfence_core::Entry;
use ringfence_raft::Node;

use super::{Machine, World};
use crate::history::{self, Follower, Replication, Time};

impl World {
    pub(super) fn record_replication(&self, node: &Node, status: &NodeStatus) {
        let NodeStatus { id: server, term, last_log: last, committed, .. } = *status;
        let leads = node.leadership().is_me;
        if leads {
            // A leader that is killed, or leads until the end, never steps down.
            self.recorder().leads(server, history::term(term, server));
        }
        let election = Duration::from_millis(self.plan().election_timeout_ms_max);
        let voters: Vec<_> = node.members().into_iter().filter(|member| member.voter).collect();
        let hanging = voters.iter().filter(|voter| self.disk(voter.id).is_some_and(|disk| disk.sync_time() > election));
        let followers = status.lags.iter().map(|(&id, lag)| Follower { id, synced: last - lag });
        let is_healthy = |it: &Follower| leads && it.synced >= status.purged && self.is_healthy_follower(it.id, server);
        let sample = Replication {
            at: self.recorder().now(),
            term,
            last,
            committed,
            is_raft_leader: leads || !status.lags.is_empty(),
            disks_hang: self.plan().real_disks.is_none() && hanging.count() * 2 > voters.len(),
            healthy: followers.filter(is_healthy).collect(),
        };
        self.recorder().add(|history| {
            history.election_timeout = election.as_nanos() as Time;
            history.replication.entry(server).or_default().push(sample);
        });
    }

    fn is_healthy_follower(&self, id: u64, leader: u64) -> bool {
        let is_well = |status: NodeStatus| status.leader == Some(leader) && !status.disk_full && !status.disk_stalled;
        self.is_ready(id) && self.node(id).is_some_and(|node| is_well(node.status()))
    }

    /// Lets a server propose an empty entry, if it leads. Clients' writes would share entries, and
    /// cost much more CPU time.
    pub fn propose_empty(&self, id: u64) {
        let machine = self.inner().machines.get(&Machine::Server(id)).copied();
        if let Some((machine, node)) =
            machine.and_then(|machine| self.shared.handle.get_node(machine)).zip(self.node(id))
        {
            machine.spawn(async move { drop(node.propose(Entry::default()).await) });
        }
    }
}
