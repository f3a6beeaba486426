//! Commits an entry on a follower once it is on two disks that are a majority: the leader's, as a
//! [notice](crate::replication::notices) says, and the follower's own.
//!
//! The follower tells its raft in a heartbeat of its own making. It must wait for its own sync
//! first: openraft accepts a commit index even from a request that it rejects, and applies entries
//! that aren't synced yet.

use std::sync::Arc;

use openraft::raft::AppendEntriesRequest;
use openraft_rt::AsyncRuntime as _;
use parking_lot::Mutex;

use crate::{
    forged,
    membership::parts::Parts,
    runtime::Runtime,
    types::{LogId, TypeConfig, Vote},
};

/// The notices on one replication stream. Clones share their state.
#[derive(Clone, Default)]
pub struct EarlyCommit(Arc<Mutex<Progress>>);

#[derive(Default)]
struct Progress {
    /// The leader's vote, and the newest entry that it has announced as durable.
    announced: Option<(Vote, LogId)>,
    committed: Option<LogId>,
}

impl EarlyCommit {
    pub fn note(&self, notice: &AppendEntriesRequest<TypeConfig>) {
        self.0.lock().announced = notice.prev_log_id.map(|entry| (notice.vote, entry));
    }

    /// Commits what the leader has announced, up to the entry that this follower has just
    /// acknowledged on the stream. A notice is acknowledged too, so either may come first.
    pub fn synced(&self, parts: &Arc<Parts>, acknowledged: LogId) {
        let Some((vote, entry)) = self.0.lock().advance(acknowledged) else { return };
        #[cfg(madsim)]
        ringfence_probes::hit(ringfence_probes::marks::COMMITTED_EARLY);
        let parts = parts.clone();
        // The acknowledgement mustn't wait for this. If it fails, the leader's commit follows.
        Runtime::spawn(async move { drop(parts.append_entries(forged::commit(vote, Some(entry))).await) });
    }
}

impl Progress {
    /// Returns the entry that is committed now, if there is a new one.
    fn advance(&mut self, acknowledged: LogId) -> Option<(Vote, LogId)> {
        let (vote, announced) = self.announced?;
        let entry = announced.min(acknowledged);
        // A later leader may replace an entry of an earlier term, although a majority has it.
        if entry.leader_id != vote.leader_id || Some(entry) <= self.committed {
            return None;
        }
        self.committed = Some(entry);
        Some((vote, entry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixtures::log_id;

    #[test]
    fn an_entry_of_the_leaders_term_commits_once_both_disks_have_it() {
        let vote = Vote { leader_id: log_id(3, 0).leader_id, committed: true };
        let mut progress = Progress::default();
        assert_eq!(progress.advance(log_id(3, 7)), None, "the leader has announced nothing");
        progress.announced = Some((vote, log_id(3, 9)));
        assert_eq!(progress.advance(log_id(2, 6)), None, "the entry is an earlier leader's");
        assert_eq!(progress.advance(log_id(3, 8)), Some((vote, log_id(3, 8))));
        assert_eq!(progress.advance(log_id(3, 12)), Some((vote, log_id(3, 9))));
        assert_eq!(progress.advance(log_id(3, 13)), None);
    }
}
