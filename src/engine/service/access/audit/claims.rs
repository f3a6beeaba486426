//! Derives audit events for locks and elections from the applied log.
//!
//! Every member applies every entry, but an entry's events are recorded only by the member that
//! appended it as leader. The log names that member permanently, so a leader change neither
//! duplicates nor loses events. If the member stops before it has applied the entry, it records the
//! events after its next start. To know where to resume, each member stores the index of its last
//! recorded entry beside its data.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::{
    Command, Entry, Grant, OpReply, Outcome, Reply, Revision, SessionId, Span, State, Token, TxnReply,
    query::{ClaimByKey, Stats},
};
use ringfence_replica::{Observer, Replica};

use super::{Event, Trail};
use crate::{
    ended::{self, Ending, Hold},
    proposer::wall_ms,
};

/// Tracks all claims, and records audit events for the entries that this member appended as leader.
pub struct Claims {
    trail: Trail,
    member: u64,
    /// The index of the last entry whose events were recorded before this process started.
    recorded: u64,
    started_wall_ms: u64,
    replica: Weak<Replica>,
    tracker: Mutex<Tracker>,
}

/// Facts remembered from earlier entries. Audit events need them, and the current entry's `Outcome`
/// lacks them.
#[derive(Default)]
struct Tracker {
    revision: Revision,
    waiting: BTreeSet<(Token, Bytes)>,
    /// The user of each session. Anonymous sessions are left out.
    principals: BTreeMap<SessionId, String>,
}

impl Claims {
    /// Starts observing the replica, which must not have applied anything yet.
    pub fn follow(trail: Trail, member: u64, recorded: u64, replica: &Arc<Replica>) {
        let claims = Self {
            trail,
            member,
            recorded,
            started_wall_ms: wall_ms(),
            replica: Arc::downgrade(replica),
            tracker: Mutex::default(),
        };
        replica.observe(Arc::new(claims));
    }
}

impl Observer for Claims {
    fn decided(&self, leader: u64, index: u64, entry: &Entry, outcome: &Outcome) {
        let Some(replica) = self.replica.upgrade() else { return };
        let events = self.tracker.lock().events(&replica, entry, outcome);
        // After a restore, the stored index may belong to another log. An entry that this process
        // has stamped is new at any index.
        let is_new = index > self.recorded || entry.wall_ms >= self.started_wall_ms;
        if leader == self.member && is_new && !events.is_empty() {
            self.trail.record_entry(index, events);
        }
    }

    fn installed(&self, _index: u64, state: &State) {
        *self.tracker.lock() = Tracker::of(state);
    }
}

impl Tracker {
    fn of(state: &State) -> Self {
        let revision = state.read(&Stats).unwrap_or_default().revision;
        let waiters =
            state.contended_queues_in(&Span::From(Bytes::new())).flat_map(|queue| queue.claims().skip(queue.owning()));
        let waiting = waiters.map(|claim| (claim.token, claim.key.clone())).collect();
        let with_user = state.session_refs().filter(|session| !session.principal().is_empty());
        let principals = with_user.map(|session| (session.id, session.principal().to_owned())).collect();
        Self { revision, waiting, principals }
    }

    /// Returns an entry's audit events, sorted by their claims' tokens.
    fn events(&mut self, replica: &Replica, entry: &Entry, outcome: &Outcome) -> Vec<Event> {
        let Effects { waits, closed } = self.effects(replica, entry, outcome);
        let mut events = Vec::new();
        let event = |event, why, of: &Grant, principals: &BTreeMap<SessionId, String>| Event {
            wall_ms: entry.wall_ms,
            event,
            why,
            principal: Some(principals.get(&of.session).cloned().unwrap_or_default()),
            lock: Some(of.name.clone()),
            session: Some(of.session),
            token: Some(of.token),
            revision: Some(outcome.revision),
            ..Event::default()
        };
        for claim in waits {
            if self.waiting.insert((claim.token, claim.key.clone())) {
                events.push(event("lock.waits", None, &claim, &self.principals));
            }
        }
        for claim in &outcome.granted {
            let waited = self.waiting.remove(&(claim.token, claim.key.clone()));
            events.push(event(if waited { "lock.granted" } else { "lock.taken" }, None, claim, &self.principals));
        }
        for (claim, hold) in outcome.ended.iter().zip(ended::holds(entry, outcome)) {
            self.waiting.remove(&(claim.token, claim.key.clone()));
            let (kind, why) = names(&hold);
            let by = hold.was_ended_by_another().then(|| String::from_utf8_lossy(hold.by).into_owned());
            events.push(Event { by, what: remark(&hold), ..event(kind, Some(why), claim, &self.principals) });
        }
        events.extend(lost_sessions(entry, outcome));
        for session in closed.iter().chain(&outcome.expired) {
            self.principals.remove(session);
        }
        self.revision = outcome.revision;
        // Sort by token, so that the release of a claim is recorded before the grant to the next
        // claim.
        events.sort_by_key(|event| event.token);
        events
    }

    fn effects(&mut self, replica: &Replica, entry: &Entry, outcome: &Outcome) -> Effects {
        let mut effects = Effects::default();
        for (request, reply) in entry.requests.iter().zip(&outcome.replies) {
            match (&request.command, reply) {
                (Command::OpenSession(opened), Ok(Reply::SessionOpened { id, .. })) if !opened.principal.is_empty() => {
                    self.principals.insert(*id, opened.principal.clone());
                }
                (Command::CloseSession { id }, Ok(Reply::SessionClosed { .. })) => {
                    effects.closed.insert(*id);
                }
                // A retry is answered with the claim from its first attempt, which must not be
                // recorded again. Only a new claim has a token above the previous revision.
                (_, Ok(Reply::Claimed(claim))) if !claim.owner && claim.token > self.revision => {
                    effects.waits.push(grant(&claim.name, &claim.key, claim.session, claim.token));
                }
                (Command::Txn(txn), Ok(Reply::Txn(reply))) if txn.joins_queue() => {
                    self.joined(replica, reply, &mut effects.waits);
                }
                _ => {}
            }
        }
        effects
    }

    /// Collects the waiting claims that a transaction made.
    fn joined(&self, replica: &Replica, reply: &TxnReply, waits: &mut Vec<Grant>) {
        for result in &reply.results {
            match result {
                OpReply::Put { key, .. } => {
                    let claim = replica.read(&ClaimByKey { key: key.clone() }).ok().flatten();
                    let new = claim.filter(|claim| !claim.owner && claim.token > self.revision);
                    waits.extend(new.map(|claim| grant(&claim.name, &claim.key, claim.session, claim.token)));
                }
                OpReply::Txn(inner) => self.joined(replica, inner, waits),
                OpReply::Delete { .. } | OpReply::Range(_) => {}
            }
        }
    }
}

/// The waits that an entry's requests began, and the sessions that they closed.
#[derive(Default)]
struct Effects {
    waits: Vec<Grant>,
    closed: BTreeSet<SessionId>,
}

/// Returns one event for each ZooKeeper session that lost its nodes.
fn lost_sessions(entry: &Entry, outcome: &Outcome) -> Vec<Event> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let mut last = None;
    let firsts = ended::nodes(entry, outcome).filter(|node| last.replace(node.session) != Some(node.session));
    let event = |node: Hold<&[u8]>| Event {
        wall_ms: entry.wall_ms,
        event: "session.lost",
        principal: Some(text(node.user)),
        by: (!node.by.is_empty()).then(|| text(node.by)),
        session: Some(node.session),
        revision: Some(node.revision),
        name: Some(format!("{:.200}", text(node.name))),
        what: remark(&node),
        why: Some(names(&node).1),
        ..Event::default()
    };
    firsts.filter(Hold::is_lost).map(event).collect()
}

/// Returns a job's outcome, or the cause of a loss. The reason for a forced release is in its own
/// event, `lock.forced`.
fn remark(hold: &Hold<&[u8]>) -> Option<String> {
    if let Some(outcome) = hold.outcome {
        return Some(match (outcome.exit_code(), outcome.signal()) {
            (Some(code), _) => format!("exit code {code}"),
            (_, Some(signal)) => format!("signal {signal}"),
            _ => if hold.is_success() == Some(true) { "succeeded" } else { "failed" }.to_owned(),
        });
    }
    let has_one = hold.ending != Ending::Forced && !hold.reason.is_empty();
    has_one.then(|| String::from_utf8_lossy(hold.reason).into_owned())
}

/// Returns the `event` and the `why` of an ended claim. Operators' tools read these names.
fn names(hold: &Hold<&[u8]>) -> (&'static str, &'static str) {
    let why = match hold.ending {
        Ending::Released => "released",
        Ending::Deleted => "deleted",
        Ending::Forced => "forced",
        Ending::Expired => "expired",
        Ending::Closed | Ending::ClosedByForce => "closed",
        Ending::GaveUp => "gave_up",
    };
    match hold.granted_wall_ms {
        None => ("lock.withdrawn", why),
        Some(_) if hold.is_lost() => ("lock.lost", why),
        Some(_) => ("lock.released", why),
    }
}

fn grant(name: &Bytes, key: &Bytes, session: SessionId, token: Token) -> Grant {
    Grant { name: name.clone(), key: key.clone(), session, token }
}

#[cfg(test)]
mod tests {
    use ringfence_proto::v1::job_outcome::Outcome;

    use super::*;

    #[test]
    fn a_remark_gives_the_outcome_or_else_the_holders_cause() {
        for (outcome, ending, reason, expected) in [
            (Some(Outcome::ExitCode(3)), Ending::Released, "", Some("exit code 3")),
            (Some(Outcome::Signal(9)), Ending::Released, "", Some("signal 9")),
            (Some(Outcome::Succeeded(true)), Ending::Released, "", Some("succeeded")),
            (Some(Outcome::Succeeded(false)), Ending::Released, "", Some("failed")),
            (None, Ending::GaveUp, "unreachable", Some("unreachable")),
            (None, Ending::Forced, "it hangs", None),
            (None, Ending::Released, "", None),
        ] {
            let hold = Hold {
                name: &b"job"[..],
                owner: b"",
                user: b"",
                by: b"",
                reason: reason.as_bytes(),
                value: b"",
                session: SessionId(1),
                token: 1,
                ttl_ms: 1000,
                claimed_wall_ms: 1,
                granted_wall_ms: Some(1),
                ended_wall_ms: 2,
                revision: 2,
                ending,
                outcome: outcome.map(Into::into),
                is_public_node: false,
            };
            assert_eq!(remark(&hold).as_deref(), expected);
        }
    }
}
