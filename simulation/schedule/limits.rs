//! Draws the size limits. A seed's few keys would never fill a buffer, a message or a page
//! of the real size, so the code behind each limit would never run. The delays of threads and
//! readers are drawn in the same way.

use std::collections::BTreeMap;

use ringfence_probes::hooks::{READER_MS, THREAD_MS};

use super::chance::Chance;

/// The limits that differ from production, by the names that the product passes to `tunable`.
pub type Limits = BTreeMap<&'static str, usize>;

/// The setting `history_bytes`.
pub const HISTORY_BYTES: &str = "history-bytes";

/// Each limit's name, and the bounds of its small values.
const RANGES: &[(&str, u64, u64)] = &[
    ("apply-bytes", 1, 4_000),
    ("backup-chunk-bytes", 500, 8_000),
    ("client-link-calls", 1, 3),
    ("client-renewal-ids", 1, 3),
    ("client-watch-items", 1, 3),
    ("compaction-revisions", 4, 32),
    ("entry-requests", 2, 6),
    (HISTORY_BYTES, 4_000, 64_000),
    ("large-answer-bytes", 1, 200),
    ("link-answers", 1, 3),
    ("log-cache-bytes", 500, 16_000),
    ("long-read-keys", 1, 3),
    ("merged-requests", 2, 8),
    ("notice-bytes-ahead", 200, 2_000),
    ("output-bytes", 16, 400),
    ("page-bytes", 4, 100),
    (READER_MS, 10, 300),
    ("redis-batch-bytes", 16, 400),
    ("redis-pipeline-jobs", 1, 4),
    ("renewal-ids", 1, 3),
    ("replicate-bytes", 500, 8_000),
    ("ride-waiters", 1, 2),
    ("scan-bytes", 100, 4_000),
    ("spare-hold-ms", 10, 60),
    ("spare-round", 1, 3),
    ("spill-bytes", 100, 2_000),
    ("spill-versions", 1, 8),
    (THREAD_MS, 2, 40),
    ("watch-budget-bytes", 1_000, 8_000),
    ("watch-buffer-bytes", 100, 800),
    ("watch-busy-wakes", 2, 6),
    ("watch-glance-visits", 1, 8),
    ("watch-idle-turns", 1, 3),
    ("watch-message-bytes", 64, 1_000),
    ("watch-own-finds", 1, 4),
    ("watch-own-visits", 1, 32),
    ("watch-part-bytes", 100, 400),
    ("watch-searches-bytes", 100, 2_000),
    ("watch-small-bytes", 64, 400),
    ("watch-step-revisions", 1, 8),
    ("watch-sweep-bytes", 200, 8_000),
    ("watch-together-bytes", 100, 1_000),
    ("watches-per-pause-ms", 1, 4),
    ("zookeeper-group-requests", 2, 8),
    ("zookeeper-queue-requests", 4, 32),
];

/// A slow disk keeps up with a busy leader only if these have their real size.
const OF_THROUGHPUT: [&str; 3] = ["merged-requests", "replicate-bytes", THREAD_MS];

/// Returns the names of all limits.
pub fn names() -> impl Iterator<Item = &'static str> {
    RANGES.iter().map(|(name, ..)| *name)
}

/// Lowers none, some or most of the limits, because one small limit can keep the load from reaching
/// another.
pub(super) fn draw(seed: u64, has_busy_leader: bool) -> Limits {
    let share = Chance::new(seed, "limits").pick(&[0, 30, 50, 50, 80]).unwrap_or_default();
    let mut limits = Limits::new();
    for &(name, least, most) in RANGES {
        let mut chance = Chance::new(seed, name);
        if chance.percent(share) && !(has_busy_leader && OF_THROUGHPUT.contains(&name)) {
            limits.insert(name, chance.log_uniform(least, most) as usize);
        }
    }
    // A slow thread that reads the log entry by entry couldn't keep up with any load.
    if limits.contains_key(THREAD_MS) {
        limits.retain(|name, _| !["apply-bytes", "replicate-bytes"].contains(name));
    }
    limits
}
