//! A simulated disk that keeps the log, marks and files in memory. It fails as Linux does:
//!
//! - Reads see the page cache, which outlives a process. A power cut loses what wasn't synced.
//! - A failed sync stores any part of its data. The rest stays readable, but no later sync stores
//!   it. It is gone once the cache is dropped or the power is cut, even if later data was synced.
//! - A rename whose sync fails has still happened.
//! - A deleted log still works for the process that has it open, but no restart finds it.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Read},
    ops::Range,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};

use super::{Flaw, Kept, LogEngine, Mark, ReadLog, Write};
use crate::storage::{
    pace::Pace,
    paths::LOG,
    snapshots::files::{FileWriter, Files},
};

mod home;

/// A simulated disk. Its contents survive when a node stops and restarts within the same process.
/// Clones refer to the same disk.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    inner: Arc<Mutex<Inner>>,
    /// Notified when syncs are no longer held.
    released: Arc<Condvar>,
}

#[derive(Debug, Default)]
struct Inner {
    /// The number of processes that have ended so far. Their handles stop working.
    generation: u64,
    /// The log as reads see it.
    log: Log,
    synced: Log,
    /// The writes since the last sync, in order.
    pending: Vec<Write>,
    files: BTreeMap<String, Bytes>,
    /// The files whose content is only in the cache, because their sync failed.
    unwritten: BTreeSet<String>,
    /// The records in which a bit has flipped, as they are now.
    rotten: BTreeMap<u64, Bytes>,
    /// Whether the log's file has lost its name. Syncs succeed then, and store nothing.
    is_log_deleted: bool,
    /// The contents of the files in which a bit has flipped.
    flipped: Vec<Bytes>,
    member_file: Option<Bytes>,
    /// The folders in `.damaged`, and whether a repair has moved the log into each.
    evidence: BTreeMap<String, bool>,
    reads_until_failure: Option<u32>,
    steps_until_crash: Option<u32>,
    fail_syncs: bool,
    hold_syncs: bool,
    full: bool,
    /// The free bytes to report; `None` means unlimited.
    room: Option<u64>,
    sync_time: Duration,
}

impl Inner {
    /// Stores the first `writes` pending writes. The others will never be stored.
    fn store(&mut self, writes: usize) {
        for write in self.pending.drain(..).take(writes) {
            self.synced.apply(&write);
        }
    }

    fn sync_log(&mut self) -> io::Result<()> {
        if self.fail_syncs {
            // This varies the stored part without a random draw, which would change a seed's run.
            self.store(self.generation as usize % (self.pending.len() + 1));
            return Err(failed_sync());
        }
        if !self.is_log_deleted {
            self.store(usize::MAX);
        }
        Ok(())
    }

    /// The index of the first damaged record from index `first` on.
    fn rotten_from(&self, first: u64) -> Option<u64> {
        let mut rotten = self.rotten.range(first..);
        rotten.find(|(index, bytes)| self.log.records.get(index) == Some(bytes)).map(|(index, _)| *index)
    }

    /// A file's content as the disk has it: an unwritten block reads as zeros.
    fn stored_file(&self, name: &str) -> Option<Bytes> {
        let cached = self.files.get(name)?;
        Some(if self.unwritten.contains(name) { vec![0; cached.len()].into() } else { cached.clone() })
    }

    fn stored_files(&self) -> BTreeMap<String, Bytes> {
        self.files.keys().filter_map(|name| Some((name.clone(), self.stored_file(name)?))).collect()
    }
}

#[derive(Clone, Debug, Default)]
struct Log {
    records: BTreeMap<u64, Bytes>,
    marks: BTreeMap<Mark, Bytes>,
}

impl Log {
    fn apply(&mut self, write: &Write) {
        match write {
            Write::Append { index, record } => drop(self.records.insert(*index, record.clone())),
            Write::Mark { mark, value } => drop(self.marks.insert(*mark, value.clone())),
            Write::Truncate { from } => drop(self.records.split_off(from)),
            Write::Remove { indexes } if indexes.is_empty() => {}
            Write::Remove { indexes } => self.records.extract_if(indexes.clone(), |_, _| true).for_each(drop),
        }
    }
}

impl MemoryDisk {
    pub fn new() -> Self {
        Self::default()
    }

    /// Simulates a power cut: unsynced writes are lost, and open handles stop working. Call this
    /// method before killing the node, because a killed node's destructors still run and could
    /// sync.
    pub fn crash(&self) {
        self.crash_keeping(0);
    }

    /// Cuts the power like [`MemoryDisk::crash`], but the first `writes` unsynced writes survive.
    pub fn crash_keeping(&self, writes: usize) {
        let mut inner = self.inner.lock();
        inner.generation += 1;
        inner.store(writes);
        inner.log = inner.synced.clone();
        inner.files = inner.stored_files();
        inner.unwritten.clear();
    }

    /// Simulates the end of the node's process: open handles stop working, and the cache stays.
    pub fn end_process(&self) {
        self.inner.lock().generation += 1;
    }

    /// Syncs the log and drops its cache, as [a start](super::candidate::Candidate::open)
    /// does on a real disk.
    pub(crate) fn reload_log(&self) -> io::Result<()> {
        let mut inner = self.inner.lock();
        if inner.is_log_deleted {
            return Err(deleted().into());
        }
        inner.sync_log()?;
        #[cfg(madsim)]
        if (&inner.log.records, &inner.log.marks) != (&inner.synced.records, &inner.synced.marks) {
            ringfence_probes::hit(ringfence_probes::marks::CACHE_AHEAD_OF_DISK);
        }
        #[cfg(madsim)]
        ringfence_probes::plant!(StartTrustsCache => return Ok(()));
        inner.log = inner.synced.clone();
        Ok(())
    }

    /// Cuts the power and deletes the log with its marks. The snapshots stay.
    pub fn lose_log(&self) {
        self.crash();
        let mut inner = self.inner.lock();
        (inner.log, inner.synced) = Default::default();
    }

    /// Cuts the power and deletes the snapshots. The log stays.
    pub fn lose_snapshots(&self) {
        self.crash();
        self.inner.lock().files.clear();
    }

    /// Returns a separate disk that holds this disk's currently durable data, like a snapshot of a
    /// volume.
    #[must_use]
    pub fn copy(&self) -> Self {
        let copy = Self::new();
        copy.roll_back_to(self);
        copy
    }

    /// Cuts the power and replaces all data with the durable data of `copy`.
    pub fn roll_back_to(&self, copy: &Self) {
        let (synced, files, beside) = {
            let copy = copy.inner.lock();
            (copy.synced.clone(), copy.stored_files(), (copy.member_file.clone(), copy.evidence.clone()))
        };
        self.crash();
        let mut inner = self.inner.lock();
        (inner.log, inner.synced, inner.files) = (synced.clone(), synced, files);
        (inner.member_file, inner.evidence) = beside;
    }

    /// How many writes a crash would lose now.
    pub fn unsynced(&self) -> usize {
        self.inner.lock().pending.len()
    }

    pub fn fail_syncs(&self, fail: bool) {
        self.inner.lock().fail_syncs = fail;
    }

    /// Sets whether the log's syncs block their thread, to test stalled disks. Nothing may block in
    /// the simulation, whose syncs take simulated time instead.
    pub fn hold_syncs(&self, hold: bool) {
        self.inner.lock().hold_syncs = hold;
        self.released.notify_all();
    }

    /// Flips one bit in the record at this index, and returns false if there is no such record. A
    /// second call undoes that.
    pub fn damage(&self, index: u64) -> bool {
        let mut inner = self.inner.lock();
        let Some(record) = inner.synced.records.get(&index) else { return false };
        let bytes = flipped(record);
        if inner.rotten.remove(&index).as_ref() != inner.synced.records.get(&index) {
            inner.rotten.insert(index, bytes.clone());
        }
        inner.synced.records.insert(index, bytes.clone());
        inner.log.records.insert(index, bytes);
        true
    }

    pub fn set_sync_time(&self, time: Duration) {
        self.inner.lock().sync_time = time;
    }

    pub fn sync_time(&self) -> Duration {
        self.inner.lock().sync_time
    }

    pub fn set_full(&self, full: bool) {
        self.inner.lock().full = full;
    }

    /// Whether writes or syncs are set to fail.
    pub fn is_failing(&self) -> bool {
        let inner = self.inner.lock();
        inner.full || inner.fail_syncs
    }

    /// Sets the number of free bytes that the disk reports. This number doesn't affect whether
    /// writes succeed.
    pub fn set_room(&self, bytes: u64) {
        self.inner.lock().room = Some(bytes);
    }

    pub fn room(&self) -> u64 {
        self.inner.lock().room.unwrap_or(u64::MAX)
    }

    /// Returns the durable records from the index `first` on.
    #[cfg(madsim)]
    pub(crate) fn durable_records(&self, first: u64) -> Vec<(u64, Bytes)> {
        self.inner.lock().synced.records.range(first..).map(|(index, record)| (*index, record.clone())).collect()
    }

    #[cfg(madsim)]
    pub(crate) fn durable_mark(&self, mark: Mark) -> Option<Bytes> {
        self.inner.lock().synced.marks.get(&mark).cloned()
    }

    /// Opens a handle on the log and the files. The handle stops working at the next crash.
    pub(crate) fn open(&self) -> Handle {
        Handle { generation: self.inner.lock().generation, disk: self.clone() }
    }
}

fn flipped(bytes: &[u8]) -> Bytes {
    let mut bytes = bytes.to_vec();
    bytes.last_mut().into_iter().for_each(|byte| *byte ^= 1);
    bytes.into()
}

/// Counts one event. Returns true, once, if the count was at 0.
fn counts_down(left: &mut Option<u32>) -> bool {
    let is_due = *left == Some(0);
    *left = left.and_then(|left| left.checked_sub(1));
    is_due
}

fn rotten(index: u64) -> io::Error {
    Flaw::new(LOG.as_ref(), &format!("record {index} is damaged")).into()
}

fn deleted() -> Flaw {
    Flaw::new(LOG.as_ref(), "it was deleted")
}

fn no_file(name: &str) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("{name}: no such file"))
}

fn failed_sync() -> io::Error {
    io::Error::other("the sync failed (injected fault)")
}

fn full() -> io::Error {
    io::Error::new(io::ErrorKind::StorageFull, "no space is left on the disk")
}

#[derive(Clone, Debug)]
pub struct Handle {
    generation: u64,
    disk: MemoryDisk,
}

impl Handle {
    fn with<T>(&self, use_it: impl FnOnce(&mut Inner) -> T) -> io::Result<T> {
        let mut inner = self.disk.inner.lock();
        if inner.generation != self.generation {
            return Err(io::Error::other("the disk is gone: the process has ended, or power was cut"));
        }
        Ok(use_it(&mut inner))
    }

    fn reading<T>(&self, read: impl FnOnce(&mut Inner) -> T) -> io::Result<T> {
        self.with(|inner| match counts_down(&mut inner.reads_until_failure) {
            true => Err(rustix::io::Errno::IO.into()),
            false => Ok(read(inner)),
        })?
    }
}

impl ReadLog for Handle {
    fn read(&self, indexes: Range<u64>, bytes_max: usize) -> io::Result<Vec<(u64, Bytes)>> {
        if indexes.is_empty() {
            return Ok(Vec::new());
        }
        self.reading(|inner| {
            let mut bytes = 0;
            let within = inner.log.records.range(indexes).take_while(|(_, record)| {
                let fits = bytes < bytes_max;
                bytes += record.len();
                fits
            });
            within.map(|(index, record)| (*index, record.clone())).collect()
        })
    }

    fn bounds(&self) -> io::Result<Option<(u64, u64)>> {
        self.reading(|inner| {
            let records = &inner.log.records;
            Some((*records.first_key_value()?.0, *records.last_key_value()?.0))
        })
    }

    fn mark(&self, mark: Mark) -> io::Result<Option<Bytes>> {
        self.reading(|inner| inner.log.marks.get(&mark).cloned())
    }
}

impl LogEngine for Handle {
    fn write(&self, writes: &[Write]) -> io::Result<()> {
        self.with(|inner| {
            let grows = writes.iter().any(|write| matches!(write, Write::Append { .. } | Write::Mark { .. }));
            if inner.full && grows {
                return Err(full());
            }
            for write in writes {
                inner.log.apply(write);
                inner.pending.push(write.clone());
            }
            Ok(())
        })?
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.released.wait_while(&mut self.disk.inner.lock(), |inner| inner.hold_syncs);
        self.with(Inner::sync_log)?
    }

    fn remove_some(&self, indexes: Range<u64>) -> io::Result<u64> {
        const SLICE_RECORDS: u64 = 64;
        let end = indexes.end.min(indexes.start.saturating_add(SLICE_RECORDS));
        self.write(&[Write::Remove { indexes: indexes.start..end }]).map(|()| end)
    }

    fn verify(&self) -> Result<(), Flaw> {
        if self.is_in_place() { Ok(()) } else { Err(deleted()) }
    }

    fn is_in_place(&self) -> bool {
        !self.disk.inner.lock().is_log_deleted
    }

    fn check(&self, _pace: &Pace<'_>) -> io::Result<()> {
        self.reading(|inner| inner.rotten_from(0))?.map_or(Ok(()), |index| Err(rotten(index)))
    }

    fn rewrite(&self, kept: &Kept, _finding: Option<&str>) -> io::Result<io::Result<()>> {
        if let Some(index) = self.with(|inner| inner.rotten_from(kept.first))?.filter(|it| kept.copied().contains(it)) {
            return Ok(Err(rotten(index)));
        }
        if self.disk.room() == 0 {
            return Ok(Err(full()));
        }
        self.write(&[Write::Remove { indexes: 0..kept.first }])?;
        self.write(&kept.appends())?;
        self.with(|inner| inner.is_log_deleted = false)?;
        self.sync().map(Ok)
    }

    fn disk_bytes(&self) -> u64 {
        let bytes = self.with(|inner| {
            let records: usize = inner.log.records.values().map(Bytes::len).sum();
            let files: usize = inner.files.values().map(Bytes::len).sum();
            records + files
        });
        bytes.unwrap_or(0) as u64
    }

    #[cfg(madsim)]
    fn sync_time(&self) -> Duration {
        self.disk.sync_time()
    }
}

impl Files for Handle {
    fn list(&self) -> io::Result<Vec<String>> {
        self.with(|inner| inner.files.keys().cloned().collect())
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn FileWriter>> {
        self.remove(name)?;
        Ok(Box::new(Writing { handle: self.clone(), name: name.to_owned(), bytes: Vec::new() }))
    }

    fn reload(&self, name: &str) -> io::Result<()> {
        self.reading(|inner| {
            let stored = inner.stored_file(name).ok_or_else(|| no_file(name))?;
            inner.files.insert(name.to_owned(), stored);
            Ok(())
        })?
    }

    fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let bytes = self.with(|inner| inner.files.get(name).cloned())?.ok_or_else(|| no_file(name))?;
        let length = bytes.len() as u64;
        Ok((Box::new(io::Cursor::new(bytes)), length))
    }

    fn open_stored<'a>(&self, name: &str, _pace: &'a Pace<'a>) -> io::Result<Box<dyn Read + 'a>> {
        let bytes = self.reading(|inner| inner.stored_file(name))?.ok_or_else(|| no_file(name))?;
        Ok(Box::new(io::Cursor::new(bytes)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.with(|inner| {
            let bytes = inner.files.remove(from).ok_or_else(|| no_file(from))?;
            inner.files.insert(to.to_owned(), bytes);
            inner.unwritten.remove(to);
            if inner.unwritten.remove(from) {
                inner.unwritten.insert(to.to_owned());
            }
            if inner.fail_syncs { Err(failed_sync()) } else { Ok(()) }
        })?
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.with(|inner| {
            inner.files.remove(name);
            inner.unwritten.remove(name);
        })
    }
}

/// A file being written. It appears in the directory at its first sync.
struct Writing {
    handle: Handle,
    name: String,
    bytes: Vec<u8>,
}

impl io::Write for Writing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.handle.with(|inner| inner.full)? {
            return Err(full());
        }
        self.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl FileWriter for Writing {
    fn sync(&mut self) -> io::Result<()> {
        let bytes = Bytes::copy_from_slice(&self.bytes);
        self.handle.with(|inner| {
            let earlier = inner.files.insert(self.name.clone(), bytes);
            if !inner.fail_syncs {
                return Ok(());
            }
            if earlier.is_none_or(|synced| synced.len() < self.bytes.len()) {
                inner.unwritten.insert(self.name.clone());
            }
            Err(failed_sync())
        })?
    }
}

#[cfg(test)]
#[path = "memory_tests.rs"]
mod tests;
