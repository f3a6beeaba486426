//! Remembers the state's hash after each of the most recently applied entries.

use std::{collections::VecDeque, sync::Arc};

use parking_lot::Mutex;
use ringfence_proto::peer::Checkpoint;

/// Maximum number of stored hashes. This many hashes take 512 KiB, and cover a few seconds at full
/// load. If two members are more entries apart than this, they compare hashes only after the slower
/// member has caught up.
const CHECKPOINTS_MAX: usize = 1 << 16;

/// The hashes at consecutive indexes. Clones share their state.
#[derive(Clone, Default)]
pub struct Checkpoints {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    newest_index: u64,
    hashes: VecDeque<u64>,
}

impl Checkpoints {
    /// Records the state's hash after the entry at `index`, which must be the next entry, was
    /// applied.
    pub fn applied(&self, index: u64, hash: u64) {
        let mut inner = self.inner.lock();
        if inner.hashes.len() == CHECKPOINTS_MAX {
            inner.hashes.pop_front();
        }
        inner.hashes.push_back(hash);
        inner.newest_index = index;
    }

    /// Records the hash of an installed snapshot, and discards all earlier hashes.
    pub fn installed(&self, index: u64, hash: u64) {
        *self.inner.lock() = Inner { newest_index: index, hashes: VecDeque::from([hash]) };
    }

    /// Returns the checkpoint at `index`, or the newest checkpoint if `index` isn't applied yet.
    /// Returns `None` if the hash at `index` was already evicted.
    pub fn up_to(&self, index: u64) -> Option<Checkpoint> {
        let inner = self.inner.lock();
        let index = index.min(inner.newest_index);
        #[cfg(madsim)]
        ringfence_probes::plant!(HashesNotCompared => return Some(Checkpoint { index, hash: 0 }));
        let age = usize::try_from(inner.newest_index - index).ok()?;
        Some(Checkpoint { index, hash: *inner.hashes.iter().nth_back(age)? })
    }

    /// The hash at exactly `index`.
    pub fn at(&self, index: u64) -> Option<u64> {
        self.up_to(index).filter(|found| found.index == index).map(|found| found.hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_hashes_are_found_by_their_indexes() {
        let checkpoints = Checkpoints::default();
        assert_eq!(checkpoints.up_to(5), None);
        let newest = CHECKPOINTS_MAX as u64 + 9;
        (0..=newest).for_each(|index| checkpoints.applied(index, index * 3));
        assert_eq!(
            [9, 10, newest, newest + 1].map(|index| checkpoints.at(index)),
            [None, Some(30), Some(newest * 3), None]
        );
        assert_eq!(checkpoints.up_to(u64::MAX), Some(Checkpoint { index: newest, hash: newest * 3 }));
        checkpoints.installed(newest + 1, 7);
        assert_eq!([newest, newest + 1].map(|index| checkpoints.at(index)), [None, Some(7)]);
    }
}
