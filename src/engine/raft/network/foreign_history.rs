//! Keeps Raft running on a follower whose committed entries aren't the leader's.
//!
//! That happens only after a disk was rolled back. openraft assumes that it can't: it would move
//! its commit index back, or end the process. The follower must keep its vote until the
//! [comparison](crate::comparison) decides who is right, so this module hides the contradicting
//! part of a request.

use openraft::raft::AppendEntriesRequest;
use tonic::Status;

use crate::types::{LogId, TypeConfig};

/// Removes the entries that contradict the follower's `committed` ones. Returns the request's last
/// log id if that was removed, because the leader expects it in the answer.
///
/// # Errors
/// If the remaining entries can't follow the committed ones.
pub fn trim(request: &mut AppendEntriesRequest<TypeConfig>, committed: Option<LogId>) -> Result<Option<LogId>, Status> {
    let Some(committed) = committed else { return Ok(None) };
    let contradicts = |id: LogId| id.index <= committed.index && id > committed;
    request.leader_commit = request.leader_commit.filter(|id| !contradicts(*id));
    let mut ids = request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id));
    // Log ids grow, so the entry after the committed one is the only one that can be too old.
    if ids.clone().any(|id| id.index == committed.index + 1 && id < committed) {
        return Err(Status::failed_precondition("the leader's log contradicts this member's committed entries"));
    }
    if !ids.clone().any(contradicts) {
        return Ok(None);
    }
    let last = ids.next_back();
    request.entries.retain(|entry| entry.log_id.index > committed.index);
    request.prev_log_id = Some(committed);
    Ok(last.filter(|_| request.entries.is_empty()))
}

#[cfg(test)]
mod tests {
    use ringfence_proto::storage;

    use super::*;
    use crate::{
        codec,
        types::{LogEntry, Payload, Vote},
    };

    fn id(term: u64, index: u64) -> LogId {
        codec::log_id_from(&storage::LogId { term, node: 1, index })
    }

    /// A request whose first id is the previous one, and whose last id is committed.
    fn request(ids: &[LogId]) -> AppendEntriesRequest<TypeConfig> {
        let entries = ids[1..].iter().map(|id| LogEntry { log_id: *id, payload: Payload::Blank }).collect();
        let (prev_log_id, leader_commit) = (Some(ids[0]), ids.last().copied());
        AppendEntriesRequest { vote: Vote::new_committed(3, 1), prev_log_id, entries, leader_commit }
    }

    fn ids(request: &AppendEntriesRequest<TypeConfig>) -> Vec<LogId> {
        request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id)).collect()
    }

    #[test]
    fn requests_of_the_same_history_stay_as_they_are() {
        let history = [id(1, 8), id(2, 9), id(2, 10), id(3, 11), id(3, 12)];
        for (from, to) in (0..5).flat_map(|from| (from..5).map(move |to| (from, to))) {
            let mut sent = request(&history[from..=to]);
            assert_eq!(trim(&mut sent, Some(id(2, 10))).unwrap(), None);
            assert_eq!((ids(&sent), sent.leader_commit), (history[from..=to].to_vec(), Some(history[to])));
        }
    }

    #[test]
    fn contradicting_entries_are_hidden() {
        let committed = id(2, 10);
        let mut longer = request(&[id(1, 8), id(3, 9), id(3, 10), id(3, 11)]);
        assert_eq!(trim(&mut longer, Some(committed)).unwrap(), None);
        assert_eq!(ids(&longer), [committed, id(3, 11)]);
        let mut shorter = request(&[id(1, 8), id(3, 9)]);
        assert_eq!(trim(&mut shorter, Some(committed)).unwrap(), Some(id(3, 9)));
        assert_eq!((ids(&shorter), shorter.leader_commit), (vec![committed], None));
        assert!(trim(&mut request(&[id(1, 10), id(1, 11)]), Some(committed)).is_err());
    }
}
