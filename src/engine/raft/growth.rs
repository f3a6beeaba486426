//! Tracks the growth of the log, and decides when a snapshot is due.
//!
//! An entry may be an empty clock tick or a large batch of values. So a snapshot is due after a
//! certain number of bytes, as well as after a certain number of entries.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use tokio::sync::Notify;

/// Tracks the log's growth. Wakes the task that purges the log when a snapshot is due or has been
/// written.
#[derive(Debug)]
pub struct Growth {
    /// The number of entries appended since a snapshot was last begun or postponed. openraft has
    /// its own counter, which even survives restarts, but that counter can't schedule a member's
    /// first snapshot early (see `new`).
    entries: Count,
    /// The total size of the entries that `entries` counts, in bytes.
    bytes: Count,
    /// Set when a snapshot has been written, and cleared when the purging task sees the flag.
    written: AtomicBool,
    notify: Notify,
}

impl Growth {
    /// Creates counters that request a snapshot after `entries_max` entries or `bytes_max` bytes.
    /// The first snapshot is requested earlier, by an amount that differs between members. Without
    /// that offset, all members would write their snapshots at the same time, because they append
    /// the same entries. Every possible majority would then be slow.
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

    /// Makes a snapshot due now, even if the log has hardly grown.
    pub fn request_snapshot(&self) {
        self.entries.now.store(self.entries.max, Ordering::Release);
        self.notify.notify_one();
    }

    /// Whether a snapshot is due.
    pub fn is_due(&self) -> bool {
        self.entries.is_full() || self.bytes.is_full()
    }

    /// Records that a snapshot was begun or postponed. All growth from now on counts towards the
    /// next snapshot, even while the current snapshot is still being written.
    pub fn snapshot_tried(&self) {
        for count in [&self.entries, &self.bytes] {
            count.now.store(0, Ordering::Release);
        }
    }

    /// Waits until a limit is reached or a snapshot is written. Returns true if a snapshot was
    /// written. Cancel safe.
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
    /// times the golden ratio, modulo 1. This spreads the starting points for consecutive ids as
    /// evenly as possible (Knuth, The Art of Computer Programming, volume 3, section 6.4).
    fn new(max: u64, member: u64) -> Self {
        const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;
        let part = (u128::from(max) * u128::from(member.wrapping_mul(GOLDEN))) >> u64::BITS;
        Self { now: u64::try_from(part).unwrap_or(max).into(), max }
    }

    /// Adds to the count. Returns true if this addition makes the count reach the limit.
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
