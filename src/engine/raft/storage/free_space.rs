//! Monitors free disk space, so that a node can act before the disk is full.
//!
//! If a write runs out of space, the log is unusable until it is reopened, because the engine can't
//! tell how much of the write reached the disk. So the node keeps a reserve of free space. While
//! less than the reserve is free, the node refuses entries and snapshots, doesn't stand for
//! election, and gives up leadership. It still writes votes and other marks, which are small.
//!
//! Only a snapshot can free the log, so the node may keep room for one beside the reserve. It
//! resumes by itself once a quarter of the reserve more is free. See
//! [`crate::leadership::eligibility`].

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use openraft_rt::AsyncRuntime;
use ringfence_replica::{Stopping, blocking};
use rustix::fs::StatVfs;
use tokio::sync::Notify;

use super::paths::Paths;
use crate::{DataPlace, failure::is_full, runtime::Runtime};

/// The interval between periodic checks of the free space. Writes can trigger additional checks.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// With fewer free inodes, the disk counts as full: a snapshot and a start both create files.
const INODES_MIN: u64 = 4;

/// Monitors the free space on a node's disk.
pub struct FreeSpace {
    place: DataPlace,
    /// The number of bytes that must stay free.
    reserve: u64,
    /// Bytes free at the last check.
    free: AtomicU64,
    full: AtomicBool,
    /// Whether this member's own snapshot may use the reserve.
    is_lent: AtomicBool,
    /// The bytes of entries appended since the last check.
    appended: AtomicU64,
    check: Notify,
    changed: Notify,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transition {
    /// The free space has fallen below the reserve.
    Full,
    /// The disk has enough free space again.
    Freed,
}

impl FreeSpace {
    /// Creates a monitor for the disk at `place`, with `reserve` in bytes. Blocks while it makes
    /// the first check.
    pub fn new(place: DataPlace, reserve: u64) -> io::Result<Arc<Self>> {
        let free = free_bytes(&place)?;
        Ok(Arc::new(Self {
            place,
            reserve,
            free: AtomicU64::new(free),
            full: AtomicBool::new(free < reserve),
            is_lent: AtomicBool::new(false),
            appended: AtomicU64::new(0),
            check: Notify::new(),
            changed: Notify::new(),
        }))
    }

    /// Whether the disk counts as full: its free space fell below the reserve, and hasn't recovered
    /// yet.
    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Acquire)
    }

    pub fn reserve(&self) -> u64 {
        self.reserve
    }

    /// Bytes that were free at the last check.
    pub fn free_bytes(&self) -> u64 {
        self.free.load(Ordering::Acquire)
    }

    /// Bytes that were free beyond the reserve at the last check.
    pub fn spare_bytes(&self) -> u64 {
        self.free_bytes().saturating_sub(self.reserve)
    }

    /// Whether the reserve would still be free after writing a file of this size, according to the
    /// last check.
    pub fn holds(&self, bytes: u64) -> bool {
        self.free_bytes() >= self.reserve.saturating_add(bytes)
    }

    /// Like [`FreeSpace::holds`], but only an eighth of the reserve must stay free.
    pub fn holds_using_reserve(&self, bytes: u64) -> bool {
        self.free_bytes() >= bytes.saturating_add(self.reserve / 8)
    }

    /// Whether this member may write a snapshot of this size.
    pub fn holds_snapshot(&self, bytes: u64) -> bool {
        let is_lent = self.is_lent.load(Ordering::Acquire);
        self.holds(bytes) || (is_lent && self.holds_using_reserve(bytes))
    }

    /// Like [`FreeSpace::holds_snapshot`], for a snapshot that begins now. That ends a loan,
    /// because the purge after this snapshot needs room too.
    pub async fn admits_snapshot(&self, bytes: u64) -> bool {
        // The last check may be from before the previous snapshot.
        if self.is_bounded() {
            self.refresh().await;
        }
        let is_admitted = self.holds_snapshot(bytes);
        self.lend_reserve(false);
        is_admitted && self.fits_in_snapshots(bytes).await
    }

    /// `snapshots` may be a volume of its own, and a snapshot that fails there stops the member.
    async fn fits_in_snapshots(&self, bytes: u64) -> bool {
        let DataPlace::Directory(directory) = &self.place else { return true };
        let folder = Paths::new(directory).snapshots();
        !matches!(blocking(move || free_at(&folder)).await, Ok(Ok(free)) if free <= bytes)
    }

    /// Lets the next snapshot use most of the reserve, or stops that.
    pub fn lend_reserve(&self, is_lent: bool) {
        self.is_lent.store(is_lent, Ordering::Release);
    }

    /// Asks the file system now, and returns the free bytes.
    pub async fn refresh(&self) -> u64 {
        if let Some(free) = self.ask().await {
            self.free.store(free, Ordering::Release);
        }
        self.free_bytes()
    }

    /// Counts bytes that were appended to the log. Once they add up to a sixteenth of the reserve,
    /// the free space is checked immediately. The threshold is that low because the log's database
    /// writes each byte up to five times.
    pub fn appended(&self, bytes: u64) {
        let most = self.reserve / 16;
        let before = self.appended.fetch_add(bytes, Ordering::AcqRel);
        if before < most && before + bytes >= most {
            self.check.notify_one();
        }
    }

    /// Whether the disk has a size limit. A simulated disk may be unlimited.
    pub fn is_bounded(&self) -> bool {
        self.free_bytes() < u64::MAX
    }

    /// Returns a future that resolves when [`FreeSpace::is_full`] changes. Create the future before
    /// calling `is_full`, so that no change is missed. Cancel safe.
    pub fn changed(&self) -> tokio::sync::futures::Notified<'_> {
        self.changed.notified()
    }

    /// Checks now whether free space is below the reserve.
    pub async fn is_used_up(&self) -> bool {
        self.ask().await.is_some_and(|free| free < self.reserve)
    }

    /// Checks the free space, and returns a transition if the disk has become full or usable again.
    /// `kept` must be free beside the reserve.
    async fn check(&self, kept: u64) -> Option<Transition> {
        self.appended.store(0, Ordering::Release);
        self.found(self.ask().await?, kept)
    }

    /// Asks the file system for the free bytes. Returns `None` if that fails.
    async fn ask(&self) -> Option<u64> {
        let place = self.place.clone();
        let asked = blocking(move || free_bytes(&place)).await.ok()?;
        asked.inspect_err(|error| tracing::warn!(%error, "can't read the free disk space")).ok()
    }

    async fn lacks_inodes(&self) -> bool {
        let place = self.place.clone();
        blocking(move || lacks_inodes(&place)).await.unwrap_or(false)
    }

    fn found(&self, free: u64, kept: u64) -> Option<Transition> {
        self.free.store(free, Ordering::Release);
        let full = free.saturating_sub(kept) < if self.is_full() { enough(self.reserve) } else { self.reserve };
        if self.full.swap(full, Ordering::AcqRel) == full {
            return None;
        }
        self.changed.notify_waiters();
        Some(if full { Transition::Full } else { Transition::Freed })
    }

    /// Monitors free space until the node stops. `room` returns the bytes to keep for a snapshot.
    pub async fn watch<F: Future<Output = u64>>(self: Arc<Self>, stopping: Stopping, room: impl Fn() -> F) {
        let (reserve, mut for_snapshot) = (self.reserve, 0);
        let mut transition = self.is_full().then_some(Transition::Full);
        loop {
            let free = self.free_bytes();
            match transition {
                Some(Transition::Full) if free == 0 && self.lacks_inodes().await => {
                    tracing::error!(
                        "the disk is full, because it has no free inodes (see df -i): this node refuses entries and \
                         gives up leadership until files are deleted"
                    );
                }
                Some(Transition::Full) => {
                    tracing::error!(
                        free,
                        reserve,
                        for_snapshot,
                        "the disk is full: this node refuses entries and gives up leadership until space is freed"
                    );
                }
                Some(Transition::Freed) => tracing::info!(free, "the disk has free space again"),
                None => {}
            }
            tokio::select! {
                biased;
                () = stopping.wait() => return,
                () = self.check.notified() => {}
                () = Runtime::sleep(CHECK_EVERY) => {}
            }
            for_snapshot = room().await;
            transition = self.check(for_snapshot).await;
        }
    }
}

/// Returns how many bytes must be free before a full disk counts as usable again.
pub fn enough(reserve: u64) -> u64 {
    reserve.saturating_add(reserve / 4)
}

/// Returns the bytes available to this user on the data's file system, or 0 if it has no inodes
/// left. This call blocks.
pub fn free_bytes(place: &DataPlace) -> io::Result<u64> {
    match place {
        DataPlace::Directory(path) => free_at(path),
        DataPlace::Memory(disk) => Ok(disk.room()),
    }
}

/// Whether the data's file system has run out of inodes. This call blocks.
pub fn lacks_inodes(place: &DataPlace) -> bool {
    let DataPlace::Directory(path) = place else { return false };
    file_system(path).is_ok_and(|(path, system)| !has_inodes(&path, &system))
}

/// Returns the size of the data's file system, if it reports one. This call blocks.
pub fn volume_bytes(place: &DataPlace) -> Option<u64> {
    let DataPlace::Directory(path) = place else { return None };
    let (_, system) = file_system(path).ok()?;
    Some(system.f_blocks.saturating_mul(system.f_frsize)).filter(|bytes| *bytes > 0)
}

/// Like [`free_bytes`], for a directory.
pub fn free_at(path: &Path) -> io::Result<u64> {
    let (path, system) = file_system(path)?;
    Ok(if has_inodes(&path, &system) { system.f_bavail.saturating_mul(system.f_frsize) } else { 0 })
}

fn has_inodes(path: &Path, system: &StatVfs) -> bool {
    match (system.f_files, system.f_favail) {
        (0, _) => true,
        // A file system without a limit may report 0 too, so try it.
        (_, 0) => !tempfile::tempfile_in(path).is_err_and(|error| is_full(&error)),
        (_, free) => free >= INODES_MIN,
    }
}

/// Returns `path` or its nearest existing ancestor, and the figures of its file system.
fn file_system(path: &Path) -> io::Result<(PathBuf, StatVfs)> {
    let existing = path.ancestors().find(|above| above.exists()).unwrap_or(Path::new("."));
    Ok((existing.to_owned(), rustix::fs::statvfs(existing)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryDisk;

    fn space(free: u64) -> (MemoryDisk, Arc<FreeSpace>) {
        let disk = MemoryDisk::new();
        disk.set_room(free);
        let space = FreeSpace::new(DataPlace::Memory(disk.clone()), 100).expect("space");
        (disk, space)
    }

    #[tokio::test]
    async fn a_disk_is_full_below_the_reserve_until_a_quarter_more_is_free() {
        let (disk, space) = space(100);
        assert!(!space.is_full());
        for (free, transition) in [
            (99, Some(Transition::Full)),
            (0, None),
            (124, None),
            (125, Some(Transition::Freed)),
            (100, None),
            (99, Some(Transition::Full)),
        ] {
            disk.set_room(free);
            assert_eq!(space.check(0).await, transition, "{free}");
        }
    }

    #[tokio::test]
    async fn room_for_a_snapshot_counts_like_the_reserve() {
        let (_disk, space) = space(150);
        assert_eq!(space.check(50).await, None);
        assert_eq!(space.check(51).await, Some(Transition::Full));
        assert_eq!(space.check(26).await, None);
        assert_eq!(space.check(0).await, Some(Transition::Freed));
    }

    #[tokio::test]
    async fn a_loan_covers_one_snapshot_by_the_present_free_space() {
        let (disk, space) = space(90);
        space.lend_reserve(true);
        assert!(space.admits_snapshot(50).await);
        assert!(!space.admits_snapshot(50).await);
        space.lend_reserve(true);
        disk.set_room(50);
        assert!(!space.admits_snapshot(50).await);
    }

    #[test]
    fn a_loan_leaves_an_eighth_of_the_reserve() {
        let (_disk, space) = space(90);
        assert!(!space.holds_snapshot(78));
        space.lend_reserve(true);
        assert!(space.holds_snapshot(78) && !space.holds_snapshot(79));
    }

    #[tokio::test]
    async fn a_snapshot_must_also_fit_into_its_own_volume() {
        let directory = tempfile::tempdir().expect("a directory");
        let space = FreeSpace::new(DataPlace::Directory(directory.path().into()), 0).expect("space");
        assert!(space.admits_snapshot(1).await);
        // This file system has no free byte.
        std::os::unix::fs::symlink("/dev/fd", Paths::new(directory.path()).snapshots()).expect("a link");
        assert!(!space.admits_snapshot(1).await);
    }

    #[tokio::test]
    async fn a_file_must_leave_the_reserve() {
        let (disk, space) = space(150);
        assert!(space.holds(50));
        assert!(!space.holds(51));
        disk.set_room(120);
        space.check(0).await;
        assert!(!space.holds(50));
        assert!(!space.holds(u64::MAX));
    }

    #[tokio::test]
    async fn appending_a_sixteenth_of_the_reserve_triggers_a_check() {
        let (_disk, space) = space(1000);
        space.appended(5);
        let notified = space.check.notified();
        let mut notified = std::pin::pin!(notified);
        assert!(futures::poll!(notified.as_mut()).is_pending());
        space.appended(1);
        assert!(futures::poll!(notified).is_ready());
    }

    #[test]
    fn a_directory_that_does_not_exist_yet_has_free_space() {
        let temporary = tempfile::tempdir().expect("a directory");
        assert!(free_at(&temporary.path().join("a/b/c")).expect("free") > 0);
        assert!(free_at(Path::new("not-there-at-all")).expect("free") > 0);
    }
}
