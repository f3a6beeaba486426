//! The sessions and their deadlines.
//!
//! Invariants:
//!
//! - Every session appears once in the deadline index, and is counted once in the index of TTLs
//!   and once for its owner.
//! - A session's key list holds exactly the live keys that are bound to the session, including
//!   claims with their tokens.
//! - A renewal only moves a deadline forward, and a deadline is at most one TTL ahead of the clock.
//!   Both hold because the clock never goes back and a session's TTL never changes.

pub(crate) mod bound_keys;
pub(crate) mod ends;
pub(crate) mod expiry;
pub(crate) mod first_reply;
pub(crate) mod holders;
mod kept;
pub(crate) mod lifecycle;
pub(crate) mod owners;
mod restore_wait;
pub(crate) mod retry;
pub(crate) mod single_writes;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use self::bound_keys::BoundKeys;
use self::first_reply::FirstReply;
use self::kept::KeptReplies;
use self::owners::{Counted, Owners};
use self::retry::Retries;
use crate::command::{OpenSession, Opener, SessionId, SessionKind};
use crate::levels::LEVEL_TREE;
use crate::limits::EVICTIONS_PER_REQUEST_MAX;
use crate::refusal::Refusal;

/// All sessions, indexed by id and by deadline.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Sessions {
    by_id: OrdMap<SessionId, Timed>,
    deadlines: OrdSet<(u64, SessionId)>,
    /// How many sessions have each TTL.
    ttls: OrdMap<u64, u64>,
    /// The sessions' approximate memory use; see [`Session::memory`].
    memory: u64,
    kept: KeptReplies,
    pub owners: Owners,
    /// The number of attached sessions.
    pub attached: usize,
}

/// The fixed overhead per session in [`Session::memory`]. Most of this overhead comes from the maps
/// of keys and replies, because a map takes as much memory for one item as for ten.
const SESSION_BYTES: usize = 1280;

/// The deadline that marks a session as closed while some of its keys remain to be deleted.
pub(crate) const CLOSED_MS: u64 = 0;

/// A session, beside all that its renewal needs. So a renewal never reads the session, and doesn't
/// copy it while a clone of the state exists.
#[derive(Clone, Debug, PartialEq)]
struct Timed {
    deadline_ms: u64,
    /// A copy of the session's TTL, which never changes.
    ttl_ms: u64,
    session: Arc<Session>,
}

/// One session.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Session {
    pub owner: Arc<str>,
    pub ttl_ms: u64,
    pub opened_wall_ms: u64,
    /// The live keys bound to the session.
    pub keys: BoundKeys,
    pub retries: Retries,
    /// The principal that opened the session. For this field and the next four, see
    /// [`crate::OpenSession`].
    pub principal: Arc<str>,
    pub opener: Option<Opener>,
    pub kind: SessionKind,
    pub password: Arc<[u8]>,
    /// The connection that was last attached; 0 if this isn't an attached session.
    pub connection: u64,
}

impl Session {
    /// Creates a session without keys or remembered replies.
    pub fn new(opened: &OpenSession, opened_wall_ms: u64) -> Self {
        Self {
            owner: Arc::from(opened.owner.as_str()),
            ttl_ms: opened.ttl_ms,
            opened_wall_ms,
            keys: BoundKeys::default(),
            retries: Retries::default(),
            // Empty defaults share one allocation.
            principal: if opened.principal.is_empty() { Arc::default() } else { Arc::from(opened.principal.as_str()) },
            opener: opened.opener,
            kind: opened.kind,
            password: if opened.password.is_empty() { Arc::default() } else { Arc::from(&opened.password[..]) },
            connection: opened.connection,
        }
    }

    /// Whether the session caches only the replies from its most recent log entry. That suffices
    /// for an attached session, whose connection has only one batch of writes in flight.
    pub fn keeps_last_entry(&self, level: u32) -> bool {
        self.kind == SessionKind::Attached && level >= LEVEL_TREE
    }

    /// Looks up a retry's reply like [`Retries::recall`]. In addition, refuses a sequence number
    /// that was used in an earlier log entry, if the replies from that entry have been dropped.
    pub fn recall(&self, sequence: u64, command: u64, level: u32) -> Result<Option<&FirstReply>, Refusal> {
        let first = self.retries.recall(sequence, command)?;
        if first.is_none() && self.keeps_last_entry(level) && sequence <= self.retries.highest {
            let oldest = self.retries.iter().next().map_or(self.retries.highest, |(oldest, _)| oldest);
            return Err(Refusal::SequenceTooOld { sequence, oldest });
        }
        Ok(first)
    }

    fn counted(&self) -> Counted<'_> {
        (self.opener != Some(Opener::Machine)).then_some((&self.principal, &self.owner))
    }

    /// Estimates the session's memory use, excluding its keys. The memory for a key's binding to
    /// the session is counted with the key.
    fn memory(&self) -> u64 {
        (SESSION_BYTES + self.owner.len() + self.principal.len() + self.password.len()) as u64 + self.retries.memory()
    }
}

impl Sessions {
    pub fn get(&self, id: SessionId) -> Option<&Session> {
        self.by_id.get(&id).map(|timed| &*timed.session)
    }

    /// Returns a session with its deadline.
    pub fn with_deadline(&self, id: SessionId) -> Option<(&Session, u64)> {
        self.by_id.get(&id).map(|timed| (&*timed.session, timed.deadline_ms))
    }

    /// Use this method only to change a session's keys or connection. To move the deadline,
    /// use [`Self::renew`]. To change the retry table, use [`Self::retries`].
    pub fn get_mut(&mut self, id: SessionId) -> Option<&mut Session> {
        self.by_id.get_mut(&id).map(|timed| Arc::make_mut(&mut timed.session))
    }

    /// Gives a session another owner.
    pub fn change_owner(&mut self, id: SessionId, principal: &str, opener: Option<Opener>) {
        let Some(timed) = self.by_id.get_mut(&id) else { return };
        let session = Arc::make_mut(&mut timed.session);
        self.owners.remove(session.counted());
        self.memory -= session.memory();
        session.principal = Arc::from(principal);
        session.opener = opener;
        self.memory += session.memory();
        self.owners.add(session.counted());
    }

    /// Changes a session's retry table, and updates the memory count. `None` if the session is
    /// unknown.
    pub fn retries<T>(&mut self, id: SessionId, change: impl FnOnce(&mut Retries) -> T) -> Option<T> {
        let retries = &mut self.get_mut(id)?.retries;
        let (memory_before, bytes_before) = (retries.memory(), retries.bytes());
        let changed = change(retries);
        let (memory, bytes) = (retries.memory(), retries.bytes());
        self.memory = (self.memory + memory).saturating_sub(memory_before);
        self.kept.resize(id, bytes_before, bytes);
        Some(changed)
    }

    /// Evicts replies until those of all sessions together are within their limit.
    pub fn bound_replies(&mut self) {
        for _ in 0..EVICTIONS_PER_REQUEST_MAX {
            let Some(id) = self.kept.must_evict() else { return };
            self.retries(id, Retries::evict_oldest).expect("a session that keeps replies exists");
        }
    }

    /// The memory that counts towards the state's limit.
    pub fn counted_memory(&self) -> u64 {
        self.memory - self.kept.bytes_within_limit()
    }

    /// Returns the session if it exists and hasn't expired.
    ///
    /// # Errors
    /// [`Refusal::SessionUnknown`], [`Refusal::SessionExpired`].
    pub fn alive(&self, id: SessionId, clock_ms: u64) -> Result<&Session, Refusal> {
        let (session, deadline_ms) = self.with_deadline(id).ok_or(Refusal::SessionUnknown(id))?;
        if deadline_ms <= clock_ms {
            return Err(Refusal::SessionExpired(id));
        }
        Ok(session)
    }

    pub fn insert(&mut self, id: SessionId, session: Session, deadline_ms: u64) {
        debug_assert!(self.get(id).is_none(), "an id is used once");
        self.deadlines.insert((deadline_ms, id));
        *self.ttls.entry(session.ttl_ms).or_insert(0) += 1;
        self.memory += session.memory();
        self.kept.resize(id, 0, session.retries.bytes());
        self.owners.add(session.counted());
        self.attached += usize::from(session.kind == SessionKind::Attached);
        self.by_id.insert(id, Timed { deadline_ms, ttl_ms: session.ttl_ms, session: Arc::new(session) });
    }

    /// Removes a session. Its keys must already be deleted.
    pub fn remove(&mut self, id: SessionId) {
        let Some(Timed { deadline_ms, session, .. }) = self.by_id.remove(&id) else {
            return;
        };
        debug_assert!(session.keys.is_empty(), "a session's keys are deleted before the session");
        self.memory = self.memory.saturating_sub(session.memory());
        self.kept.resize(id, session.retries.bytes(), 0);
        self.owners.remove(session.counted());
        self.attached -= usize::from(session.kind == SessionKind::Attached);
        self.deadlines.remove(&(deadline_ms, id));
        let same = self.ttls.get(&session.ttl_ms).copied().unwrap_or(0);
        if same > 1 {
            self.ttls.insert(session.ttl_ms, same - 1);
        } else {
            self.ttls.remove(&session.ttl_ms);
        }
    }

    /// Sets a live session's deadline to `clock_ms` plus the session's TTL, and returns the TTL.
    pub fn renew(&mut self, id: SessionId, clock_ms: u64) -> Option<u64> {
        let timed = self.by_id.get_mut(&id).filter(|timed| timed.deadline_ms > clock_ms)?;
        let deadline_ms = clock_ms.saturating_add(timed.ttl_ms);
        let before_ms = std::mem::replace(&mut timed.deadline_ms, deadline_ms);
        debug_assert!(deadline_ms >= before_ms, "deadlines move only forward");
        if deadline_ms != before_ms {
            self.deadlines.remove(&(before_ms, id));
            self.deadlines.insert((deadline_ms, id));
        }
        Some(timed.ttl_ms)
    }

    /// Marks a session as closed, by moving its deadline into the past. The next entries then
    /// delete its remaining keys, as for an expired session.
    pub fn close(&mut self, id: SessionId) {
        let Some(timed) = self.by_id.get_mut(&id) else { return };
        let before_ms = std::mem::replace(&mut timed.deadline_ms, CLOSED_MS);
        self.deadlines.remove(&(before_ms, id));
        self.deadlines.insert((CLOSED_MS, id));
    }

    /// Returns the earliest deadline and its session. Ties go to the lower id.
    pub fn next_deadline(&self) -> Option<(u64, SessionId)> {
        self.deadlines.get_min().copied()
    }

    pub fn ttl_ms_min(&self) -> Option<u64> {
        self.ttls.get_min().map(|(ttl_ms, _)| *ttl_ms)
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Returns all sessions in id order.
    pub fn iter(&self) -> impl Iterator<Item = (SessionId, &Session)> + Send + '_ {
        self.by_id.iter().map(|(id, timed)| (*id, &*timed.session))
    }

    /// Returns all sessions in id order, each with its deadline.
    pub fn with_deadlines(&self) -> impl Iterator<Item = (SessionId, &Session, u64)> + Send + '_ {
        self.by_id.iter().map(|(id, timed)| (*id, &*timed.session, timed.deadline_ms))
    }

    /// Returns the sessions with ids greater than `after`, in order, each with its deadline.
    pub fn above(&self, after: u64) -> impl Iterator<Item = (SessionId, &Session, u64)> {
        let from = after.checked_add(1).map(SessionId);
        let sessions = from.into_iter().flat_map(|from| self.by_id.range(from..));
        sessions.map(|(id, timed)| (*id, &*timed.session, timed.deadline_ms))
    }

    /// Checks the module's invariants in O(n log n). The sessions' key lists aren't checked here:
    /// `State` compares them with the keyspace.
    ///
    /// # Errors
    /// A description of the broken invariant.
    pub fn verify(&self, clock_ms: u64, retry_bytes_max: usize) -> Result<(), String> {
        let mut ttls = OrdMap::<u64, u64>::new();
        let memory: u64 = self.iter().map(|(_, session)| session.memory()).sum();
        if memory != self.memory {
            return Err(format!("sessions take {memory} bytes of memory, counted as {}", self.memory));
        }
        let mut kept = KeptReplies::default();
        self.iter().for_each(|(id, session)| kept.resize(id, 0, session.retries.bytes()));
        if kept != self.kept {
            return Err("the count of kept replies doesn't match the sessions".to_owned());
        }
        let mut owners = Owners::default();
        self.iter().for_each(|(_, session)| owners.add(session.counted()));
        if owners != self.owners {
            return Err("the owners' counts don't match the sessions".to_owned());
        }
        let attached = self.iter().filter(|(_, session)| session.kind == SessionKind::Attached).count();
        if attached != self.attached {
            return Err(format!("{attached} sessions are attached, counted as {}", self.attached));
        }
        for (id, session, deadline_ms) in self.with_deadlines() {
            if !self.deadlines.contains(&(deadline_ms, id)) {
                return Err(format!("session {id} is missing among the deadlines"));
            }
            if deadline_ms > clock_ms.saturating_add(session.ttl_ms) {
                return Err(format!("session {id} would live longer than its TTL"));
            }
            session.retries.verify(retry_bytes_max).map_err(|broken| format!("session {id}: {broken}"))?;
            *ttls.entry(session.ttl_ms).or_insert(0) += 1;
        }
        if self.deadlines.len() != self.len() || ttls != self.ttls {
            return Err("deadlines or TTLs don't match the sessions".to_owned());
        }
        Ok(())
    }
}
