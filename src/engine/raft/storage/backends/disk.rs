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
    fs::{self, File},
    io,
    ops::Range,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;

pub use super::sled::create;
use super::{
    Flaw, LogEngine, Mark, ReadLog, Write,
    checking::{Durable, Opened},
    layout::{self, OpenFiles},
    recovery::{self, Recovered},
    replacement,
    sled::{COPY_SEGMENT_BYTES, Database, SEGMENT_BYTES, lock},
    sync_marker::{self, Marked, SyncMarker},
};
use crate::{
    failure::is_full,
    storage::{
        disk::directory::give_all_to_owner,
        free_space::free_at,
        held::{Displaced, GONE, Held},
        pace::Pace,
        paths::Paths,
        snapshots::files::sync_parent,
    },
};

/// A record up to this size is one change in the database, so writing it over another such record
/// is atomic.
pub const ATOMIC_RECORD_BYTES: usize = super::sled::CHUNK_BYTES_MIN - super::chunks::LENGTH_BYTES;
/// How long a vote waits for the marker's sync. On a slow disk, a second whole sync for each vote
/// would outlast the election timeout.
const VOTE_PATIENCE: Duration = Duration::from_millis(20);
/// How long a clean stop waits for it.
const CLOSE_PATIENCE: Duration = Duration::from_secs(2);

/// A log that can be read, but whose directory isn't accepted yet. Dropping it deletes its copy.
pub struct Candidate {
    held: Arc<Held>,
    recovered: Recovered,
    /// `None` if sled has opened the log's own files. This is dropped after the database.
    copy: Option<Copy>,
}

struct Copy {
    paths: Paths,
    /// sled's lock still detects a running server if the file named `lock` was deleted.
    _original: File,
}

impl Drop for Copy {
    fn drop(&mut self) {
        // If this fails, the next start deletes the copy.
        if layout::current(&self.paths).is_ok_and(|current| current == self.paths.log()) {
            let _ = replacement::remove(&self.paths.log_copy().folder);
        }
    }
}

impl Candidate {
    /// Recovers a copy of this directory's log. Recovers the log itself if the copy doesn't fit,
    /// and creates it if it doesn't exist.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] if data that was durable is missing, or an I/O error from the
    /// disk.
    pub fn open(held: &Arc<Held>) -> io::Result<Self> {
        let paths = &held.paths;
        if let Some(file) = layout::look_up(&paths.log().db())? {
            let copy = Copy { paths: paths.clone(), _original: lock(&paths.log())? };
            replacement::remove(&paths.log_copy().folder)?;
            if free_at(&paths.directory)? >= file.len() + 2 * SEGMENT_BYTES as u64 {
                match recovery::in_copy(paths, &paths.log_copy()) {
                    Err(error) if is_full(&error) => {}
                    recovered => return Ok(Self { held: held.clone(), recovered: recovered?, copy: Some(copy) }),
                }
            }
            tracing::warn!("the disk has no room for a copy of the log, so the log is recovered in place");
        }
        let recovered = recovery::in_place(paths)?;
        held.follow_log()?;
        Ok(Self { held: held.clone(), recovered, copy: None })
    }

    pub fn log(&self) -> &dyn ReadLog {
        self.recovered.log()
    }

    /// Makes the recovered database the log. An older release's `log.tail` stays until
    /// [`DiskEngine::remove_tail`].
    pub fn accept(self) -> io::Result<DiskEngine> {
        let Self { held, mut recovered, copy } = self;
        held.expect_in_place()?;
        let paths = held.paths.clone();
        if let Some(marked) = recovered.first_marker {
            sync_marker::write_durably(paths.marker(), marked)?;
        }
        if let Some(copy) = copy {
            // sled looks for blobs under the copy's name.
            let has_blobs = fs::read_dir(paths.log_copy().blobs())?.next().is_some();
            if has_blobs || replacement::begin(&paths).is_err() {
                drop((recovered, copy));
                recovered = recovery::in_place(&paths)?;
            } else {
                replacement::finish(&paths)?;
                held.follow_log()?;
            }
        }
        let log = Log::of(&paths, recovered.database)?;
        replacement::remove(&paths.log_replaced())?;
        let engine = DiskEngine { log: Mutex::new(log), held, paths, bytes: AtomicU64::new(0) };
        engine.measure();
        Ok(engine)
    }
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
    fn of(paths: &Paths, database: Database) -> io::Result<Self> {
        Ok(Self {
            marker: SyncMarker::open(paths, database.batch())?,
            open_files: OpenFiles::of(paths)?,
            opened: Arc::new(Opened::of(paths, &database)?),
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
    /// Opens or creates the log at `path`, which is `log` in a data directory, and accepts it
    /// without a look at the directory's other files. Fails like [`Candidate::open`].
    pub fn open(path: &Path) -> io::Result<Self> {
        Candidate::open(&Held::open(path.parent().unwrap_or(path)).map_err(io::Error::other)?)?.accept()
    }

    /// Reads the file's size, and remembers it.
    fn measure(&self) -> u64 {
        let bytes = fs::metadata(self.paths.log().db()).map_or(0, |file| file.len());
        self.bytes.store(bytes, Ordering::Relaxed);
        bytes
    }

    /// Deletes an older release's `log.tail`, whose batches are in the database now.
    pub fn remove_tail(&self) -> io::Result<()> {
        let tail = self.paths.tail();
        if !tail.try_exists()? {
            return Ok(());
        }
        fs::remove_file(&tail)?;
        tracing::info!("the entries of log.tail have moved into the log's database");
        sync_parent(&tail)
    }

    /// Replaces the database with a copy of its records from index `first` on, which leaves the old
    /// one as `log.old`. Fails like [`LogEngine::rewrite`].
    fn replace(&self, log: &mut Log, first: u64, segment_bytes: usize) -> io::Result<io::Result<()>> {
        self.expect_own_files()?;
        log.sync()?;
        let (paths, place) = (&self.paths, self.paths.log_copy().folder);
        let copied = replacement::remove(&place).and_then(|()| log.database.copy_to(&place, first, segment_bytes));
        let copy = match copied.and_then(|copy| replacement::begin(paths).map(|()| copy)) {
            Ok(copy) => copy,
            Err(error) => return replacement::remove(&place).map(|()| Err(error)),
        };
        replacement::finish(paths)?;
        self.held.follow_log()?;
        // A marker that was overwritten may be too long.
        if layout::look_up(&paths.marker())?.is_some_and(|file| file.len() > sync_marker::BYTES) {
            fs::remove_file(paths.marker())?;
        }
        *log = Log::of(paths, copy)?;
        self.measure();
        give_all_to_owner(&paths.directory).map(Ok)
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
        self.log.lock().sync()?;
        self.measure();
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
            self.measure();
        }
        Ok(next)
    }

    /// sled shortens its file only while it is being written to, so this replaces the database.
    fn shrink(&self, first: u64, room: u64) -> io::Result<()> {
        let mut log = self.log.lock();
        let fits = log.database.copy_fits(first, room.min(self.measure() / 2)).unwrap_or(false);
        // Damage needs a rewrite, which keeps the evidence.
        if !fits || self.paths.log().folder.is_symlink() || log.open_files.verify().is_err() {
            return Ok(());
        }
        if let Err(error) = self.replace(&mut log, first, COPY_SEGMENT_BYTES)? {
            tracing::warn!(%error, "the log's file keeps its size, because it can't be replaced with a smaller copy");
        }
        replacement::remove(&self.paths.log_replaced())
    }

    fn verify(&self) -> Result<(), Flaw> {
        let mut log = self.log.lock();
        log.open_files.verify()?;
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

    fn expect_own_files(&self) -> Result<(), Displaced> {
        self.held.expect_in_place()?;
        let is_missing = |file: &Path| layout::exists(file).is_ok_and(|found| !found);
        if is_missing(&self.paths.lock()) && is_missing(&self.paths.log().db()) {
            return Err(Displaced { path: self.paths.log().db(), what: GONE });
        }
        Ok(())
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

    fn rewrite(&self, first: u64, evidence: Option<&Path>) -> io::Result<io::Result<()>> {
        let mut log = self.log.lock();
        let (marker, segment_bytes) = (fs::read(self.paths.marker()), log.database.segment_bytes());
        if let Err(error) = self.replace(&mut log, first, segment_bytes)? {
            return Ok(Err(error));
        }
        drop(log);
        if let Some(kept) = evidence.map(Paths::new) {
            let moved = fs::rename(self.paths.log_replaced(), kept.log().folder);
            if let Err(error) = moved.and_then(|()| marker.map_or(Ok(()), |bytes| fs::write(kept.marker(), bytes))) {
                tracing::warn!(%error, "the damaged log can't be kept");
            }
        }
        replacement::remove(&self.paths.log_replaced()).map(Ok)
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
