//! Keeps a follower from accepting entries that contradict its committed ones.
//!
//! A leader's log contradicts a follower's committed entries only after a disk was rolled back.
//! openraft assumes that this can't happen: the follower would acknowledge the leader's entries
//! without storing them, and could later be elected without them. So the follower refuses such
//! entries. It still answers heartbeats and vote requests, until the
//! [comparison](crate::membership::comparison) decides which member has diverged.

use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tonic::Status;

use crate::types::{LeaderId, LogId, TypeConfig};

/// Remembers whether a leader has sent another history.
#[derive(Default)]
pub struct ForeignHistory {
    /// The newest leader that has committed another history.
    committed_by: Mutex<Option<LeaderId>>,
    /// The newest leader whose entries were refused, and this member's committed entry then.
    refused: Mutex<Option<(LeaderId, LogId)>>,
}

impl ForeignHistory {
    /// Whether this leader has committed entries that contradict this member's committed ones.
    pub fn is_committed_by(&self, leader: LeaderId) -> bool {
        #[cfg(madsim)]
        ringfence_probes::plant!(OnlyHashesCompared => return false);
        *self.committed_by.lock() == Some(leader)
    }

    /// Whether this leader's entries contradict this member's `committed` entry. A refusal stops
    /// counting when that entry changes, because a snapshot may have replaced the member's history.
    pub fn refuses(&self, leader: LeaderId, committed: Option<LogId>) -> bool {
        #[cfg(madsim)]
        ringfence_probes::plant!(OnlyHashesCompared => return false);
        committed.is_some_and(|committed| *self.refused.lock() == Some((leader, committed)))
    }

    /// Checks a request against the follower's `committed` entry. Removes the request's commit
    /// index if it contradicts that entry, or may not be in the leader's own log.
    ///
    /// # Errors
    /// If the request's entries contradict the committed ones.
    pub fn check(
        &self,
        request: &mut AppendEntriesRequest<TypeConfig>,
        committed: Option<LogId>,
    ) -> Result<(), Status> {
        let leader = request.vote.leader_id;
        let is_own = |id: LogId| id.leader_id == leader;
        // Until its first commit, an openraft leader repeats the commit index that it last heard,
        // even if it refused that history. A follower would take that id for its own entry's.
        request.leader_commit = request.leader_commit.filter(|id| is_own(*id) || ids(request).any(|sent| sent == *id));
        // Let a deposed leader's request through, so that it is answered with the higher vote.
        let Some(committed) = committed.filter(|committed| committed.leader_id <= leader) else {
            return Ok(());
        };
        // Within one history, ordering entries by log id and by index gives the same result. So a
        // different order proves a contradiction.
        let contradicts = |id: LogId| id.cmp(&committed) != id.index.cmp(&committed.index);
        // Only a commit of this leader's own entry shows that a majority has accepted its history.
        let has_majority = request.leader_commit.is_some_and(|id| is_own(id) && id.index >= committed.index);
        request.leader_commit = request.leader_commit.filter(|id| !contradicts(*id));
        if ids(request).any(contradicts) {
            keep_newest(&self.refused, Some((leader, committed)));
            keep_newest(&self.committed_by, has_majority.then_some(leader));
            return Err(Status::failed_precondition("the leader's log contradicts this member's committed entries"));
        }
        Ok(())
    }
}

/// A former leader's request can arrive late.
fn keep_newest<T: Copy + Ord>(known: &Mutex<T>, seen: T) {
    let mut known = known.lock();
    *known = seen.max(*known);
}

/// Returns the ids of the entries that a request names.
fn ids(request: &AppendEntriesRequest<TypeConfig>) -> impl Iterator<Item = LogId> {
    request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        tests::fixtures::{blank, log_id as id},
        types::Vote,
    };

    /// Builds a request. The first id becomes `prev_log_id`, and the last one the commit index.
    fn request(ids: &[LogId]) -> AppendEntriesRequest<TypeConfig> {
        let entries = ids[1..].iter().copied().map(blank).collect();
        let (prev_log_id, leader_commit) = (Some(ids[0]), ids.last().copied());
        AppendEntriesRequest { vote: Vote::new_committed(3, 1), prev_log_id, entries, leader_commit }
    }

    fn check(request: &mut AppendEntriesRequest<TypeConfig>, committed: Option<LogId>) -> Result<(), Status> {
        ForeignHistory::default().check(request, committed)
    }

    #[test]
    fn another_history_is_committed_once_its_commit_index_reaches_this_members() {
        let history = ForeignHistory::default();
        history.check(&mut request(&[id(2, 10), id(3, 11)]), Some(id(2, 10))).unwrap();
        history.check(&mut request(&[id(1, 8), id(3, 9)]), Some(id(2, 10))).unwrap_err();
        history.check(&mut request(&[id(1, 10), id(1, 11)]), Some(id(2, 10))).unwrap_err();
        assert!(!history.is_committed_by(id(3, 0).leader_id));
        history.check(&mut request(&[id(1, 9), id(3, 10)]), Some(id(2, 10))).unwrap_err();
        assert!(history.is_committed_by(id(3, 0).leader_id));
        assert!(!history.is_committed_by(id(4, 0).leader_id), "the next leader may share this member's history");
    }

    #[test]
    fn a_refusal_lasts_until_the_leader_or_the_committed_entry_changes() {
        let (history, leader, committed) = (ForeignHistory::default(), id(3, 0).leader_id, Some(id(2, 10)));
        history.check(&mut request(&[id(2, 10), id(3, 11)]), committed).unwrap();
        assert!(!history.refuses(leader, committed));
        history.check(&mut request(&[id(1, 8), id(3, 9)]), committed).unwrap_err();
        assert!(history.refuses(leader, committed));
        assert!(!history.refuses(id(4, 0).leader_id, committed));
        assert!(!history.refuses(leader, Some(id(3, 50))));
    }

    #[test]
    fn an_earlier_leaders_commit_index_counts_only_with_its_entry() {
        let of_same_term = LogId { leader_id: LeaderId { term: 3, node_id: 0 }, index: 11 };
        for (commit, counts) in [(id(2, 11), false), (of_same_term, false), (id(2, 10), true), (id(3, 12), true)] {
            let mut sent = AppendEntriesRequest { leader_commit: Some(commit), ..request(&[id(2, 10), id(3, 11)]) };
            check(&mut sent, Some(id(2, 10))).unwrap();
            assert_eq!(sent.leader_commit, counts.then_some(commit));
        }
    }

    #[test]
    fn requests_of_the_same_history_stay_as_they_are() {
        let history = [id(1, 8), id(2, 9), id(2, 10), id(3, 11), id(3, 12)];
        for (from, to) in (0..5).flat_map(|from| (from..5).map(move |to| (from, to))) {
            let mut sent = request(&history[from..=to]);
            check(&mut sent, Some(id(2, 10))).unwrap();
            assert_eq!(
                (ids(&sent).collect::<Vec<_>>(), sent.leader_commit),
                (history[from..=to].to_vec(), Some(history[to]))
            );
        }
    }

    #[test]
    fn contradicting_entries_are_refused_and_heartbeats_pass() {
        let committed = Some(id(2, 10));
        for foreign in [[id(1, 8), id(3, 9)], [id(3, 10), id(3, 11)], [id(1, 10), id(1, 11)]] {
            assert!(check(&mut request(&foreign), committed).is_err(), "{foreign:?}");
        }
        check(&mut request(&[id(1, 10), id(1, 11)]), Some(id(4, 10))).expect("its leader is deposed");
        let mut heartbeat = AppendEntriesRequest { leader_commit: Some(id(3, 9)), ..request(&[id(1, 8)]) };
        check(&mut heartbeat, committed).unwrap();
        assert_eq!(heartbeat.leader_commit, None);
    }
}
