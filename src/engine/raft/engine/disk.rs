//! The log on a disk: a [tail](super::tail) that takes each batch with one sync, and behind it the
//! [database](super::sled), which takes it when it must and is synced once for many batches. Why:
//! `docs/decisions/a-tail-before-the-database.md`.
//!
//! What holds them together is the batch's number. It stands in the tail, in the database as that
//! of the last batch that is durable there, and in the sync marker. The database never gets what
//! isn't durable in the tail, and the tail loses nothing that isn't durable in the database. So
//! after a power cut the batches that the database lacks are in the tail, and follow it again: a
//! batch that it has, or has a part of, is the same afterwards.
//!
//! What is removed from the log while it is still [pending](super::pending) never goes to the
//! database. The removal is itself a batch that the database doesn't have yet, so that after a
//! power cut it is found along with what it removes.

use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread,
};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{
    Flaw, LogEngine, Mark, Settled, Write, beside,
    frame::Batch,
    layout::{self, OpenFiles},
    pending::PendingRecords,
    sled::Database,
    sync_marker::{self, Marked, SyncMarker},
    tail::{Placed, SEGMENT_BYTES, Tail, TailFile, Written},
};

/// Pieces of records that the database removes at once at most, since the next batch waits for it.
const REMOVED_AT_ONCE: usize = 16;

/// The log on a disk.
pub struct DiskEngine {
    front: Mutex<Front>,
    /// Held while the database takes something. Lock order: `front`, then `pending`.
    pending: Mutex<PendingRecords>,
    /// Bytes of frames beyond which the database takes the oldest.
    pending_max: usize,
    file: Arc<TailFile>,
    database: Database,
    /// The database's directory.
    path: PathBuf,
    open_files: OpenFiles,
    /// The log's [id](super::stamp).
    id: u64,
    /// Bytes of frames that weren't told yet. See [`Settled`].
    placed: AtomicU64,
    /// Something failed: what is where isn't known any more.
    failed: AtomicBool,
}

/// What takes batches.
struct Front {
    tail: Tail,
    marker: SyncMarker,
    /// Of the last batch that is durable.
    number: u64,
    /// The same when the engine was opened.
    opened_at: u64,
    /// The next batch.
    batch: Batch,
}

impl DiskEngine {
    /// Opens the database in this directory, and its tail, or makes them. The parent must exist.
    /// The tail may grow to so many bytes, and has a segment at least.
    ///
    /// # Errors
    /// If the disk can't be used; [`io::ErrorKind::InvalidData`] if something that was durable
    /// isn't there any more.
    pub fn open(path: &Path, tail_bytes_max: u64) -> io::Result<Self> {
        let segments_max = (tail_bytes_max / SEGMENT_BYTES as u64).max(1);
        layout::expect_complete(path, None)?;
        let database = Database::open(path)?;
        let (id, marked) = (database.id()?, Marked::read(path)?);
        if id.is_some() || database.number() > 0 {
            layout::expect_tail(path, "the log's database was in use")?;
        }
        let (mut tail, found) = Tail::open(path, segments_max, database.number())?;
        let (number, newest) = match found.last() {
            Some(last) => (last.number, tail.file().path().to_owned()),
            None => (database.number(), path.join("db")),
        };
        expect_one_log(path, id, &tail, marked)?;
        expect_all_batches(path, id, marked, number, &newest)?;
        let mut marker = SyncMarker::open(path, marked)?;
        let id = settle_id(&database, &mut marker, number)?;
        tail.set_id(id);
        let (path, open_files) = (path.to_owned(), OpenFiles::of(path)?);
        let file = tail.file().clone();
        // One is being filled, and another got ready.
        let pending_max = usize::try_from(segments_max.saturating_sub(2)).unwrap_or(0).saturating_mul(SEGMENT_BYTES);
        let front = Mutex::new(Front { tail, marker, number, opened_at: number, batch: Batch::default() });
        let (pending, placed, failed) = (Mutex::default(), AtomicU64::new(0), AtomicBool::new(false));
        let engine = Self { front, pending, pending_max, file, database, path, open_files, id, placed, failed };
        // Noted here, so that no sync is tried again when the engine goes after this, even if it
        // was only being opened.
        engine.noting_failure(found.into_iter().try_for_each(|written| engine.follow(written)))?;
        Ok(engine)
    }

    /// Has a batch that is durable in the tail follow those before it.
    fn follow(&self, written: Written) -> io::Result<()> {
        self.placed.fetch_add(written.bytes as u64, Ordering::Relaxed);
        let mut pending = self.pending.lock();
        if pending.fits(&written.kept) {
            return pending.add(&written, &self.database);
        }
        pending.take_alone(&written, &self.file, &self.database)
    }

    /// Makes what was written durable.
    fn take_batch(&self, front: &mut Front) -> io::Result<()> {
        if front.batch.is_empty() {
            return Ok(());
        }
        let number = front.number + 1;
        let mut placed = front.tail.append(number, &mut front.batch)?;
        if placed == Placed::NoRoom {
            self.make_room(&mut front.tail)?;
            placed = front.tail.append(number, &mut front.batch)?;
        }
        if !matches!(placed, Placed::At(..)) {
            front.tail.end_segment();
            self.pending.lock().take_all(&self.file, &self.database)?;
            self.database.take(number, &front.batch.writes())?;
            self.database.make_durable()?;
        }
        let kept = front.batch.take_kept();
        if let Placed::At(at, bytes) = placed {
            self.follow(Written { number, at, bytes, kept })?;
        }
        front.number = number;
        Ok(())
    }

    /// Has the next frame begin a segment.
    fn make_room(&self, tail: &mut Tail) -> io::Result<()> {
        while !tail.begin_segment(self.database.durable()) {
            let Some(oldest) = tail.oldest() else { return Ok(()) };
            if self.database.number() < oldest {
                if tail.grow(true)? {
                    continue;
                }
                let mut pending = self.pending.lock();
                while self.database.number() < oldest && pending.take_oldest(&self.file, &self.database)? {}
            }
            self.database.make_durable()?;
        }
        Ok(())
    }

    /// Has the database take what needn't be behind it any more. True if there is more.
    fn settle_pending(&self) -> io::Result<bool> {
        let mut pending = self.pending.lock();
        while pending.bytes() > self.pending_max {
            pending.take_oldest(&self.file, &self.database)?;
        }
        pending.take_void(REMOVED_AT_ONCE, &self.file, &self.database)
    }

    /// Records the last durable batch in the marker, and prepares the next segment ahead of need.
    fn settle_front(&self) -> io::Result<()> {
        let mut front = self.front.lock();
        let Front { tail, marker, number, .. } = &mut *front;
        marker.note(*number)?;
        marker.note_id(self.id)?;
        if tail.is_ready(self.database.durable()) {
            return Ok(());
        }
        match tail.oldest() {
            Some(oldest) if oldest <= self.database.number() => self.database.make_durable(),
            _ => tail.grow(false).map(drop),
        }
    }

    fn noting_failure<T, E>(&self, result: Result<T, E>) -> Result<T, E> {
        if result.is_err() {
            self.failed.store(true, Ordering::Release);
        }
        result
    }
}

/// Checks that the tail and the marker belong to the database, whose id is `id`.
fn expect_one_log(path: &Path, id: Option<u64>, tail: &Tail, marked: Marked) -> Result<(), Flaw> {
    let stranger = if tail.is_of_another_log(id) {
        tail.file().path().to_owned()
    } else if marked.id.is_some() && marked.id != id {
        beside(path, sync_marker::SUFFIX)
    } else {
        return Ok(());
    };
    let what = format!("it doesn't belong to {}: one of them was replaced or cut short", path.join("db").display());
    Err(Flaw::new(&stranger, &what))
}

/// Checks that no durable batch follows batch `number`, which was found in the file `newest`.
fn expect_all_batches(path: &Path, id: Option<u64>, marked: Marked, number: u64, newest: &Path) -> Result<(), Flaw> {
    let marker = beside(path, sync_marker::SUFFIX);
    match marked.number {
        Some(durable) if durable > number => {
            let what = format!(
                "the log ends with batch {number} here, but {} says that batch {durable} was durable: this file or {} is \
                 damaged or cut short",
                marker.display(),
                if newest.starts_with(path) { beside(path, super::tail::SUFFIX) } else { path.join("db") }.display(),
            );
            Err(Flaw::new(newest, &what))
        }
        // Versions without ids first wrote the marker after their second batch.
        None if id.is_some() || number > 1 => {
            Err(Flaw::new(&marker, "it is missing or damaged, so a lost end of the log would go unnoticed"))
        }
        _ => Ok(()),
    }
}

/// Returns the log's id, and draws one if it has none. The order of the syncs lets the next start
/// rely on two facts: a database with an id has a marker, and a marker's id is in the database.
fn settle_id(database: &Database, marker: &mut SyncMarker, number: u64) -> io::Result<u64> {
    if let Some(id) = database.id()? {
        return Ok(id);
    }
    marker.note(number)?;
    marker.sync()?;
    let id = rand::random();
    database.set_id(id)?;
    Ok(id)
}

impl LogEngine for DiskEngine {
    fn write(&self, writes: &[Write]) -> io::Result<()> {
        let mut front = self.front.lock();
        for write in writes {
            if !front.batch.fits(write) {
                self.noting_failure(self.take_batch(&mut front))?;
            }
            front.batch.add(write);
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.noting_failure(self.take_batch(&mut self.front.lock()))
    }

    fn settle(&self) -> io::Result<Settled> {
        let more = self.noting_failure(self.settle_pending())?;
        self.noting_failure(self.settle_front())?;
        Ok(Settled { more, placed_bytes: self.placed.swap(0, Ordering::Relaxed) })
    }

    fn verify(&self) -> Result<(), Flaw> {
        self.noting_failure(self.open_files.verify())?;
        let front = self.front.lock();
        let overwritten = if front.tail.was_overwritten() {
            self.file.path().to_owned()
        } else if Marked::read(&self.path).is_ok_and(|found| found != front.marker.marked()) {
            beside(&self.path, sync_marker::SUFFIX)
        } else {
            return Ok(());
        };
        self.noting_failure(Err(Flaw::new(&overwritten, "it was overwritten or cut short")))
    }

    fn read(&self, indexes: Range<u64>, bytes_max: usize) -> io::Result<Vec<(u64, Bytes)>> {
        self.pending.lock().read(indexes, bytes_max, &self.file, &self.database)
    }

    fn bounds(&self) -> io::Result<Option<(u64, u64)>> {
        self.pending.lock().bounds(&self.database)
    }

    fn mark(&self, mark: Mark) -> io::Result<Option<Bytes>> {
        self.pending.lock().mark(mark, &self.file, &self.database)
    }

    fn disk_bytes(&self) -> u64 {
        self.database.disk_bytes() + self.file.bytes()
    }
}

impl Drop for DiskEngine {
    /// Leaves what was written durable, and what the database has taken durable there. Changes
    /// nothing after a failure or a panic, or if nothing was written, as after a refused start.
    fn drop(&mut self) {
        let front = self.front.get_mut();
        let is_unused = front.number == front.opened_at && front.batch.is_empty();
        if is_unused || self.failed.load(Ordering::Acquire) || thread::panicking() {
            return;
        }
        if let Err(error) = self.sync().and_then(|()| self.settle()).and_then(|_| self.database.make_durable()) {
            tracing::warn!(%error, "the log was not closed in good order");
        }
    }
}

#[cfg(all(test, not(madsim)))]
#[path = "disk_tests.rs"]
mod tests;
