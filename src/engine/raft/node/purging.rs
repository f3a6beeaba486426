//! Keeps the log short. Members request snapshots at staggered times. Once two snapshots exist, a
//! member purges the log, except for entries that slightly lagging members may need, and those that
//! follow a snapshot that it [sent](crate::network::transfers).

use std::{sync::Arc, time::Instant};

use openraft_rt::WatchReceiver;

use crate::{handle::matched, membership::parts::Parts, storage::disk::Disk};

/// The log's file grows by about this many bytes for each byte of entries.
pub(super) const FILE_BYTES_PER_BYTE: u64 = 4;

/// Requests snapshots and purges the log until the node stops.
pub async fn run(parts: Arc<Parts>) {
    let Parts { raft, disk, stopping, .. } = &*parts;
    while let Some(written) = stopping.run(disk.growth.changed()).await {
        // Purge after each new snapshot. A member that still needs the purged entries gets the
        // snapshot instead.
        if written
            && let Some(last) = purgeable(&parts).await
            && raft.trigger().purge_log(last).await.is_err()
        {
            return;
        }
        if disk.growth.is_due() && raft.trigger().snapshot().await.is_err() {
            return;
        }
    }
}

/// Returns the last entry that may be purged. Entries after the second-newest snapshot are always
/// kept. So are some that the newest one covers: the tighter of the two limits applies.
async fn purgeable(Parts { settings, raft, disk, transfers, .. }: &Parts) -> Option<u64> {
    let previous = disk.snapshots.read_previous_covered().await?;
    let newest = disk.snapshots.current()?.0.last_log_id?.index;
    let by_bytes = disk.log.before(newest, settings.snapshot_bytes);
    let last = newest.checked_sub(settings.keep_entries).max(by_bytes)?.min(previous);
    let matched = matched(&raft.data_metrics().borrow_watched());
    #[cfg(madsim)]
    if matched.values().any(|has| (disk.log.purged().unwrap_or(0)..last).contains(has)) {
        ringfence_probes::hit(ringfence_probes::marks::PURGE_OVERTAKES_FOLLOWER);
    }
    match transfers.purgeable(&matched, newest, Instant::now()) {
        Some(unneeded) if unneeded >= last => Some(last),
        Some(unneeded) if has_room(disk) => Some(unneeded).filter(|unneeded| *unneeded > 0),
        Some(_) => {
            tracing::warn!(
                free = disk.free_space.free_bytes(),
                "the disk has no room for the entries that a member needs after its snapshot, so that member may \
                 need another snapshot"
            );
            Some(last)
        }
        None => Some(last),
    }
}

/// Whether the disk holds the next snapshot, and the entries until then, without a purge.
fn has_room(disk: &Disk) -> bool {
    let entries = disk.growth.bytes_between_snapshots().saturating_mul(FILE_BYTES_PER_BYTE);
    disk.free_space.holds(entries.saturating_add(disk.snapshots.disk_bytes()))
}
