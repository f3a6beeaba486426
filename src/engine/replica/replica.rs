//! This node's applied state. Only raft's state machine changes it.
//!
//! Invariants:
//!
//! - The applied index only grows, except when [`Replica::install`] replaces the whole state.
//! - Observers see every entry once, in order, with the state already updated.
//! - A task that waits for an entry wakes only after the observers were called for that entry. A
//!   plain read on another thread can see the entry sooner; [`Replica::between_entries`] can't.

#[cfg(madsim)]
#[path = "mistakes.rs"]
mod mistakes;

use std::sync::{
    Arc,
    atomic::{AtomicU32, AtomicU64, Ordering},
};

use parking_lot::RwLock;
use ringfence_core::{
    Entry, Outcome, Refusal, Revision, State,
    access::{InForce, InForceAnswer},
    levels::LEVEL_INSTANCE,
    query::{Memory, MemoryAnswer, Query, Stats, StatsAnswer},
    spill::SpilledBatch,
};

use crate::Waits;

/// A listener for applied entries. The watch hub is one example.
///
/// The calls come from raft's state machine, one at a time, with the state already updated. They
/// must be quick and must not wait: no entry is applied meanwhile.
pub trait Observer: Send + Sync {
    /// Called after the entry with this index was applied.
    fn applied(&self, _index: u64, _outcome: &Outcome) {}
    /// Like `applied`, this is called for each applied entry. It also gets the entry's requests and
    /// the id of the leader that wrote the entry.
    fn decided(&self, _leader: u64, _index: u64, _entry: &Entry, _outcome: &Outcome) {}
    /// Called after the whole state was replaced by a snapshot that covers the log up to this
    /// index.
    fn installed(&self, index: u64, state: &State);
}

/// The applied state, with its observers and waiters.
#[derive(Default)]
pub struct Replica {
    applied: RwLock<Applied>,
    /// A copy of the applied index that is read without the lock.
    index: AtomicU64,
    /// A copy of the feature level that is read without the lock.
    level: AtomicU32,
    /// A copy of the instance id that is read without the lock.
    instance: AtomicU64,
    /// The access rules' status, packed into one atomic because every request reads it. The lowest
    /// bit says whether the rules are enforced, and the higher bits hold their revision.
    rules: AtomicU64,
    /// Held while an entry is applied, so that observers are called one at a time and in order.
    observers: RwLock<Vec<Arc<dyn Observer>>>,
    /// The index and the revision that all observers have seen.
    observed_index: AtomicU64,
    observed_revision: AtomicU64,
    indexes: Waits,
    revisions: Waits,
}

#[derive(Default)]
struct Applied {
    index: u64,
    revision: Revision,
    state: State,
}

impl Replica {
    /// The empty state, with nothing applied.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Adds an observer, which sees only the entries that are applied from now on. Call this before
    /// the node starts.
    pub fn observe(&self, observer: Arc<dyn Observer>) {
        self.observers.write().push(observer);
    }

    /// Applies the entry at this index. `entry` is `None` for blank and membership entries. Only
    /// raft calls this method, in log order.
    pub fn apply(&self, index: u64, entry: Option<&Entry>) -> Outcome {
        self.apply_of(0, index, entry)
    }

    /// Applies an entry like [`Replica::apply`], and tells observers that the member `leader` wrote
    /// it.
    pub fn apply_of(&self, leader: u64, index: u64, entry: Option<&Entry>) -> Outcome {
        let observers = self.observers.write();
        let (outcome, revision) = {
            let mut applied = self.applied.write();
            let outcome = entry.map(|entry| applied.state.apply(entry)).unwrap_or_default();
            if entry.is_some() {
                applied.revision = outcome.revision;
                self.publish(&applied.state);
            }
            if let Some(level) = outcome.level {
                self.level.store(level, Ordering::Release);
            }
            applied.index = index;
            self.index.store(index, Ordering::Release);
            (outcome, applied.revision)
        };
        for observer in observers.iter() {
            observer.applied(index, &outcome);
            if let Some(entry) = entry {
                observer.decided(leader, index, entry, &outcome);
            }
        }
        self.wake_waiters(index, revision);
        outcome
    }

    /// Replaces the whole state with a snapshot's. Only raft calls this: at startup with the newest
    /// snapshot file, and when the leader sends a snapshot.
    pub fn install(&self, index: u64, state: State) {
        let observers = self.observers.write();
        let StatsAnswer { revision, level, .. } = state.read(&Stats).unwrap_or_default();
        let former = {
            let mut applied = self.applied.write();
            self.level.store(level, Ordering::Release);
            let former = std::mem::replace(&mut *applied, Applied { index, revision, state: state.clone() });
            self.publish(&state);
            self.index.store(index, Ordering::Release);
            former
        };
        for observer in observers.iter() {
            observer.installed(index, &state);
        }
        self.wake_waiters(index, revision);
        // Freeing a large state takes long, so no reader may wait for it.
        drop(observers);
        drop(former);
    }

    fn wake_waiters(&self, index: u64, revision: Revision) {
        self.observed_index.store(index, Ordering::Release);
        self.observed_revision.store(revision, Ordering::Release);
        self.indexes.reached(index);
        self.revisions.reached(revision);
    }

    /// Copies the instance id and the rules' revision into the atomics that requests read without
    /// the lock.
    fn publish(&self, state: &State) {
        let InForceAnswer { rules, enforced } = state.read(&InForce).unwrap_or_default();
        self.rules.store(rules << 1 | u64::from(enforced), Ordering::Release);
        self.instance.store(state.instance(), Ordering::Release);
    }

    /// Returns the revision of the current access rules, and whether they are enforced. When the
    /// rules change, the returned value is updated before any observer is called.
    pub fn rules(&self) -> InForceAnswer {
        let rules = self.rules.load(Ordering::Acquire);
        InForceAnswer { rules: rules >> 1, enforced: rules & 1 == 1 }
    }

    /// Answers a query from the applied state, however stale that is.
    ///
    /// The query runs on a clone of the state, so that a long read never delays applying.
    ///
    /// # Errors
    /// The query's [`Refusal`].
    pub fn read<Q: Query>(&self, query: &Q) -> Result<Q::Answer, Refusal> {
        let state = self.applied.read().state.clone();
        state.read(query)
    }

    /// Calls `look` with the applied state. Unlike [`Replica::state`] it clones nothing, but no
    /// entry is applied meanwhile, so `look` must be quick. An observer may call it.
    pub fn peek<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.applied.read().state)
    }

    /// Frees the memory of up to `versions_max` key versions that were already written to a file;
    /// see [`State::spill`]. Returns whether more such versions are left.
    pub fn spill(&self, spilled: &mut SpilledBatch, versions_max: usize) -> bool {
        self.applied.write().state.spill(spilled, versions_max)
    }

    /// Estimates the state's memory use.
    pub fn memory(&self) -> MemoryAnswer {
        self.applied.read().state.read(&Memory).unwrap_or_default()
    }

    /// Returns the index of the last applied entry, and a clone of the state. The clone is cheap,
    /// because the maps share structure.
    pub fn state(&self) -> (u64, State) {
        let applied = self.applied.read();
        (applied.index, applied.state.clone())
    }

    /// Calls `action` with the state and its revision, while no entry is being applied. Observers
    /// have seen everything in that state. No further entry is applied until `action` returns, so
    /// `action` must be quick.
    pub fn between_entries<T>(&self, action: impl FnOnce(State, Revision) -> T) -> T {
        let _no_entry_is_applied = self.observers.read();
        let applied = self.applied.read();
        let (state, revision) = (applied.state.clone(), applied.revision);
        drop(applied);
        action(state, revision)
    }

    /// The index of the last applied entry, if an entry is being applied now. Never blocks.
    pub fn busy_at(&self) -> Option<u64> {
        self.observers.is_locked_exclusive().then(|| self.applied())
    }

    /// Index of the last entry that was applied; 0 before the first.
    pub fn applied(&self) -> u64 {
        self.index.load(Ordering::Acquire)
    }

    /// The cluster's feature level, according to the entries applied on this member.
    pub fn level(&self) -> u32 {
        self.level.load(Ordering::Acquire)
    }

    /// The cluster's instance id; 0 until this member has applied the entry that sets it.
    pub fn instance(&self) -> u64 {
        self.instance.load(Ordering::Acquire)
    }

    /// Whether the cluster was just founded or restored, and still waits for its instance id. An
    /// old cluster below `LEVEL_INSTANCE` has no id either.
    pub fn is_new(&self) -> bool {
        self.instance() == 0 && !(1..LEVEL_INSTANCE).contains(&self.level())
    }

    /// Whether the cluster was restored, and still waits for its instance id. Any other cluster
    /// gets its id with that id's level.
    pub fn is_newly_restored(&self) -> bool {
        self.level() >= LEVEL_INSTANCE && self.instance() == 0
    }

    /// The state's running hash.
    pub fn hash(&self) -> u64 {
        self.applied.read().state.hash()
    }

    /// The newest revision that was applied; 0 before the first.
    pub fn revision(&self) -> Revision {
        self.applied.read().revision
    }

    /// Waits until the entry at this index is applied. Cancel safe. There is no timeout, so the
    /// caller must add one.
    pub async fn wait_applied(&self, index: u64) {
        self.indexes.wait(index, || self.observed_index.load(Ordering::Acquire)).await;
    }

    /// Waits until this revision is applied. Cancel safe. There is no timeout, so the caller must
    /// add one.
    pub async fn wait_revision(&self, revision: Revision) {
        self.revisions.wait(revision, || self.observed_revision.load(Ordering::Acquire)).await;
    }
}
