//! Shortens a new leader's search for the end of a follower's log.
//!
//! openraft would open a stream for each probe. Here the probes are calls on a connection that is
//! open already.
//!
//! A follower that refuses a probe sends a hint, from which openraft finds the place. But if the
//! follower was down at the first probe, openraft bisects the whole log, and most of those probes
//! succeed. So the first call asks whether the follower has the last committed entry. If not,
//! openraft gets the hint. If so, the probes below that entry need no call. Their answers concern
//! only committed entries, so they can't commit anything.

use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use prost::Message as _;
use tonic::Status;

use crate::{
    forged,
    network::{ask, convert, forward::Forwarder, pool::Lane, traffic::transfer_time, within},
    types::{LogId, TypeConfig},
};

type Request = AppendEntriesRequest<TypeConfig>;
type Answer = Result<AppendResult<TypeConfig>, Status>;

/// The state of one leader's search at one follower.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Search {
    /// The follower hasn't answered yet.
    Begins,
    /// The follower has all entries up to this committed one.
    Above(Option<LogId>),
    /// The follower has an entry of this leader, so the replication stream takes over.
    Ended,
}

impl Search {
    /// Returns the follower's answer to a probe.
    ///
    /// # Errors
    /// If a call fails. The search then forgets what it knew.
    pub async fn probe(&mut self, follower: &impl Follower, probe: &Request, has_acknowledged: bool) -> Answer {
        // Each founder's first entry has an id of its own, and openraft deletes an entry that
        // contradicts a probe. If this leader then died, its followers would have no
        // configuration, and could elect nobody. So start from the beginning, which replaces the
        // entry in one step.
        if let Some(first) = probe.prev_log_id.filter(|previous| previous.index == 0 && !has_acknowledged) {
            return Ok(convert::conflict(first));
        }
        let Request { vote, leader_commit, .. } = *probe;
        let last = convert::last_of(probe);
        let is_own = last.is_some_and(|last| last.leader_id.term == vote.leader_id.term);
        if !is_own && probe.entries.is_empty() {
            // openraft sends each new commit index between two probes. That ends no search.
            let answer = follower.append(probe).await;
            if !matches!(answer, Ok(Ok(_))) {
                *self = Self::Begins;
            }
            return answer;
        }
        let known = match std::mem::replace(self, Self::Begins) {
            Self::Above(known) => known,
            _ if !is_own && last <= leader_commit => {
                match follower.append(&forged::commit(vote, leader_commit)).await? {
                    hinted @ Err(AppendError::Conflict { hint: Some(_), .. }) => {
                        *self = Self::Above(None);
                        return Ok(hinted);
                    }
                    answer => answer.ok().flatten(),
                }
            }
            _ => None,
        };
        let answer = if !is_own && last <= known { Ok(last) } else { follower.append(probe).await? };
        *self = match answer {
            Ok(_) if is_own => Self::Ended,
            Ok(_) => Self::Above(known),
            Err(_) => Self::Above(known.filter(|known| Some(*known) < probe.prev_log_id)),
        };
        Ok(answer)
    }
}

/// The member whose log is searched.
pub trait Follower {
    /// Sends one request in a call of its own.
    fn append(&self, request: &Request) -> impl Future<Output = Answer> + Send;
}

impl Follower for Forwarder<'_> {
    async fn append(&self, request: &Request) -> Answer {
        let message = convert::append_request_to(request, Some(self.pool.sender(self.to)));
        let bytes = message.encoded_len();
        let in_flight = self.pool.traffic().begin(self.to);
        in_flight.add(bytes);
        let mut client = self.pool.link(self.address, Lane::Forward);
        let call = ask!("stream", self.to, client.append(message));
        let answer = within(self.deadline + transfer_time(bytes), call).await;
        let answer = self.pool.record_attempt(self.to, self.address, answer)?;
        convert::append_response_from(&answer, request).map_err(|error| Status::internal(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use openraft::raft::ConflictHint;

    use super::*;
    use crate::{
        tests::fixtures::{blank, log_id},
        types::Vote,
    };

    /// A follower that has committed entry 1990, and whose log ends at entry 2000 of term 1.
    struct Returned;

    fn hint() -> Option<ConflictHint<TypeConfig>> {
        Some(ConflictHint::new(vec![log_id(1, 1990), log_id(1, 2000)]))
    }

    impl Follower for Returned {
        async fn append(&self, request: &Request) -> Answer {
            let answer = match request.prev_log_id {
                Some(log_id) if log_id.index > 2000 => Err(AppendError::Conflict { log_id, hint: hint() }),
                _ => Ok(convert::last_of(request)),
            };
            Ok(convert::append_response_from(&convert::stream_response_to(&answer), request).unwrap())
        }
    }

    async fn probe(search: &mut Search, entry: Option<LogId>) -> AppendResult<TypeConfig> {
        let request = Request {
            vote: Vote::new_committed(2, 1),
            prev_log_id: entry.map(|entry| log_id(1, entry.index - 1)),
            entries: entry.into_iter().map(blank).collect(),
            leader_commit: Some(log_id(2, 2050)),
        };
        search.probe(&Returned, &request, false).await.unwrap()
    }

    #[tokio::test]
    async fn the_first_probe_brings_a_hint_and_only_an_entry_of_this_leader_ends_the_search() {
        let mut search = Search::Begins;
        assert_eq!(probe(&mut search, None).await, Ok(None));
        assert!(search == Search::Begins, "a commit index is no probe");
        let hinted = Err(AppendError::Conflict { log_id: log_id(2, 2050), hint: hint() });
        assert_eq!(probe(&mut search, Some(log_id(1, 1000))).await, hinted);
        assert_eq!(probe(&mut search, Some(log_id(2, 2001))).await, Ok(Some(log_id(2, 2001))));
        assert!(search == Search::Ended);
    }
}
