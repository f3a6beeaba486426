//! Tracks which lock names clients use as elections.
//!
//! The state doesn't distinguish elections from locks. So the member that serves a campaign marks
//! the name as an election, and members share their marks for as long as the name has claims.
//! A leader doesn't campaign again after a restart, so the keeper saves the marks.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::{Span, State};
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

/// Maximum number of marked names. This keeps a report to another member within about 400 KB.
/// Further elections are shown as locks.
const MARKS_MAX: usize = 50_000;
/// How long a mark is kept while its name has no claims. A campaign marks the name shortly before
/// it makes its claim, and the mark must not expire in between.
const GRACE: Duration = Duration::from_secs(15);

/// The names that are marked as elections, keyed by their hashes.
#[derive(Default)]
pub(crate) struct Elections(Mutex<BTreeMap<u64, Mark>>);

struct Mark {
    seen: Instant,
    /// Whether this member itself saw the campaign, or saw claims on the name. A member shares only
    /// its confirmed marks; otherwise members would keep each other's marks alive forever.
    is_confirmed: bool,
}

/// A snapshot of the marked names, as sorted hashes.
pub(crate) struct ElectionNames(pub(super) Vec<u64>);

impl ElectionNames {
    pub fn contains(&self, name: &[u8]) -> bool {
        !self.0.is_empty() && self.0.binary_search(&xxh3_64(name)).is_ok()
    }
}

impl Elections {
    pub fn mark(&self, name: &[u8]) {
        let mut marks = self.0.lock();
        if marks.len() < MARKS_MAX {
            marks.insert(xxh3_64(name), Mark { seen: Instant::now(), is_confirmed: true });
        }
    }

    pub fn names(&self) -> ElectionNames {
        ElectionNames(self.0.lock().keys().copied().collect())
    }

    /// Returns the marks that this member has confirmed itself, to pass on to other members.
    pub(super) fn confirmed(&self) -> Vec<u64> {
        self.0.lock().iter().filter(|(_, mark)| mark.is_confirmed).map(|(hash, _)| *hash).collect()
    }

    /// Adds the marks of another member, or of an earlier process.
    pub(super) fn learn(&self, hashes: &[u64]) {
        let (mut marks, seen) = (self.0.lock(), Instant::now());
        for hash in hashes {
            if marks.len() < MARKS_MAX {
                marks.entry(*hash).or_insert(Mark { seen, is_confirmed: false });
            }
        }
    }

    /// Confirms the marks whose names have claims, and drops expired marks. Call it on a blocking
    /// thread.
    pub(super) fn review(&self, state: &State) {
        let names = self.names();
        if names.0.is_empty() {
            return;
        }
        let alive = state.queues_in(&Span::From(Bytes::new())).filter(|queue| names.contains(queue.name));
        let alive: Vec<u64> = alive.map(|queue| xxh3_64(queue.name)).collect();
        let (mut marks, seen) = (self.0.lock(), Instant::now());
        marks.extend(alive.into_iter().map(|hash| (hash, Mark { seen, is_confirmed: true })));
        marks.retain(|_, mark| seen.duration_since(mark.seen) < GRACE);
    }
}
