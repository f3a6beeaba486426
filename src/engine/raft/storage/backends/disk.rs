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
//! - An older release's [tail] file is kept until its batches are durable in the database, and the
//!   marker is durable too.

use std::{
    cell::RefCell,
    fs::{self, File},
    io,
    ops::Range,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use parking_lot::Mutex;
use rustix::fs::{CWD, RenameFlags, renameat_with};

pub use super::sled::create;
use super::{
    Flaw, LogEngine, Mark, Write, beside,
    layout::{self, OpenFiles},
    sled::Database,
    sync_marker::{self, Marked, SyncMarker},
    tail::{self, Tail},
};
use crate::storage::{disk::directory::give_all_to_owner, snapshots::files::sync_parent};

/// A record up to this size is one change in the database, so writing it over another such record
/// is atomic.
pub const ATOMIC_RECORD_BYTES: usize = super::sled::CHUNK_BYTES_MIN - super::chunks::LENGTH_BYTES;

thread_local! {
    /// The database that this thread is opening.
    static OPENING: RefCell<Option<PathBuf>> = const { RefCell::new(None) };
}

/// If this thread is opening a database, returns a `Flaw` that reports the current panic as damage
/// to that database. sled panics at some kinds of damage, and release builds can't catch panics, so
/// a panic hook must call this function.
pub fn damage_behind_panic() -> Option<Flaw> {
    OPENING.take().map(|path| Flaw::new(&path.join("db"), "it can't be opened: the database's own checks fail"))
}

pub struct DiskEngine {
    /// Readers take this lock too, for two reasons. A reader must not see a half-written record.
    /// Also, sled rewrites pages during reads, and the write budget (rule 5 in `sled.rs`) must
    /// account for those writes.
    log: Mutex<Log>,
    path: PathBuf,
    /// The file's size after the last sync. Status requests must not wait for the disk.
    bytes: AtomicU64,
}

struct Log {
    database: Database,
    marker: SyncMarker,
    open_files: OpenFiles,
}

impl Log {
    /// Ends the current batch: makes the batch durable, and then records its number in the marker.
    fn sync(&mut self) -> io::Result<()> {
        let Self { database, marker, .. } = self;
        database.end_batch()?;
        marker.note(Marked { number: database.number, id: database.id, digest: Some(database.digest) })
    }
}

impl DiskEngine {
    /// Opens or creates the database in this directory. The parent directory must exist. If an
    /// older release left a `log.tail` file, the batches in that file are copied into the database;
    /// see [`Self::remove_tail`].
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] if data that was durable is missing, or an I/O error from the
    /// disk.
    pub fn open(path: &Path) -> io::Result<Self> {
        layout::reload_all(path)?;
        layout::expect_complete(path, None)?;
        OPENING.set(Some(path.to_owned()));
        let opened = Database::open(path);
        OPENING.set(None);
        let mut database = opened?;
        let (marked, tail) = (Marked::read(path)?, Tail::open(path, database.number)?);
        // Run these checks before writing any batch. Otherwise each refused start would raise the
        // database's batch number, and the checks would eventually pass although data was lost.
        expect_one_log(path, &database, tail.as_ref(), marked)?;
        expect_all_batches(path, &database, tail.as_ref(), marked)?;
        let mut marker = SyncMarker::open(path, marked)?;
        if database.id.is_none() {
            marker.note(marked.unwrap_or(Marked { number: 0, id: None, digest: Some(database.digest) }))?;
            marker.sync()?;
        }
        if let Some(tail) = tail {
            database.replay(tail.writes(), tail.last)?;
        }
        database.prepare()?;
        remove_copy(path)?;
        let log = Mutex::new(Log { database, marker, open_files: OpenFiles::of(path)? });
        let engine = Self { log, path: path.to_owned(), bytes: AtomicU64::new(0) };
        engine.measure();
        Ok(engine)
    }

    /// Reads the file's size, and remembers it.
    fn measure(&self) -> u64 {
        let bytes = fs::metadata(self.path.join("db")).map_or(0, |file| file.len());
        self.bytes.store(bytes, Ordering::Relaxed);
        bytes
    }

    /// Deletes an older release's `log.tail`, which [`Self::open`] has copied into the database.
    /// Call this method only after the directory has passed all checks, so that a refused directory
    /// keeps its files.
    pub fn remove_tail(&self) -> io::Result<()> {
        let tail = beside(&self.path, tail::SUFFIX);
        if !tail.try_exists()? {
            return Ok(());
        }
        let mut log = self.log.lock();
        log.sync()?;
        log.marker.sync()?;
        fs::remove_file(&tail)?;
        tracing::info!("the entries of log.tail have moved into the log's database");
        sync_parent(&tail)
    }
}

/// Deletes the database beside the log: an unfinished copy, or the one that a copy has replaced.
fn remove_copy(path: &Path) -> io::Result<()> {
    let copy = beside(path, ".new");
    if !copy.try_exists()? {
        return Ok(());
    }
    // The exchange of the two names must be durable first.
    sync_parent(path)?;
    let file = File::options().write(true).open(copy.join("db"));
    fs::remove_dir_all(&copy)?;
    match file {
        // sled may keep the file open for long, and with it the space.
        Ok(file) if file.metadata()?.nlink() == 0 => file.set_len(0),
        _ => Ok(()),
    }
}

/// Checks that the tail and the marker belong to the database.
fn expect_one_log(path: &Path, database: &Database, tail: Option<&Tail>, marked: Option<Marked>) -> Result<(), Flaw> {
    let is_other = |id: u64| Some(id) != database.id;
    let suffix = if tail.is_some_and(|tail| tail.ids.iter().copied().any(is_other)) {
        tail::SUFFIX
    } else if marked.and_then(|marked| marked.id).is_some_and(is_other) {
        sync_marker::SUFFIX
    } else {
        return Ok(());
    };
    let what = format!("it doesn't belong to {}: one of them was replaced or cut short", path.join("db").display());
    Err(Flaw::new(&beside(path, suffix), &what))
}

/// Checks that the log holds everything that was durable according to the marker.
fn expect_all_batches(
    path: &Path,
    database: &Database,
    tail: Option<&Tail>,
    marked: Option<Marked>,
) -> Result<(), Flaw> {
    let (marker, last) = (beside(path, sync_marker::SUFFIX), tail.map_or(database.number, |tail| tail.last));
    let Some(Marked { number, digest, .. }) = marked else {
        // A missing marker is acceptable only in a new log. Releases that used `log.tail` wrote no
        // marker until their second batch, so a log with a tail may have one batch and no marker.
        if database.id.is_some() || last > u64::from(tail.is_some()) {
            return Err(Flaw::new(&marker, "it is missing or damaged, so a lost end of the log would go unnoticed"));
        }
        return Ok(());
    };
    let (file, marker) = (path.join("db"), marker.display());
    if last < number {
        let lost = format!("the log ends with batch {last}, but {marker} says that batch {number} was durable");
        return Err(match tail {
            Some(tail) => Flaw::new(&tail.path, &format!("{lost}: this file or {} is damaged", file.display())),
            None => Flaw::new(&file, &format!("{lost}: this file is damaged, cut short or an older copy")),
        });
    }
    if last == number && tail.is_none() && digest != Some(database.digest) {
        return Err(Flaw::new(&file, &format!("it is damaged: its contents differ from those that {marker} recorded")));
    }
    Ok(())
}

impl LogEngine for DiskEngine {
    fn write(&self, writes: &[Write]) -> io::Result<()> {
        self.log.lock().database.write(writes)
    }

    fn sync(&self) -> io::Result<()> {
        self.log.lock().sync()?;
        self.measure();
        Ok(())
    }

    fn remove_some(&self, indexes: Range<u64>) -> io::Result<u64> {
        let mut log = self.log.lock();
        let next = log.database.remove_some(indexes.clone())?;
        // Sync only after the purge's last slice of records is removed. The earlier removals become
        // durable with the next batch, or when the write budget forces a sync.
        if next == indexes.end {
            log.sync()?;
            self.measure();
        }
        Ok(next)
    }

    /// sled shortens its file only while it is being written to. So this copies the log into a new
    /// database, and exchanges the two directories atomically. After a crash, either one is whole.
    fn shrink(&self, first: u64, room: u64) -> io::Result<()> {
        let (mut log, copy) = (self.log.lock(), beside(&self.path, ".new"));
        if self.path.is_symlink() || !log.database.copy_fits(first, room.min(self.measure() / 2))? {
            return Ok(());
        }
        log.sync()?;
        log.open_files.verify()?;
        let give_to_owner = || self.path.parent().map_or(Ok(()), give_all_to_owner);
        let exchange = || renameat_with(CWD, &copy, CWD, &self.path, RenameFlags::EXCHANGE).map_err(io::Error::from);
        if let Err(error) = log.database.copy_to(&copy, first).and_then(|()| give_to_owner()).and_then(|()| exchange())
        {
            tracing::warn!(%error, "the log's file keeps its size, because it can't be replaced with a smaller copy");
            return remove_copy(&self.path);
        }
        sync_parent(&self.path)?;
        log.database = Database::open(&self.path)?;
        log.open_files = OpenFiles::of(&self.path)?;
        log.sync()?;
        self.measure();
        remove_copy(&self.path)?;
        give_to_owner()
    }

    fn verify(&self) -> Result<(), Flaw> {
        let mut log = self.log.lock();
        log.open_files.verify()?;
        let overwritten = if log.database.was_emptied() {
            self.path.join("db")
        } else if Marked::read(&self.path).is_ok_and(|found| found != log.marker.marked) {
            beside(&self.path, sync_marker::SUFFIX)
        } else {
            return Ok(());
        };
        Err(Flaw::new(&overwritten, "it was overwritten or cut short"))
    }

    fn read(&self, indexes: Range<u64>, bytes_max: usize) -> io::Result<Vec<(u64, Bytes)>> {
        self.log.lock().database.read(indexes, bytes_max)
    }

    fn bounds(&self) -> io::Result<Option<(u64, u64)>> {
        self.log.lock().database.bounds()
    }

    fn mark(&self, mark: Mark) -> io::Result<Option<Bytes>> {
        self.log.lock().database.mark(mark)
    }

    fn disk_bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
#[path = "disk_tests.rs"]
mod tests;
