//! Implements the queries in [`crate::query`]. Range reads have their own module.

use std::ops::Bound;

use bytes::Bytes;

use crate::check::{check_limit, check_name, check_span};
use crate::claims::calls::Call;
use crate::command::{Request, RequestId, Revision, SessionId};
use crate::hash;
use crate::keyspace::Keyspace;
use crate::keyspace::span::Interval;
use crate::limits::{HISTORY_VERSIONS_MAX, RANGE_BYTES_MAX};
use crate::outcome::{Change, ClaimView, Reply};
use crate::query::{
    CallsOf, ChangeOf, Changes, ChangesAnswer, ClaimByKey, EndOf, Excess, FirstAnswer, HistoryAnswer, IsSpilled,
    KeyHistory, Memory, MemoryAnswer, Owner, OwnerAnswer, Query, Queue, QueueAnswer, QueueSummary, Queues, Revisions,
    RevisionsAnswer, Session, SessionView, Sessions, Stats, StatsAnswer,
};
use crate::refusal::Refusal;
use crate::state::State;

impl Query for KeyHistory {
    type Answer = HistoryAnswer;

    fn answer(&self, state: &State) -> Result<HistoryAnswer, Refusal> {
        check_span(&crate::command::Span::Key(self.key.clone()), state.level)?;
        check_limit("versions", self.limit, HISTORY_VERSIONS_MAX)?;
        let mut answer = HistoryAnswer::default();
        let mut bytes = 0;
        for version in state.keyspace.versions(&self.key) {
            bytes += version.size();
            if answer.versions.len() == self.limit || bytes > RANGE_BYTES_MAX {
                answer.more = true;
                break;
            }
            let version = state.keyspace.read(&version, version.mod_revision())?;
            answer.versions.push(version.unpack());
            answer.authors.push(state.keyspace.author_of(&version).cloned());
        }
        Ok(answer)
    }
}

impl Query for EndOf {
    type Answer = Option<u64>;

    fn answer(&self, state: &State) -> Result<Option<u64>, Refusal> {
        Ok(state.ends.get(&self.0))
    }
}

impl Query for Session {
    type Answer = SessionView;

    fn answer(&self, state: &State) -> Result<SessionView, Refusal> {
        let (session, deadline_ms) = state.sessions.with_deadline(self.0).ok_or(Refusal::SessionUnknown(self.0))?;
        Ok(session_view(state, self.0, session, deadline_ms))
    }
}

impl Query for Sessions {
    type Answer = Vec<SessionView>;

    fn answer(&self, state: &State) -> Result<Vec<SessionView>, Refusal> {
        let page = state.sessions.above(self.after).take(self.limit);
        Ok(page.map(|(id, session, deadline_ms)| session_view(state, id, session, deadline_ms)).collect())
    }
}

fn session_view(state: &State, id: SessionId, session: &crate::sessions::Session, deadline_ms: u64) -> SessionView {
    SessionView {
        id,
        owner: session.owner.to_string(),
        ttl_ms: session.ttl_ms,
        remaining_ms: deadline_ms.saturating_sub(state.clock_ms),
        opened_wall_ms: session.opened_wall_ms,
        keys: session.keys.iter().cloned().collect(),
        principal: session.principal.to_string(),
        kind: session.kind,
        connection: session.connection,
    }
}

impl Query for Queue {
    type Answer = QueueAnswer;

    fn answer(&self, state: &State) -> Result<QueueAnswer, Refusal> {
        check_name(&self.name, state.level)?;
        let permits = state.queues.set_permits_of(&self.name);
        let Some(queue) = state.queues.get(&self.name) else {
            return Ok(QueueAnswer { permits, ..QueueAnswer::default() });
        };
        let claim = |(token, _)| state.claim_view(&self.name, token);
        Ok(QueueAnswer {
            owners: queue.iter().take(queue.owners().min(self.limit)).filter_map(claim).collect(),
            waiters: queue.waiters().take(self.limit).filter_map(claim).collect(),
            owning: queue.owners() as u64,
            waiting: queue.waiting() as u64,
            permits,
        })
    }
}

impl Query for Queues {
    type Answer = Vec<QueueSummary>;

    fn answer(&self, state: &State) -> Result<Vec<QueueSummary>, Refusal> {
        let names = Interval::prefix(&self.prefix);
        let start: Bound<&[u8]> =
            if self.after < self.prefix { Bound::Included(&self.prefix) } else { Bound::Excluded(&self.after) };
        #[cfg(madsim)]
        ringfence_probes::plant!(PageBeginsWithLast => let start = crate::mistakes::inclusive(start));
        // An empty `after` or prefix sorts before every name.
        let named = state.queues.from(start).take_while(|(name, _)| names.contains(name));
        let summary = |(name, queue): (&Bytes, &crate::claims::queues::Queue)| {
            let (oldest, _) = queue.iter().next()?;
            Some(QueueSummary {
                name: name.clone(),
                owner: state.claim_view(name, oldest)?,
                owners: queue.owners() as u64,
                waiting: queue.waiting() as u64,
            })
        };
        Ok(named.filter_map(summary).take(self.limit).collect())
    }
}

impl Query for Owner {
    type Answer = OwnerAnswer;

    fn answer(&self, state: &State) -> Result<OwnerAnswer, Refusal> {
        check_name(&self.name, state.level)?;
        let queue = state.queues.get(&self.name);
        Ok(OwnerAnswer {
            owner: queue.is_some_and(|queue| queue.is_owner(self.token)),
            current: queue.map_or(0, |queue| queue.frontier()),
        })
    }
}

impl Query for CallsOf {
    type Answer = Vec<Call>;

    fn answer(&self, state: &State) -> Result<Vec<Call>, Refusal> {
        let claim = state.claim_of(&self.0).and_then(|(name, token)| state.queued(&name, token));
        Ok(claim.map(|claim| claim.all_calls()).unwrap_or_default())
    }
}

impl Query for ClaimByKey {
    type Answer = Option<ClaimView>;

    fn answer(&self, state: &State) -> Result<Option<ClaimView>, Refusal> {
        Ok(state.claim_of(&self.key).and_then(|(name, token)| state.claim_view(&name, token)))
    }
}

impl Query for Changes {
    type Answer = ChangesAnswer;

    fn answer(&self, state: &State) -> Result<ChangesAnswer, Refusal> {
        let keyspace = &state.keyspace;
        check_start(keyspace, self.from)?;
        let mut bytes = 0;
        let mut answer = Vec::new();
        for change in keyspace.changes(self.from, self.before) {
            let change = change?;
            bytes += change.events.iter().map(|event| event.key().len() + event.value_bytes()).sum::<usize>();
            answer.push(change);
            if bytes > self.bytes_max {
                break;
            }
        }
        Ok(answer)
    }
}

impl Query for Revisions<'_> {
    type Answer = RevisionsAnswer;

    fn answer(&self, state: &State) -> Result<RevisionsAnswer, Refusal> {
        check_start(&state.keyspace, self.from)?;
        Ok(state.keyspace.search(&Interval::from(self.span), self.from, self.visits_max))
    }
}

impl Query for ChangeOf<'_> {
    type Answer = Change;

    fn answer(&self, state: &State) -> Result<Change, Refusal> {
        check_start(&state.keyspace, self.revision)?;
        state.keyspace.change_of(self.span, self.revision, self.before).map_err(|error| error.refusal(self.revision))
    }
}

impl Query for IsSpilled<'_> {
    type Answer = bool;

    fn answer(&self, state: &State) -> Result<bool, Refusal> {
        Ok(state.keyspace.get_at(self.0, self.1).is_some_and(|version| version.is_spilled()))
    }
}

/// Checks that the history has every change from this revision on.
fn check_start(keyspace: &Keyspace, from: Revision) -> Result<(), Refusal> {
    if from == 0 {
        return Err(Refusal::InvalidArgument("revisions begin at 1".to_owned()));
    }
    if from <= keyspace.compacted {
        return Err(Refusal::RevisionCompacted { requested: from, compacted: keyspace.compacted });
    }
    if from > keyspace.revision.saturating_add(1) {
        return Err(Refusal::RevisionFuture { requested: from, newest: keyspace.revision });
    }
    Ok(())
}

impl Query for Excess {
    type Answer = Option<Revision>;

    fn answer(&self, state: &State) -> Result<Option<Revision>, Refusal> {
        Ok(state.keyspace.excess(self.bytes_max, self.revisions_max))
    }
}

impl Query for Memory {
    type Answer = MemoryAnswer;

    fn answer(&self, state: &State) -> Result<MemoryAnswer, Refusal> {
        let keys = state.keyspace.live_memory + state.ends.memory + state.nodes.memory;
        Ok(MemoryAnswer { keys, sessions: state.sessions.counted_memory(), authors: state.keyspace.authors.memory })
    }
}

impl Query for FirstAnswer<'_> {
    type Answer = Option<Result<Reply, Refusal>>;

    fn answer(&self, state: &State) -> Result<Option<Result<Reply, Refusal>>, Refusal> {
        let Request { id: Some(RequestId { session, sequence }), command, .. } = self.0 else { return Ok(None) };
        state.admit_caller(self.0)?;
        let session = state.sessions.alive(*session, state.clock_ms)?;
        let first = session.recall(*sequence, hash::command(command), state.level)?;
        Ok(first.map(|first| first.result()))
    }
}

impl Query for Stats {
    type Answer = StatsAnswer;

    fn answer(&self, state: &State) -> Result<StatsAnswer, Refusal> {
        let session_ms = state.sessions.next_deadline().map(|(deadline_ms, _)| deadline_ms);
        let key_ms = state.ends.first().map(|(end_ms, _)| *end_ms);
        let wait_ms = (state.restore_wait_ms() > 0).then_some(state.holders.wait_ends_ms);
        Ok(StatsAnswer {
            revision: state.keyspace.revision,
            compacted: state.keyspace.compacted,
            clock_ms: state.clock_ms,
            next_deadline_ms: session_ms.into_iter().chain(key_ms).chain(wait_ms).min(),
            ends: state.ends.len() as u64,
            ttl_min_ms: state.sessions.ttl_ms_min(),
            keys: state.keyspace.len() as u64,
            sessions: state.sessions.len() as u64,
            queues: state.queues.len() as u64,
            bytes: state.keyspace.bytes,
            history_bytes: state.keyspace.history_bytes(),
            hash: state.hash,
            level: state.level,
        })
    }
}
