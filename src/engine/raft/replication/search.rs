//! Shortens a new leader's search for the end of a follower's log.
//!
//! If a follower lacks the leader's last entry, openraft bisects the whole log, and opens a stream
//! for each probe. At a distance, that takes longer than a lease. Here the probes are calls on a
//! connection that is open already. The first call asks whether the follower has the last committed
//! entry. If so, the probes below that entry need no call. Their answers concern only committed
//! entries, so they can't commit anything.

use openraft::raft::{AppendEntriesRequest, AppendResult};
use prost::Message as _;
use tonic::Status;

use crate::{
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
    pub async fn probe(&mut self, follower: &Forwarder<'_>, probe: &Request, has_acknowledged: bool) -> Answer {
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
        let is_skippable = !is_own && !probe.entries.is_empty();
        let known = match std::mem::replace(self, Self::Begins) {
            Self::Above(known) => known,
            _ if is_skippable && last <= leader_commit => {
                let question = Request { vote, prev_log_id: leader_commit, entries: Vec::new(), leader_commit };
                follower.append(&question).await?.ok().flatten()
            }
            _ => None,
        };
        let answer = if is_skippable && last <= known { Ok(last) } else { follower.append(probe).await? };
        *self = match answer {
            Ok(_) if !is_skippable => Self::Ended,
            Ok(_) => Self::Above(known),
            Err(_) => Self::Above(known.filter(|known| Some(*known) < probe.prev_log_id)),
        };
        Ok(answer)
    }
}

impl Forwarder<'_> {
    pub(super) async fn append(&self, request: &Request) -> Answer {
        let message = convert::append_request_to(request, Some(self.pool.sender(self.to)));
        let bytes = message.encoded_len();
        let in_flight = self.pool.traffic().begin(self.to);
        in_flight.add(bytes);
        let mut client = self.pool.call_client(self.address, Lane::Forward)?;
        let call = ask!("stream", self.to, client.append(message));
        let answer = within(self.deadline + transfer_time(bytes), call).await;
        let answer = self.pool.record_attempt(self.to, self.address, answer)?;
        convert::append_response_from(&answer, request).map_err(|error| Status::internal(error.to_string()))
    }
}
