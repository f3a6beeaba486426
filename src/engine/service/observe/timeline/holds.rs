//! The history of all locks, built from the applied log. A hold is the record of an ended claim.
//!
//! Applying an entry only appends to a chunk. A background task later prunes each lock to its
//! newest hundred holds, so that one busy lock doesn't push out the history of the others.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use parking_lot::Mutex;
use ringfence_core::{Entry, Outcome, State, levels::LEVEL_OUTCOMES, query::Stats};
use ringfence_replica::Observer;
use xxhash_rust::xxh3::xxh3_64;

use super::chunk::Chunk;
use crate::{
    ended::{self, Hold},
    observe::losses::intake::Intake,
    proposer::wall_ms,
};

/// The number of holds kept per lock. Claims that ended while still waiting are counted separately,
/// with the same limit.
pub(super) const HOLDS_PER_LOCK: usize = 100;
/// Maximum number of chunks, for all locks together. A chunk takes 96 KiB. Beyond this number, the
/// oldest chunk is dropped.
pub(super) const CHUNKS_MAX: usize = 200;
/// Pruning runs after this many new chunks. It runs this rarely so that it visits each hold only a
/// few times.
const CHUNKS_PER_THINNING: usize = CHUNKS_MAX / 4;

/// Maximum number of chunks of ZooKeeper's nodes. Their names rarely repeat, so they aren't pruned.
const NODE_CHUNKS_MAX: usize = 20;

/// Records every claim that ends, or else every node that ends with its session.
#[derive(Default)]
pub(crate) struct Holds(Mutex<Log>);

#[derive(Default)]
struct Log {
    is_of_nodes: bool,
    /// The full chunks, oldest first.
    full: VecDeque<Arc<Chunk>>,
    open: Chunk,
    chunks_since_thinning: usize,
    /// The start of the history: holds that ended earlier may be missing. `None` until an entry is
    /// applied.
    since_wall_ms: Option<u64>,
    losses: Intake,
}

impl Observer for Holds {
    fn decided(&self, leader: u64, _index: u64, entry: &Entry, outcome: &Outcome) {
        // The entry that readmits a member has no time.
        if entry.wall_ms == 0 && outcome.changes.is_empty() {
            return;
        }
        let stamped = (entry.wall_ms == 0).then(|| Entry { wall_ms: wall_ms(), ..entry.clone() });
        let entry = stamped.as_ref().unwrap_or(entry);
        let mut log = self.0.lock();
        log.since_wall_ms.get_or_insert(entry.wall_ms);
        log.losses.applied(entry.wall_ms, outcome.revision);
        // A new cluster raises its level before any lock is held.
        if outcome.level == Some(LEVEL_OUTCOMES) && outcome.revision > 1 {
            log.losses.outcomes_begin(entry.wall_ms);
        }
        if log.is_of_nodes {
            for node in ended::nodes(entry, outcome) {
                log.push(&node);
                log.losses.node_ended(&node, leader);
            }
        } else {
            for hold in ended::holds(entry, outcome) {
                log.push(&hold);
                log.losses.ended(&hold, leader);
            }
        }
    }

    fn installed(&self, _index: u64, state: &State) {
        let mut log = self.0.lock();
        log.since_wall_ms = None;
        log.losses.skipped_to(wall_ms(), state.read(&Stats).unwrap_or_default().revision);
    }
}

impl Log {
    fn push(&mut self, hold: &Hold<&[u8]>) {
        if let Some(full) = self.open.push(hold) {
            self.full.push_back(Arc::new(full));
            self.chunks_since_thinning += 1;
            self.trim();
        }
    }

    fn trim(&mut self) {
        let chunks_max = if self.is_of_nodes { NODE_CHUNKS_MAX } else { CHUNKS_MAX };
        for dropped in self.full.drain(..self.full.len().saturating_sub(chunks_max)) {
            self.since_wall_ms = self.since_wall_ms.map(|since_ms| since_ms.max(dropped.last_wall_ms()));
        }
    }
}

impl Holds {
    pub(super) fn of_nodes() -> Self {
        Self(Mutex::new(Log { is_of_nodes: true, ..Log::default() }))
    }

    /// Gives access to the new losses. No entry is applied meanwhile.
    pub(super) fn losses<T>(&self, access: impl FnOnce(&mut Intake) -> T) -> T {
        access(&mut self.0.lock().losses)
    }

    /// Returns a snapshot of the history, so that readers don't hold the mutex and delay the
    /// applying of entries. The snapshot shares the full chunks, and copies the chunk that is still
    /// being filled.
    pub fn snapshot(&self) -> HoldsSnapshot {
        let log = self.0.lock();
        HoldsSnapshot {
            chunks: log.full.iter().cloned().chain([Arc::new(log.open.clone())]).collect(),
            since_wall_ms: log.since_wall_ms.unwrap_or_else(wall_ms),
        }
    }

    pub(super) fn needs_thinning(&self) -> bool {
        self.0.lock().chunks_since_thinning >= CHUNKS_PER_THINNING
    }

    /// Prunes each lock's holds to `HOLDS_PER_LOCK`. Call it on a blocking thread.
    pub(super) fn thin(&self) {
        let old = {
            let mut log = self.0.lock();
            log.chunks_since_thinning = 0;
            log.full.clone()
        };
        let (Some(last), Some(thinned)) = (old.back(), thinned(&old)) else { return };
        let mut log = self.0.lock();
        // Chunks may have been added or dropped while the mutex was unlocked.
        if let Some(position) = log.full.iter().position(|chunk| Arc::ptr_eq(chunk, last)) {
            let newer = log.full.split_off(position + 1);
            log.full = thinned.into_iter().chain(newer).collect();
            log.trim();
        }
    }
}

/// Repacks the chunks without the excess holds of busy locks. Returns `None`, and skips the work,
/// if the newest `CHUNKS_PER_THINNING` chunks contain no excess holds.
fn thinned(chunks: &VecDeque<Arc<Chunk>>) -> Option<Vec<Arc<Chunk>>> {
    let (mut counts, mut kept, mut has_surplus) = (HashMap::<u64, [usize; 2]>::new(), Vec::new(), false);
    for (age, chunk) in chunks.iter().rev().enumerate() {
        if age == CHUNKS_PER_THINNING && !has_surplus {
            return None;
        }
        for (hash, hold) in chunk.newest_first(|_| true) {
            let count = &mut counts.entry(hash).or_default()[usize::from(hold.granted_wall_ms.is_some())];
            *count += 1;
            if *count <= HOLDS_PER_LOCK {
                kept.push(hold);
            } else {
                has_surplus = true;
            }
        }
    }
    let mut open = Chunk::default();
    let mut packed: Vec<_> = kept.iter().rev().filter_map(|hold| open.push(hold)).map(Arc::new).collect();
    packed.push(Arc::new(open));
    Some(packed)
}

pub(crate) struct HoldsSnapshot {
    pub(super) chunks: Vec<Arc<Chunk>>,
    pub(super) since_wall_ms: u64,
}

#[derive(Debug, Default)]
pub struct LockHistory<'a> {
    /// The most recent holds, newest first.
    pub holds: Vec<Hold<&'a [u8]>>,
    /// The most recent claims that ended without ever getting the lock, newest first.
    pub gave_up: Vec<Hold<&'a [u8]>>,
    /// The start of the history. Holds that ended earlier may be missing.
    pub since_wall_ms: u64,
}

impl HoldsSnapshot {
    pub(super) fn newest_first(&self) -> impl Iterator<Item = Hold<&[u8]>> {
        self.chunks.iter().rev().flat_map(|chunk| chunk.newest_first(|_| true)).map(|(_, hold)| hold)
    }

    pub fn of(&self, name: &[u8]) -> LockHistory<'_> {
        let wanted = xxh3_64(name);
        let mut history = LockHistory { since_wall_ms: self.since_wall_ms, ..LockHistory::default() };
        let found = self.chunks.iter().rev().flat_map(|chunk| chunk.newest_first(move |hash| hash == wanted));
        for (_, hold) in found.filter(|(_, hold)| hold.name == name) {
            match hold.granted_wall_ms {
                Some(_) => history.holds.push(hold),
                None if history.gave_up.len() < HOLDS_PER_LOCK => history.gave_up.push(hold),
                None => {}
            }
            if history.holds.len() == HOLDS_PER_LOCK {
                history.since_wall_ms = history.since_wall_ms.max(hold.granted_wall_ms.unwrap_or(0));
                break;
            }
        }
        history
    }
}

impl LockHistory<'_> {
    /// The median time for which the lock was held.
    pub fn usual_hold_ms(&self) -> Option<u64> {
        let held_ms = |hold: &Hold<_>| Some(hold.ended_wall_ms.saturating_sub(hold.granted_wall_ms?));
        let mut times: Vec<u64> = self.holds.iter().filter_map(held_ms).collect();
        times.sort_unstable();
        times.get(times.len().checked_sub(1)? / 2).copied()
    }
}
