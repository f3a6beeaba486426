//! Durations of recent operations on the log, each keyed by the index of the last log entry that
//! the operation covered.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

/// The number of durations kept. It exceeds the number of operations that can be in flight at once.
const KEPT: usize = 64;

/// A ring buffer of recent durations. Only one thread at a time may add to it.
#[derive(Debug)]
pub struct Recent {
    added: AtomicU64,
    last: [AtomicU64; KEPT],
    nanos: [AtomicU64; KEPT],
}

impl Recent {
    pub(crate) const fn new() -> Self {
        Self {
            added: AtomicU64::new(0),
            last: [const { AtomicU64::new(0) }; KEPT],
            nanos: [const { AtomicU64::new(0) }; KEPT],
        }
    }

    /// Records the duration of an operation that covered the log's entries up to index `last`.
    pub fn add(&self, last: u64, time: Duration) {
        let place = self.added.fetch_add(1, Ordering::Relaxed) as usize % KEPT;
        if let (Some(index), Some(nanos)) = (self.last.get(place), self.nanos.get(place)) {
            nanos.store(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX), Ordering::Relaxed);
            index.store(last, Ordering::Release);
        }
    }

    /// Returns the duration of the operation that covered this entry, if it is still known.
    pub fn with(&self, entry: u64) -> Option<Duration> {
        let known = self.last.iter().zip(&self.nanos).map(|(last, nanos)| (last.load(Ordering::Acquire), nanos));
        let (_, nanos) = known.filter(|(last, _)| *last >= entry).min_by_key(|(last, _)| *last)?;
        Some(Duration::from_nanos(nanos.load(Ordering::Relaxed)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_finds_its_batch_until_that_is_overwritten() {
        let (recent, ms) = (Recent::new(), Duration::from_millis);
        assert_eq!(recent.with(1), None);
        recent.add(3, ms(30));
        recent.add(7, ms(70));
        assert_eq!([1, 3, 4, 7].map(|entry| recent.with(entry)), [30, 30, 70, 70].map(|time| Some(ms(time))));
        assert_eq!(recent.with(8), None);
        for last in 8..8 + KEPT as u64 {
            recent.add(last, ms(last));
        }
        assert_eq!(recent.with(9), Some(ms(9)));
    }
}
