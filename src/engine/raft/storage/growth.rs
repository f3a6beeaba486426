//! Tracks the growth of the log, and decides when a snapshot is due.
//!
//! An entry may be an empty clock tick or a large batch of values. So a snapshot is due after a
//! certain number of bytes, as well as after a certain number of entries.
//!
//! A snapshot costs as much as the state is large. So by default the log between two snapshots is
//! about as large as a snapshot, and a write's share of that cost doesn't grow with the state.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use tokio::sync::Notify;

/// A scaled limit allows one entry for this many bytes of the snapshot. The default limits of
/// 100 000 entries and 64 MiB have the same ratio.
const ENTRY_BYTES: u64 = 671;
/// A scaled limit takes at most one of this many parts of the spare disk space, because the log's
/// file takes about seven times the limit.
const SPARE_PARTS: u64 = 8;

/// Says which limits between snapshots grow with the snapshot's size. By default none does.
#[derive(Clone, Copy, Debug, Default)]
pub struct Scaling {
    /// Whether the number of entries grows.
    pub entries: bool,
    /// Whether the number of bytes grows.
    pub bytes: bool,
    /// The snapshot size, in bytes, beyond which neither grows.
    pub bytes_max: u64,
}

/// Tracks the log's growth. Wakes the task that purges the log when a snapshot is due or has been
/// written.
#[derive(Debug)]
pub struct Growth {
    /// The number of entries appended since a snapshot was last begun or postponed. openraft has
    /// its own counter, which even survives restarts, but that counter can't schedule a member's
    /// first snapshot early (see `start`).
    entries: Count,
    /// The total size of the entries that `entries` counts, in bytes.
    bytes: Count,
    scaled_bytes_max: u64,
    /// Set when a snapshot has been written, and cleared when the purging task sees the flag.
    written: AtomicBool,
    notify: Notify,
}

impl Growth {
    /// Creates counters that request a snapshot after `entries_max` entries or `bytes_max` bytes.
    pub fn new(entries_max: u64, bytes_max: u64, scaling: Scaling) -> Arc<Self> {
        Arc::new(Self {
            entries: Count::new(entries_max, scaling.entries),
            bytes: Count::new(bytes_max, scaling.bytes),
            scaled_bytes_max: scaling.bytes_max,
            written: AtomicBool::default(),
            notify: Notify::default(),
        })
    }

    /// Makes the first snapshot due earlier, by an amount that differs between members. Without
    /// that offset, all members would write their snapshots at the same time, because they append
    /// the same entries. Every possible majority would then be slow.
    ///
    /// `entries` and `bytes` describe the log after the newest snapshot. A scaled limit counts
    /// them, or a member that restarts often might never reach it.
    pub fn start(&self, member: u64, (entries, bytes): (u64, u64)) {
        self.entries.start(member, entries);
        self.bytes.start(member, bytes);
    }

    /// Fits the scaled limits to the newest snapshot's size before compression, and to the disk's
    /// free bytes beyond its reserve.
    pub fn scale(&self, snapshot_bytes: u64, spare_bytes: u64) {
        let bytes = snapshot_bytes.min(self.scaled_bytes_max).min(spare_bytes / SPARE_PARTS);
        if self.entries.scale(bytes / ENTRY_BYTES) | self.bytes.scale(bytes) {
            self.notify.notify_one();
        }
    }

    /// The bytes of entries after which a snapshot is due.
    pub fn bytes_between_snapshots(&self) -> u64 {
        self.bytes.max()
    }

    /// Records appended entries and their total size.
    pub fn appended(&self, entries: u64, bytes: u64) {
        if self.entries.add(entries) | self.bytes.add(bytes) {
            self.notify.notify_one();
        }
    }

    /// Makes a snapshot due now, even if the log has hardly grown.
    pub fn request_snapshot(&self) {
        self.entries.now.store(self.entries.max(), Ordering::Release);
        self.notify.notify_one();
    }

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

/// Returns a fraction of `whole` that differs between members: the member's id times the golden
/// ratio, modulo 1. This spreads consecutive ids as evenly as possible (Knuth, The Art of Computer
/// Programming, volume 3, section 6.4).
pub fn share_of(member: u64, whole: u64) -> u64 {
    const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;
    let part = (u128::from(whole) * u128::from(member.wrapping_mul(GOLDEN))) >> u64::BITS;
    u64::try_from(part).unwrap_or(whole)
}

/// Counts up to a limit.
#[derive(Debug)]
struct Count {
    now: AtomicU64,
    max: AtomicU64,
    /// The configured limit, below which scaling never goes.
    configured: u64,
    is_scaled: bool,
}

impl Count {
    fn new(max: u64, is_scaled: bool) -> Self {
        Self { now: AtomicU64::new(0), max: max.into(), configured: max, is_scaled }
    }

    /// Starts at the member's [share](share_of) of the limit.
    fn start(&self, member: u64, in_log: u64) {
        let max = self.max();
        // Stay below the limit, so that the next entry reaches it, and wakes the purging task.
        let in_log = if self.is_scaled { in_log.min(max.saturating_sub(1)) } else { 0 };
        self.now.store(share_of(member, max).max(in_log), Ordering::Release);
    }

    /// Moves a scaled limit. Returns true if the count has reached the new limit.
    fn scale(&self, max: u64) -> bool {
        if self.is_scaled {
            self.max.store(max.max(self.configured), Ordering::Release);
        }
        self.is_scaled && self.is_full()
    }

    fn max(&self) -> u64 {
        self.max.load(Ordering::Acquire)
    }

    /// Adds to the count. Returns true if this addition makes the count reach the limit.
    fn add(&self, more: u64) -> bool {
        let (before, max) = (self.now.fetch_add(more, Ordering::AcqRel), self.max());
        before < max && before + more >= max
    }

    fn is_full(&self) -> bool {
        self.now.load(Ordering::Acquire) >= self.max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_due_after_enough_entries_or_bytes() {
        let growth = Growth::new(10, 1000, Scaling::default());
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
    fn scaled_limits_follow_the_snapshot_as_far_as_the_disk_allows() {
        let limits = |(entries, bytes), snapshot_bytes, spare_bytes| {
            let growth = Growth::new(10, 6710, Scaling { entries, bytes, bytes_max: 671_000 });
            growth.scale(snapshot_bytes, spare_bytes);
            (growth.entries.max(), growth.bytes.max())
        };
        assert_eq!(limits((true, true), 100, u64::MAX), (10, 6710));
        assert_eq!(limits((true, true), 67_100, u64::MAX), (100, 67_100));
        assert_eq!(limits((true, true), u64::MAX, u64::MAX), (1000, 671_000));
        assert_eq!(limits((true, true), u64::MAX, 8 * 67_100), (100, 67_100));
        assert_eq!(limits((false, true), 67_100, u64::MAX), (10, 67_100));
        assert_eq!(limits((true, false), 67_100, u64::MAX), (100, 6710));
    }

    #[test]
    fn a_scaled_limit_counts_the_entries_from_before_a_restart() {
        let growth = Growth::new(10, 1000, Scaling { entries: true, bytes: true, bytes_max: 0 });
        growth.start(0, (500, 0));
        growth.appended(1, 1);
        assert!(growth.is_due() && futures::FutureExt::now_or_never(growth.changed()).is_some());
    }

    #[test]
    fn members_first_snapshots_are_due_at_different_times() {
        for (members, apart) in [(3, 236), (5, 145), (7, 90)] {
            let due_after = |member| {
                let count = Count::new(1000, false);
                count.start(member, 0);
                1000 - count.now.into_inner()
            };
            let mut first: Vec<u64> = (1..=members).map(due_after).collect();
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
