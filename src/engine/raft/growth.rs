//! Counts the growth of the log, and decides when a snapshot is due.
//!
//! Entries range from an empty clock tick to a large batch of values, so there is a limit on bytes
//! as well as on entries.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use tokio::sync::Notify;

/// Counts the log's growth and signals snapshots, for the task that purges the log.
#[derive(Debug)]
pub struct Growth {
    /// The number of entries since a snapshot was last begun or postponed. openraft has such a
    /// counter too, which even survives restarts, but it can't make the first snapshot come early.
    entries: Count,
    /// The total size of those entries, in bytes.
    bytes: Count,
    /// Set when a snapshot has been written, until the purging task notices.
    written: AtomicBool,
    notify: Notify,
}

impl Growth {
    /// Creates counters that request a snapshot after `entries_max` entries or `bytes_max` bytes.
    /// The first comes earlier, by a fraction that differs per member. All members append the same
    /// entries, so they would otherwise write snapshots together and slow down every majority.
    pub fn new(entries_max: u64, bytes_max: u64, member: u64) -> Arc<Self> {
        Arc::new(Self {
            entries: Count::new(entries_max, member),
            bytes: Count::new(bytes_max, member),
            written: AtomicBool::default(),
            notify: Notify::default(),
        })
    }

    /// Records appended entries and their total size.
    pub fn appended(&self, entries: u64, bytes: u64) {
        if self.entries.add(entries) | self.bytes.add(bytes) {
            self.notify.notify_one();
        }
    }

    /// Makes a snapshot due now, however little the log has grown.
    pub fn request_snapshot(&self) {
        self.entries.now.store(self.entries.max, Ordering::Release);
        self.notify.notify_one();
    }

    /// Whether a snapshot is due.
    pub fn is_due(&self) -> bool {
        self.entries.is_full() || self.bytes.is_full()
    }

    /// Records that a snapshot of the applied state was begun or postponed. Further growth counts
    /// toward the next one, however long this one takes.
    pub fn snapshot_tried(&self) {
        for count in [&self.entries, &self.bytes] {
            count.now.store(0, Ordering::Release);
        }
    }

    /// Waits until a limit is reached or a snapshot is written; true in the second case. Cancel
    /// safe.
    pub async fn changed(&self) -> bool {
        self.notify.notified().await;
        self.written.swap(false, Ordering::AcqRel)
    }

    /// Records that a snapshot was written, and wakes the purging task.
    pub fn snapshot_written(&self) {
        self.written.store(true, Ordering::Release);
        self.notify.notify_one();
    }
}

/// Counts up to a limit.
#[derive(Debug)]
struct Count {
    now: AtomicU64,
    max: u64,
}

impl Count {
    /// Creates a counter that starts at a fraction of the limit. The fraction is the member's id
    /// times the golden ratio, modulo 1, which spreads consecutive ids as evenly as possible
    /// (Knuth, The Art of Computer Programming 3, 6.4).
    fn new(max: u64, member: u64) -> Self {
        const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;
        let part = (u128::from(max) * u128::from(member.wrapping_mul(GOLDEN))) >> u64::BITS;
        Self { now: u64::try_from(part).unwrap_or(max).into(), max }
    }

    /// Adds to the count; returns true if this call reaches the limit.
    fn add(&self, more: u64) -> bool {
        let before = self.now.fetch_add(more, Ordering::AcqRel);
        before < self.max && before + more >= self.max
    }

    fn is_full(&self) -> bool {
        self.now.load(Ordering::Acquire) >= self.max
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_due_after_enough_entries_or_bytes() {
        let growth = Growth::new(10, 1000, 0);
        growth.appended(9, 999);
        assert!(!growth.is_due());
        growth.appended(0, 1);
        assert!(growth.is_due());
        growth.snapshot_tried();
        assert!(!growth.is_due());
        growth.appended(10, 10);
        assert!(growth.is_due());
    }

    #[test]
    fn members_first_snapshots_are_due_at_different_times() {
        for (members, apart) in [(3, 236), (5, 145), (7, 90)] {
            let mut first: Vec<u64> =
                (1..=members).map(|member| 1000 - Count::new(1000, member).now.into_inner()).collect();
            first.sort_unstable();
            assert!((1..=1000).contains(&first[0]) && first[first.len() - 1] <= 1000, "{first:?}");
            // Also check the gap between the last member's first snapshot and the first member's
            // second one.
            let next = first[0] + 1000;
            let gaps = first.windows(2).map(|pair| pair[1] - pair[0]).chain([next - first[first.len() - 1]]);
            assert!(gaps.min() >= Some(apart), "{first:?}");
        }
    }
}
