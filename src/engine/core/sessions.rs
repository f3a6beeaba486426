//! The sessions, and when each is over.
//!
//! Invariants:
//!
//! - Every session stands once in the order of deadlines, and its TTL once among the TTLs.
//! - A session's keys are exactly the live keys that are bound to it, claims included.
//! - Deadlines move only forward, and are at most a TTL ahead of the clock: it never goes back, and
//!   a TTL never changes.

use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};

use crate::command::{SessionId, SessionKind};
use crate::levels::LEVEL_TREE;
use crate::refusal::Refusal;
use crate::retry::{FirstReply, Retries};

/// See the module.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sessions {
    by_id: OrdMap<SessionId, Arc<Session>>,
    deadlines: OrdSet<(u64, SessionId)>,
    /// How many sessions have each TTL.
    ttls: OrdMap<u64, u64>,
    /// About the memory that they take; see [`Session::memory`].
    pub memory: u64,
    /// How many are attached to a connection.
    pub attached: usize,
}

/// Part of [`Session::memory`] beside what it remembers. Most of it are the maps of its keys and
/// replies, which take as much for one as for ten.
const SESSION_BYTES: usize = 1280;

/// The deadline of a closed session whose last keys aren't deleted yet.
pub(crate) const CLOSED_MS: u64 = 0;

/// One session.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    pub owner: Arc<str>,
    pub ttl_ms: u64,
    pub deadline_ms: u64,
    pub opened_wall_ms: u64,
    /// Live keys bound to it.
    pub keys: OrdSet<Bytes>,
    pub retries: Retries,
    /// See [`crate::OpenSession`], as the next ones.
    pub principal: Arc<str>,
    pub kind: SessionKind,
    pub password: Arc<[u8]>,
    /// The connection that was attached last; 0 if the session isn't of that kind.
    pub connection: u64,
}

impl Session {
    /// Whether it keeps only the answers of its last entry. That suffices for a connection, which
    /// has one group of writes in flight.
    pub fn keeps_last_entry(&self, level: u32) -> bool {
        self.kind == SessionKind::Attached && level >= LEVEL_TREE
    }

    /// As [`Retries::recall`], and refuses a number whose answer was dropped with its entry's.
    pub fn recall(&self, sequence: u64, command: u64, level: u32) -> Result<Option<&FirstReply>, Refusal> {
        let first = self.retries.recall(sequence, command)?;
        if first.is_none() && self.keeps_last_entry(level) && sequence <= self.retries.highest {
            let oldest = self.retries.iter().next().map_or(self.retries.highest, |(oldest, _)| oldest);
            return Err(Refusal::SequenceTooOld { sequence, oldest });
        }
        Ok(first)
    }

    /// About the memory that it takes without its keys, which count what a bond takes.
    fn memory(&self) -> u64 {
        (SESSION_BYTES + self.owner.len() + self.principal.len() + self.password.len()) as u64 + self.retries.memory()
    }
}

impl Sessions {
    pub fn get(&self, id: SessionId) -> Option<&Session> {
        self.by_id.get(&id).map(|session| &**session)
    }

    /// For changing keys; deadlines are moved by [`Self::renew`], and retries changed by
    /// [`Self::retries`].
    pub fn get_mut(&mut self, id: SessionId) -> Option<&mut Session> {
        self.by_id.get_mut(&id).map(Arc::make_mut)
    }

    /// Changes what a session remembers, if it is there.
    pub fn retries<T>(&mut self, id: SessionId, change: impl FnOnce(&mut Retries) -> T) -> Option<T> {
        let retries = &mut self.get_mut(id)?.retries;
        let before = retries.memory();
        let changed = change(retries);
        let after = retries.memory();
        self.memory = (self.memory + after).saturating_sub(before);
        Some(changed)
    }

    /// A session that may act at this time.
    ///
    /// # Errors
    /// [`Refusal::SessionUnknown`], [`Refusal::SessionExpired`].
    pub fn alive(&self, id: SessionId, clock_ms: u64) -> Result<&Session, Refusal> {
        let session = self.get(id).ok_or(Refusal::SessionUnknown(id))?;
        if session.deadline_ms <= clock_ms {
            return Err(Refusal::SessionExpired(id));
        }
        Ok(session)
    }

    pub fn insert(&mut self, id: SessionId, session: Session) {
        debug_assert!(self.get(id).is_none(), "an id is used once");
        self.deadlines.insert((session.deadline_ms, id));
        *self.ttls.entry(session.ttl_ms).or_insert(0) += 1;
        self.memory += session.memory();
        self.attached += usize::from(session.kind == SessionKind::Attached);
        self.by_id.insert(id, Arc::new(session));
    }

    /// Takes a session out. Its keys must be gone.
    pub fn remove(&mut self, id: SessionId) {
        let Some(session) = self.by_id.remove(&id) else {
            return;
        };
        debug_assert!(session.keys.is_empty(), "keys go before their session");
        self.memory = self.memory.saturating_sub(session.memory());
        self.attached -= usize::from(session.kind == SessionKind::Attached);
        self.deadlines.remove(&(session.deadline_ms, id));
        let same = self.ttls.get(&session.ttl_ms).copied().unwrap_or(0);
        if same > 1 {
            self.ttls.insert(session.ttl_ms, same - 1);
        } else {
            self.ttls.remove(&session.ttl_ms);
        }
    }

    /// Moves the deadline of a living session to the clock plus its TTL, and gives the TTL.
    pub fn renew(&mut self, id: SessionId, clock_ms: u64) -> Option<u64> {
        let session = self.alive(id, clock_ms).ok()?;
        let (ttl_ms, before_ms) = (session.ttl_ms, session.deadline_ms);
        let deadline_ms = clock_ms.saturating_add(ttl_ms);
        debug_assert!(deadline_ms >= before_ms, "deadlines move only forward");
        if deadline_ms != before_ms {
            self.deadlines.remove(&(before_ms, id));
            self.deadlines.insert((deadline_ms, id));
            self.get_mut(id)?.deadline_ms = deadline_ms;
        }
        Some(ttl_ms)
    }

    /// Marks a session as closed. It is due from now on, so the next entries delete its keys.
    pub fn close(&mut self, id: SessionId) {
        let Some(session) = self.get_mut(id) else { return };
        let before_ms = std::mem::replace(&mut session.deadline_ms, CLOSED_MS);
        self.deadlines.remove(&(before_ms, id));
        self.deadlines.insert((CLOSED_MS, id));
    }

    /// The session that is over first, with its deadline; of equal deadlines the lower id.
    pub fn next_deadline(&self) -> Option<(u64, SessionId)> {
        self.deadlines.get_min().copied()
    }

    pub fn ttl_ms_min(&self) -> Option<u64> {
        self.ttls.get_min().map(|(ttl_ms, _)| *ttl_ms)
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// In the order of ids.
    pub fn iter(&self) -> impl Iterator<Item = (SessionId, &Session)> + Send + '_ {
        self.by_id.iter().map(|(id, session)| (*id, &**session))
    }

    /// Those with greater ids, in order.
    pub fn above(&self, after: u64) -> impl Iterator<Item = (SessionId, &Session)> {
        let from = after.checked_add(1).map(SessionId);
        from.into_iter().flat_map(|from| self.by_id.range(from..)).map(|(id, session)| (*id, &**session))
    }

    /// Checks the invariants of the module, except for the keys, which the state compares with the
    /// keyspace. O(n log n).
    ///
    /// # Errors
    /// Which one is broken.
    pub fn verify(&self, clock_ms: u64, retry_bytes_max: usize) -> Result<(), String> {
        let mut ttls = OrdMap::<u64, u64>::new();
        let memory: u64 = self.iter().map(|(_, session)| session.memory()).sum();
        if memory != self.memory {
            return Err(format!("sessions take {memory} bytes of memory, counted as {}", self.memory));
        }
        let attached = self.iter().filter(|(_, session)| session.kind == SessionKind::Attached).count();
        if attached != self.attached {
            return Err(format!("{attached} sessions are attached, counted as {}", self.attached));
        }
        for (id, session) in self.iter() {
            if !self.deadlines.contains(&(session.deadline_ms, id)) {
                return Err(format!("session {id} is missing among the deadlines"));
            }
            if session.deadline_ms > clock_ms.saturating_add(session.ttl_ms) {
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
