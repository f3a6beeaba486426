//! Keeps the log short. Members request snapshots at staggered times. Once two snapshots exist, a
//! member purges the log, except for entries that slightly lagging members may need.

use std::sync::Arc;

use ringfence_replica::Stopping;

use super::{growth::Growth, handle::Raft, log_store::LogStore, snapshots::Snapshots};

/// Limits how many entries stay in the log although the newest snapshot covers them. Slightly
/// lagging members need those entries. The tighter of the two limits applies.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// The maximum number of entries to keep.
    pub entries: u64,
    /// The maximum total size of those entries, in bytes.
    pub bytes: u64,
}

impl Retention {
    /// Returns the last entry that may be purged. Entries after the second-newest snapshot are
    /// always kept.
    fn purgeable(self, log: &LogStore, snapshots: &Snapshots) -> Option<u64> {
        let previous = snapshots.previous_covered()?;
        let newest = snapshots.current()?.0.last_log_id?.index;
        Some(newest.checked_sub(self.entries).max(log.before(newest, self.bytes))?.min(previous))
    }
}

/// Keeps the log short until the node stops.
pub async fn keep_short(
    growth: Arc<Growth>,
    kept: Retention,
    raft: Raft,
    log: LogStore,
    snapshots: Snapshots,
    stopping: Stopping,
) {
    while let Some(written) = stopping.run(growth.changed()).await {
        // Purge after each new snapshot. A member that still needs the purged entries gets the
        // snapshot instead.
        if let Some(last) = written.then(|| kept.purgeable(&log, &snapshots)).flatten()
            && raft.trigger().purge_log(last).await.is_err()
        {
            return;
        }
        if growth.is_due() && raft.trigger().snapshot().await.is_err() {
            return;
        }
    }
}
