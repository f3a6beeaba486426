//! The log on a disk. It consists of the [database](super::sled), and a
//! [marker](super::sync_marker) file that reveals whether the database has lost data. See
//! `docs/decisions/the-log-in-sled.md`.
//!
//! These invariants hold after any crash or failed sync, for the files as the disk has them:
//!
//! - The batch that the marker names is durable in the database.
//! - If the marker names the database's last batch, the marker's digest equals the database's
//!   digest.
//! - If the database has an id, the marker exists. If the marker has an id, the database has the
//!   same id.
//! - An older release's [tail](super::tail) file is kept until its batches are durable in the
//!   database, and the marker is durable too.

use std::{
    fs,
    io::{self, Write as _},
    ops::Range,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_machine::{file_id::look_up, folder::Folder};

use super::{
    Flaw, Kept, LogEngine, Mark, ReadLog, Write,
    checking::{Durable, Opened},
    layout::OpenFiles,
    reader::salvage::Salvaged,
    recovery, replacement,
    sled::{COPY_SEGMENT_BYTES, Database},
    sync_marker::{Marked, SyncMarker},
};
use crate::failure::is_gone;
use crate::storage::{
    displaced::Displaced,
    evidence,
    held::Held,
    pace::Pace,
    paths::{LOG, LOG_COPY, LOG_REPLACED, MARKER, Paths, TAIL, is_of_database},
};

/// A record up to this size is one change in the database, so writing it over another such record
/// is atomic.
pub const ATOMIC_RECORD_BYTES: usize = super::sled::CHUNK_BYTES_MIN - super::chunks::LENGTH_BYTES;
/// How long a vote waits for the marker's sync. On a slow disk, a second whole sync for each vote
/// would outlast the election timeout.
const VOTE_PATIENCE: Duration = Duration::from_millis(20);
/// How long a clean stop waits for it.
const CLOSE_PATIENCE: Duration = Duration::from_secs(2);
const FOREIGN: &str = "a file of another log has appeared there";

/// Gives a new data directory an empty log at `path`. Tests call this to get the segment sizes of
/// older releases.
pub fn create(path: &Path, segment_bytes: usize) -> io::Result<()> {
    recovery::create(&*hold_around(path)?.make_log()?, segment_bytes)
}

pub(super) fn hold_around(log: &Path) -> io::Result<Arc<Held>> {
    Held::open(log.parent().unwrap_or(log)).map_err(io::Error::other)
}

pub struct DiskEngine {
    /// Readers take this lock too, for two reasons. A reader must not see a half-written record.
    /// Also, sled rewrites pages during reads, and the write budget (rule 5 in `sled.rs`) must
    /// account for those writes.
    log: Mutex<Log>,
    held: Arc<Held>,
    paths: Paths,
    /// The file's size after the last sync. Status requests must not wait for the disk.
    bytes: AtomicU64,
    is_in_place: AtomicBool,
}

struct Log {
    database: Database,
    marker: SyncMarker,
    open_files: OpenFiles,
    opened: Arc<Opened>,
    /// The end of the marker's batch in sled's internal log.
    position: u64,
    /// Whether the current batch has a vote.
    has_vote: bool,
}

impl Log {
    /// Takes a durable database that is in the log's place.
    fn of(held: &Held, database: Database) -> io::Result<Self> {
        assert!(database.is_durable(), "the marker would name a batch that isn't durable");
        assert!(database.id.is_some(), "the log has no id");
        let marker = SyncMarker::open(&held.root, database.batch())?;
        let found = OpenFiles::of(&held.paths).and_then(|files| Ok((files, Opened::of(&held.paths, &database)?)));
        // Both were found by path.
        held.expect_in_place()?;
        let (open_files, opened) = found?;
        Ok(Self {
            marker,
            open_files,
            opened: Arc::new(opened),
            position: database.synced_bytes(),
            has_vote: false,
            database,
        })
    }

    /// Ends the current batch: makes the batch durable, and then records its number in the marker.
    fn sync(&mut self) -> io::Result<()> {
        self.database.end_batch()?;
        self.position = self.database.synced_bytes();
        self.marker.note(self.database.batch())?;
        if std::mem::take(&mut self.has_vote) {
            self.marker.delayed_sync.hurry(VOTE_PATIENCE);
        }
        Ok(())
    }
}

impl DiskEngine {
    /// Takes a durable database that is in the log's place.
    pub(super) fn of(held: Arc<Held>, database: Database) -> io::Result<Self> {
        let log = Mutex::new(Log::of(&held, database)?);
        [LOG_COPY, LOG_REPLACED].iter().try_for_each(|leftover| held.root.remove_all(leftover))?;
        let engine =
            Self { log, paths: held.paths.clone(), held, bytes: AtomicU64::new(0), is_in_place: AtomicBool::new(true) };
        engine.measure(&engine.log.lock());
        Ok(engine)
    }

    /// Looks the database's file up, remembers its size and whether it is in place, and returns the
    /// size. Each sync pays for this one call, so it serves both.
    fn measure(&self, log: &Log) -> u64 {
        let found = look_up(&self.paths.log().db());
        let is_in_place = found.as_ref().map_or_else(|error| !is_gone(error), |file| log.open_files.includes(file));
        self.is_in_place.store(is_in_place, Ordering::Relaxed);
        let bytes = found.map_or(0, |file| file.bytes);
        self.bytes.store(bytes, Ordering::Relaxed);
        bytes
    }

    /// Deletes an older release's `log.tail`, whose batches are in the database now.
    pub fn remove_tail(&self) -> io::Result<()> {
        if !self.held.root.has(TAIL)? {
            return Ok(());
        }
        self.held.root.remove(TAIL)?;
        tracing::info!("the entries of log.tail have moved into the log's database");
        self.held.root.sync()
    }

    /// Replaces the database with a copy. See [`LogEngine::rewrite`] for the arguments and errors.
    fn replace(
        &self,
        log: &mut Log,
        kept: &Kept,
        segment_bytes: usize,
        finding: Option<&str>,
    ) -> io::Result<io::Result<()>> {
        self.expect_own(log, true)?;
        let marker = fs::read(self.paths.marker()).ok();
        log.sync()?;
        let (folder, copy) = match self.copy(log, kept, segment_bytes) {
            Ok(copied) => copied,
            Err(error) => return self.held.log().map_or(Ok(()), |log| replacement::discard(&log)).map(|()| Err(error)),
        };
        self.held.expect_in_place()?;
        let old = replacement::open_to_free(&folder);
        replacement::commit(&folder)?;
        if let Some(Err(error)) = finding.map(|finding| self.keep_as_evidence(&folder, marker, finding)) {
            tracing::warn!(%error, "the damaged log can't be kept");
        }
        replacement::finish(&folder)?;
        let replaced = std::mem::replace(log, Log::of(&self.held, copy)?);
        assert!(log.marker.marked.number > replaced.marker.marked.number, "the copy is the log's next batch");
        assert!(log.marker.marked.id == replaced.marker.marked.id, "the copy has another log's id");
        drop(replaced);
        self.measure(log);
        replacement::free(old).map(Ok)
    }

    /// See [`LogEngine::expect_own_files`]. Reading the database is slow, so it needs a suspicion.
    fn expect_own(&self, log: &Log, reads_database: bool) -> Result<(), Displaced> {
        self.held.expect_in_place()?;
        let (marker, database) = (self.paths.marker(), self.paths.log().db());
        let is_foreign = |found: Option<Marked>| found.is_some_and(|found| found.is_foreign_to(log.database.batch()));
        if is_foreign(Marked::read(&self.paths).ok().flatten()) {
            Err(Displaced { path: marker, what: FOREIGN })
        } else if reads_database && is_foreign(Salvaged::last_batch(&self.paths)) {
            Err(Displaced { path: database, what: FOREIGN })
        } else {
            Ok(())
        }
    }

    /// Returns the folder `log`, and the copy that awaits its commit there.
    fn copy(&self, log: &Log, kept: &Kept, segment_bytes: usize) -> io::Result<(Arc<Folder>, Database)> {
        let folder = self.held.make_log()?;
        if !replacement::is_possible(&folder)? {
            return Err(io::Error::other("log/db or log/conf is a link or a mount point; mount or link all of log"));
        }
        let copy = log.database.copy_to(replacement::begin(&folder)?.path(), kept, segment_bytes)?;
        Ok((folder, copy))
    }

    fn keep_as_evidence(&self, log: &Folder, marker: Option<Vec<u8>>, finding: &str) -> io::Result<()> {
        let place = evidence::folder(&self.held.root, finding)?;
        evidence::keep(log, &place.make_folder(LOG)?, &is_of_database)?;
        marker.map_or(Ok(()), |bytes| place.create(MARKER)?.write_all(&bytes))
    }
}

impl ReadLog for DiskEngine {
    fn read(&self, indexes: Range<u64>, bytes_max: usize) -> io::Result<Vec<(u64, Bytes)>> {
        self.log.lock().database.read(indexes, bytes_max)
    }

    fn bounds(&self) -> io::Result<Option<(u64, u64)>> {
        self.log.lock().database.bounds()
    }

    fn mark(&self, mark: Mark) -> io::Result<Option<Bytes>> {
        self.log.lock().database.mark(mark)
    }
}

impl LogEngine for DiskEngine {
    fn write(&self, writes: &[Write]) -> io::Result<()> {
        let mut log = self.log.lock();
        log.has_vote |= writes.iter().any(|write| matches!(write, Write::Mark { mark: Mark::Vote, .. }));
        log.database.write(writes)
    }

    fn sync(&self) -> io::Result<()> {
        let mut log = self.log.lock();
        log.sync()?;
        self.measure(&log);
        Ok(())
    }

    fn remove_some(&self, indexes: Range<u64>) -> io::Result<u64> {
        let mut log = self.log.lock();
        let next = match log.database.remove_some(indexes.clone()) {
            // Nobody needs these records, and a rewrite leaves them behind.
            Err(error) if Flaw::of(&error, &self.paths.log().db()).is_some() => {
                log.database.has_met_damage = true;
                indexes.end
            }
            removed => removed?,
        };
        // Sync only after the purge's last slice of records is removed. The earlier removals become
        // durable with the next batch, or when the write budget forces a sync.
        if next == indexes.end {
            log.sync()?;
            self.measure(&log);
        }
        Ok(next)
    }

    /// sled shortens its file only while it is being written to, so this replaces the database.
    fn shrink(&self, first: u64, room: u64) -> io::Result<()> {
        let mut log = self.log.lock();
        // `log` may be a volume of its own.
        let room = self.held.log().and_then(|folder| folder.free_bytes().ok()).map_or(room, |free| free.min(room));
        let fits = log.database.copy_fits(first, room.min(self.measure(&log) / 2)).unwrap_or(false);
        // Damage needs a rewrite, which keeps the evidence.
        if !fits || log.open_files.verify().is_err() {
            return Ok(());
        }
        if let Err(error) = self.replace(&mut log, &Kept::from_index(first), COPY_SEGMENT_BYTES, None)? {
            tracing::warn!(%error, "the log's file keeps its size, because it can't be replaced with a smaller copy");
        }
        Ok(())
    }

    fn verify(&self) -> Result<(), Flaw> {
        let mut log = self.log.lock();
        if let Err(flaw) = log.open_files.verify() {
            self.measure(&log);
            return Err(flaw);
        }
        if log.database.has_met_damage {
            return Err(Flaw::new(&self.paths.log().db(), "it is damaged: the database can't read a page"));
        }
        let overwritten = if log.database.was_emptied() {
            self.paths.log().db()
        } else if Marked::read(&self.paths).is_ok_and(|found| found != Some(log.marker.marked)) {
            self.paths.marker()
        } else {
            return Ok(());
        };
        Err(Flaw::new(&overwritten, "it was overwritten or cut short"))
    }

    fn is_in_place(&self) -> bool {
        self.is_in_place.load(Ordering::Relaxed)
    }

    fn expect_own_files(&self) -> Result<(), Displaced> {
        let log = self.log.lock();
        let is_replaced = look_up(&self.paths.log().db()).is_ok_and(|found| !log.open_files.includes(&found));
        self.expect_own(&log, is_replaced)
    }

    fn check(&self, pace: &Pace<'_>) -> io::Result<()> {
        let opened = self.log.lock().opened.clone();
        let durable = || {
            let log = self.log.lock();
            let durable = Durable { marked: log.marker.marked, position: log.position };
            Arc::ptr_eq(&log.opened, &opened).then_some(durable).ok_or_else(|| io::Error::other("the log was replaced"))
        };
        let checked = opened.check(&self.paths, durable, pace);
        durable().and(checked)
    }

    fn rewrite(&self, kept: &Kept, finding: Option<&str>) -> io::Result<io::Result<()>> {
        let mut log = self.log.lock();
        let segment_bytes = log.database.segment_bytes();
        self.replace(&mut log, kept, segment_bytes, finding)
    }

    fn close(&self) {
        self.log.lock().marker.delayed_sync.hurry(CLOSE_PATIENCE);
    }

    fn disk_bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
#[path = "disk_tests.rs"]
mod tests;
