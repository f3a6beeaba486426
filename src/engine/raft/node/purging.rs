//! Keeps the log short. Members request snapshots at staggered times. Once two snapshots exist, a
//! member purges the log, except for entries that slightly lagging members may need, and those that
//! follow a snapshot that it [sent](crate::network::transfers).

use std::{collections::BTreeMap, sync::Arc, time::Instant};

use openraft_rt::WatchReceiver;
use ringfence_replica::Stopping;

use crate::{
    handle::Raft,
    network::transfers::Transfers,
    storage::{free_space::FreeSpace, growth::Growth, log_store::LogStore, snapshots::Snapshots},
};

/// The log's file grows by about this many bytes for each byte of entries.
const FILE_BYTES_PER_BYTE: u64 = 4;

/// Limits how many entries stay in the log although the newest snapshot covers them. Slightly
/// lagging members need those entries. The tighter of the two limits applies.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// The maximum number of entries to keep.
    pub entries: u64,
    /// The maximum total size of those entries, in bytes.
    pub bytes: u64,
}

/// The task that requests snapshots and purges the log.
pub struct Upkeep {
    /// Says when a snapshot is due or has been written.
    pub growth: Arc<Growth>,
    /// The entries to keep for slightly lagging members.
    pub kept: Retention,
    /// This member's Raft instance.
    pub raft: Raft,
    /// The log to purge.
    pub log: LogStore,
    /// The snapshots that cover the log.
    pub snapshots: Snapshots,
    /// Says which entries the receivers of snapshots need.
    pub transfers: Transfers,
    /// Limits the entries that stay for those receivers.
    pub free_space: FreeSpace,
}

impl Upkeep {
    /// Keeps the log short until the node stops.
    pub async fn run(self, stopping: Stopping) {
        while let Some(written) = stopping.run(self.growth.changed()).await {
            // Purge after each new snapshot. A member that still needs the purged entries gets the
            // snapshot instead.
            if written
                && let Some(last) = self.purgeable().await
                && self.raft.trigger().purge_log(last).await.is_err()
            {
                return;
            }
            if self.growth.is_due() && self.raft.trigger().snapshot().await.is_err() {
                return;
            }
        }
    }

    /// Returns the last entry that may be purged. Entries after the second-newest snapshot are
    /// always kept.
    async fn purgeable(&self) -> Option<u64> {
        let previous = self.snapshots.read_previous_covered().await?;
        let newest = self.snapshots.current()?.0.last_log_id?.index;
        let last = newest.checked_sub(self.kept.entries).max(self.log.before(newest, self.kept.bytes))?.min(previous);
        match self.transfers.purgeable(&self.matched(), newest, Instant::now()) {
            Some(unneeded) if unneeded >= last => Some(last),
            Some(unneeded) if self.has_room() => Some(unneeded).filter(|unneeded| *unneeded > 0),
            Some(_) => {
                tracing::warn!(
                    free = self.free_space.free_bytes(),
                    "the disk has no room for the entries that a member needs after its snapshot, so that member may \
                     need another snapshot"
                );
                Some(last)
            }
            None => Some(last),
        }
    }

    /// Whether the disk holds the next snapshot, and the entries until then, without a purge.
    fn has_room(&self) -> bool {
        let entries = self.growth.bytes_between_snapshots().saturating_mul(FILE_BYTES_PER_BYTE);
        self.free_space.holds(entries.saturating_add(self.snapshots.disk_bytes()))
    }

    /// Returns each member's last acknowledged index. Empty unless this member leads.
    fn matched(&self) -> BTreeMap<u64, u64> {
        let data = self.raft.data_metrics();
        let data = data.borrow_watched();
        data.replication.iter().flatten().map(|(member, last)| (*member, last.map_or(0, |last| last.index))).collect()
    }
}
