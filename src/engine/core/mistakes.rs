//! The longer planted mistakes of the state. [`ringfence_probes::Bug`] describes each.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;
use ringfence_probes::plant;

use crate::claims::queues::Queue;
use crate::command::{Mode, SessionId, Token, Which};
use crate::ids::Revision;
use crate::keyspace::{Keyspace, PackedVersion};
use crate::limits::TTL_MS_MIN;
use crate::query::Range;
use crate::step::Step;
use crate::{Refusal, Reply};

thread_local! {
    /// The oldest revision of each snapshot that was loaded in this world.
    static LOST: RefCell<BTreeSet<Revision>> = const { RefCell::new(BTreeSet::new()) };
    /// The sessions that the current entry may renew although they expire in it.
    static OVERLOOKED: RefCell<Vec<SessionId>> = const { RefCell::new(Vec::new()) };
}

/// For `HashMapOrder`.
#[allow(clippy::disallowed_types, reason = "that is the mistake")]
pub(crate) fn in_some_order<T: Eq + std::hash::Hash>(keys: impl Iterator<Item = T>) -> Vec<T> {
    plant!(HashMapOrder => return keys.collect::<std::collections::HashSet<_>>().into_iter().collect());
    keys.collect()
}

/// For `PredecessorMissed`.
pub(crate) fn is_missed(range: &Range, queue: &Queue, token: Token) -> bool {
    plant!(PredecessorMissed) && range.descending && queue.is_owner(token)
}

/// For `TokenResetBySnapshot`.
pub(crate) fn forget_revision(keyspace: &mut Keyspace) {
    keyspace.revision = keyspace.live().map(PackedVersion::mod_revision).max().unwrap_or(0);
}

/// For `OldestRevisionRefused`. The newest revision stays readable.
pub(crate) fn refuse_oldest(keyspace: &Keyspace, requested: Revision) -> Result<(), Refusal> {
    if requested == keyspace.compacted && (1..keyspace.revision).contains(&requested) {
        return Err(Refusal::RevisionCompacted { requested, compacted: keyspace.compacted });
    }
    Ok(())
}

/// For `OldestVersionMissing`, when a snapshot is loaded.
pub(crate) fn lose_oldest(keyspace: &Keyspace) {
    LOST.with_borrow_mut(|lost| lost.insert(keyspace.compacted));
}

/// For `OldestVersionMissing`, when a revision is read.
pub(crate) fn skip_lost(keyspace: &Keyspace, requested: Revision) -> Revision {
    let is_oldest = requested == keyspace.compacted && (1..keyspace.revision).contains(&requested);
    requested + u64::from(is_oldest && LOST.with_borrow(|lost| lost.contains(&requested)))
}

/// For `PageBeginsWithLast`.
pub(crate) fn inclusive(start: Bound<&[u8]>) -> Bound<&[u8]> {
    match start {
        Bound::Excluded(last) => Bound::Included(last),
        start => start,
    }
}

impl Queue {
    /// For `ReaderOvertakesWriter`: the readers that wait while other readers own the lock.
    pub(crate) fn overtakers(&self) -> impl Iterator<Item = Token> {
        let is_shared = self.owners() > 0 && self.iter().next().is_some_and(|(_, first)| first.mode == Mode::Shared);
        self.waiters().filter(move |(_, queued)| is_shared && queued.mode == Mode::Shared).map(|(token, _)| token)
    }
}

impl Step<'_> {
    /// For `ExpiredSessionRenewed`, before sessions expire.
    pub(crate) fn overlook_due_sessions(&self) {
        let due = self.state.sessions.with_deadlines().filter(|(.., deadline_ms)| *deadline_ms == self.state.clock_ms);
        OVERLOOKED.set(due.skip(1).map(|(id, ..)| id).collect());
    }

    /// For `ExpiredSessionRenewed`: the TTL to report for a dead session.
    pub(crate) fn renew_overlooked(&self, id: SessionId) -> Option<u64> {
        let is_overlooked = OVERLOOKED.with_borrow(|overlooked| overlooked.contains(&id));
        (is_overlooked && self.outcome.expired.contains(&id)).then_some(TTL_MS_MIN)
    }

    /// For `ReleaseFreesSuccessor`: whether the token has left a queue that still exists.
    pub(crate) fn is_gone(&self, name: &[u8], which: &Which) -> bool {
        let Which::Token(token) = which else { return false };
        self.state.queues.get(name).is_some_and(|queue| queue.get(*token).is_none())
    }

    /// For `ReleaseFreesSuccessor`.
    pub(crate) fn free_first(&mut self, name: &Bytes) -> Result<Reply, Refusal> {
        let first = self.state.queues.get(name).and_then(|queue| queue.iter().next());
        self.force_release(name, first.map_or(0, |(token, _)| token))
    }

    /// For `DeletedClaimHasNoHeir`.
    pub(crate) fn is_ownerless(&self, name: &[u8]) -> bool {
        self.state.queues.get(name).is_some_and(|queue| queue.owners() == 0 && queue.waiting() > 0)
    }
}
