//! Frees a member's own disk space when that runs short.
//!
//! Normally only new entries lead to a snapshot and a purge, and a full member takes no entries.
//! So this task gives up everything that the member can do without: the older snapshot, the entries
//! that a snapshot covers, and the unused parts of the log's file. It begins as soon as a snapshot
//! would cut into the reserve, because a little later the snapshot might not fit at all.

use std::{io, sync::Arc, time::Duration};

use openraft_rt::{AsyncRuntime, WatchReceiver};
use ringfence_core::query::Stats;
use ringfence_replica::{Replica, blocking};

use crate::{
    DataPlace, NodeSettings,
    handle::Raft,
    membership::parts::Parts,
    runtime::Runtime,
    storage::{
        disk::{self, Disk},
        held::Held,
        paths::Paths,
        snapshots::{Snapshots, files::RealFiles},
    },
};

/// The free space with which a member can start, and rewrite a purged log.
pub const START_BYTES: u64 = 8 << 20;
/// A full member leaves a smaller log alone: sled's file soon has this size again.
const LOG_BYTES_MIN: u64 = 12 << 20;
/// A member that still takes writes waits for a larger log, because each round costs a snapshot.
const LOG_BYTES_EARLY: u64 = 48 << 20;
/// With a larger log, a member stops taking writes while the snapshot that frees it still fits.
const LOG_BYTES_GUARDED: u64 = 32 << 20;
/// That holds for a state of at most this many reserves. With a larger one, it would stop a member
/// that can still take many writes.
const STATE_RESERVES_MAX: u64 = 4;
const POLL_EVERY: Duration = Duration::from_millis(250);
/// The pause after a round that didn't shrink the log. Each round reads a whole snapshot.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// How long a round waits for a snapshot or a purge. A leader delays a purge while it sends the
/// entries.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Removes the spare snapshots of a member that has stopped for lack of space. This call blocks.
pub fn while_stopped(settings: &NodeSettings) {
    let DataPlace::Directory(directory) = &settings.data else { return };
    let place = Paths::new(directory).snapshots();
    let remove = || {
        let _lock = disk::lock(directory).map_err(io::Error::other)?;
        let files = RealFiles::open(&Held::open(directory).map_err(io::Error::other)?)?;
        let (snapshots, _) = Snapshots::open(Arc::new(files), settings.cluster, &Default::default())?;
        snapshots.remove_unfinished()?;
        snapshots.keep_only_newest()
    };
    if place.is_dir()
        && let Err(error) = remove()
    {
        tracing::warn!(%error, "the older snapshot can't be removed");
    }
}

/// Starts the task and the monitor of the free space, which run until the node stops.
pub(crate) fn start(parts: &Parts, replica: Arc<Replica>) {
    if parts.disk.free_space.is_bounded() {
        let reclaimer = Reclaimer::new(parts, replica);
        let measuring = reclaimer.clone();
        let room = move || measuring.clone().room_for_snapshot();
        Runtime::spawn(parts.disk.free_space.clone().watch(parts.stopping.clone(), room));
        let stopping = parts.stopping.clone();
        Runtime::spawn(async move { stopping.run(reclaimer.run()).await });
    }
}

#[derive(Clone)]
pub(super) struct Reclaimer {
    raft: Raft,
    disk: Disk,
    replica: Arc<Replica>,
}

impl Reclaimer {
    pub(super) fn new(parts: &Parts, replica: Arc<Replica>) -> Self {
        Self { raft: parts.raft.clone(), disk: parts.disk.clone(), replica }
    }

    async fn run(&self) {
        loop {
            Runtime::sleep(POLL_EVERY).await;
            if !self.is_due().await {
                continue;
            }
            let (log_bytes, free_before) = (self.disk.log.disk_bytes(), self.disk.free_space.free_bytes());
            let purged = self.disk.log.purged();
            if let Err(error) = self.round().await {
                tracing::warn!(%error, "this member can't free its own disk space");
            }
            let free = self.disk.free_space.refresh().await;
            if free > free_before {
                tracing::info!(free_before, free, "disk space is short, so this member trimmed its log and snapshots");
            }
            // A snapshot that was under way lacks the last entries. A full member gets no more, so
            // its next round covers them all.
            let is_catching_up = self.disk.free_space.is_full() && self.disk.log.purged() > purged;
            if self.disk.log.disk_bytes() >= log_bytes && !is_catching_up && self.is_due().await {
                Runtime::sleep(RETRY_PAUSE).await;
            }
        }
    }

    pub(super) fn state_bytes(&self) -> u64 {
        self.replica.read(&Stats).map_or(0, |stats| stats.bytes)
    }

    /// The bytes that writes must leave free beside the reserve. Fast writes could otherwise take
    /// the room for a round's snapshot before that round begins.
    async fn room_for_snapshot(self) -> u64 {
        let Disk { free_space, log, snapshots, .. } = &self.disk;
        let state_bytes = self.state_bytes();
        let is_small = state_bytes <= free_space.reserve().saturating_mul(STATE_RESERVES_MAX);
        if !is_small || log.disk_bytes() <= LOG_BYTES_GUARDED {
            return 0;
        }
        // A round first removes the older snapshot, and one that is under way has its room.
        let snapshots = snapshots.clone();
        state_bytes.saturating_sub(blocking(move || snapshots.other_bytes()).await.unwrap_or(0))
    }

    async fn is_due(&self) -> bool {
        if self.disk.free_space.is_full() {
            return self.disk.log.disk_bytes() > LOG_BYTES_MIN
                || self.disk.snapshots.read_previous_covered().await.is_some();
        }
        !self.disk.free_space.holds(self.state_bytes()) && self.disk.log.disk_bytes() > LOG_BYTES_EARLY
    }

    async fn round(&self) -> io::Result<()> {
        self.trim().await?;
        self.disk.log.shrink(self.disk.free_space.refresh().await).await
    }

    /// Writes a snapshot of all applied entries, keeps only that one, and purges the log up to it.
    pub(super) async fn trim(&self) -> io::Result<()> {
        // Make room for the new snapshot first.
        self.keep_one_snapshot().await?;
        self.disk.free_space.refresh().await;
        self.disk.free_space.lend_reserve(true);
        self.snapshot().await;
        self.disk.free_space.lend_reserve(false);
        if let Some(covered) = self.keep_one_snapshot().await? {
            // Raft purges only what its own newest snapshot covers, and may not know this file yet.
            wait_for(|| self.raft.data_metrics().borrow_watched().snapshot.is_some_and(|it| it.index >= covered)).await;
            self.disk.log.keep_above(covered);
            if !self.purge(covered).await? {
                // A member that falls ever further behind would delay the purge for ever.
                self.disk.log.stop_sending_up_to(covered);
                self.purge(covered).await?;
            }
        }
        Ok(())
    }

    /// Returns whether the purge was done in time.
    async fn purge(&self, last: u64) -> io::Result<bool> {
        let is_purged = || self.disk.log.purged() >= Some(last);
        self.raft.trigger().purge_log(last).await.map_err(io::Error::other)?;
        wait_for(is_purged).await;
        Ok(is_purged())
    }

    async fn keep_one_snapshot(&self) -> io::Result<Option<u64>> {
        let snapshots = self.disk.snapshots.clone();
        blocking(move || snapshots.keep_only_newest()).await?
    }

    /// Writes a snapshot of all applied entries, if there is none and it fits.
    async fn snapshot(&self) {
        let newest = || self.raft.data_metrics().borrow_watched().snapshot;
        let before = newest();
        let applied = self.raft.data_metrics().borrow_watched().last_applied;
        if before < applied
            && self.disk.free_space.holds_snapshot(self.state_bytes())
            && self.raft.trigger().snapshot().await.is_ok()
        {
            wait_for(|| newest() > before).await;
        }
    }
}

/// Waits for a step, at most for [`STEP_TIMEOUT`]. The next round makes up for a late one.
pub(super) async fn wait_for(is_done: impl Fn() -> bool + Send + Sync) {
    let done = async {
        while !is_done() {
            Runtime::sleep(POLL_EVERY / 10).await;
        }
    };
    let _ = Runtime::timeout(STEP_TIMEOUT, done).await;
}
