//! The parts of a simulated disk that a repair uses, and the faults that test one.

use std::{io, sync::Arc};

use bytes::Bytes;

use super::{Handle, Inner, MemoryDisk};
use crate::storage::{
    backends::Mark,
    paths::Paths,
    repair::home::{Home, Remains, Stores},
    snapshots::{DAMAGED, SUFFIX},
};

impl MemoryDisk {
    /// Flips one bit in the newest snapshot, and returns false if there is none.
    pub fn damage_snapshot(&self) -> bool {
        let Inner { files, flipped, .. } = &mut *self.inner.lock();
        let newest = files.iter_mut().rfind(|(name, _)| name.ends_with(SUFFIX));
        newest.map(|(_, bytes)| flip(bytes, flipped)).is_some()
    }

    /// Flips one bit in the member file, and returns false if there is none.
    pub fn damage_member_file(&self) -> bool {
        let Inner { member_file, flipped, .. } = &mut *self.inner.lock();
        member_file.as_mut().map(|bytes| flip(bytes, flipped)).is_some()
    }

    /// Deletes the log's file under a running member.
    pub fn delete_log(&self) {
        self.inner.lock().is_log_deleted = true;
    }

    /// Whether the log is still deleted, or any file still has a flipped bit.
    pub fn is_damaged(&self) -> bool {
        let inner = self.inner.lock();
        let snapshots = inner.files.iter().filter(|(name, _)| name.ends_with(SUFFIX)).map(|(_, bytes)| bytes);
        let has_flipped_file = snapshots.chain(&inner.member_file).any(|bytes| inner.flipped.contains(bytes));
        inner.is_log_deleted || inner.rotten_from(0).is_some() || has_flipped_file
    }

    /// Makes one read fail, after this many others. `None` calls that off.
    pub fn fail_read_after(&self, reads: Option<u32>) {
        self.inner.lock().reads_until_failure = reads;
    }

    /// Cuts the power after this many steps of a repair. `None` calls that off.
    pub fn crash_in_repair_after(&self, steps: Option<u32>) {
        self.inner.lock().steps_until_crash = steps;
    }

    /// The number of times that a repair has moved the log aside.
    pub fn logs_moved_aside(&self) -> usize {
        self.inner.lock().evidence.values().filter(|has_log| **has_log).count()
    }

    /// Deletes `.damaged`, as an operator does.
    pub fn delete_evidence(&self) {
        self.inner.lock().evidence.clear();
    }
}

fn flip(file: &mut Bytes, flipped: &mut Vec<Bytes>) {
    *file = super::flipped(file);
    flipped.push(file.clone());
}

impl Handle {
    /// Makes one durable change of a repair.
    fn step(&self, change: impl FnOnce(&mut Inner)) -> io::Result<()> {
        let crashes = self.with(|inner| {
            change(inner);
            !inner.evidence.is_empty() && super::counts_down(&mut inner.steps_until_crash)
        })?;
        if crashes {
            self.disk.crash();
        }
        self.with(|_| ())
    }
}

impl Home for Handle {
    fn paths(&self) -> Paths {
        Paths::new("memory".as_ref())
    }

    fn read_member_file(&self) -> io::Result<Option<Vec<u8>>> {
        self.reading(|inner| inner.member_file.as_deref().map(<[u8]>::to_vec))
    }

    fn write_member_file(&self, bytes: Option<&[u8]>) -> io::Result<()> {
        self.step(|inner| inner.member_file = bytes.map(Bytes::copy_from_slice))
    }

    fn evidence(&self) -> io::Result<Option<Vec<String>>> {
        self.with(|inner| Some(inner.evidence.keys().cloned().collect::<Vec<_>>()).filter(|names| !names.is_empty()))
    }

    fn begin_evidence(&self, folder: &str, _note: &str) -> io::Result<()> {
        self.step(|inner| {
            inner.evidence.insert(folder.to_owned(), false);
        })
    }

    fn is_movable(&self) -> io::Result<bool> {
        Ok(true)
    }

    fn move_aside(&self, folder: &str) -> io::Result<()> {
        self.step(|inner| {
            inner.evidence.insert(folder.to_owned(), true);
            (inner.log, inner.synced, inner.pending) = Default::default();
            inner.is_log_deleted = false;
        })?;
        self.step(|inner| (inner.files, inner.unwritten) = Default::default())
    }

    fn keep_snapshots(&self, _folder: &str) -> io::Result<()> {
        self.with(|inner| inner.files.retain(|name, _| !name.ends_with(DAMAGED)))
    }

    fn remains(&self, marks: &[Mark]) -> io::Result<Remains> {
        self.reading(|inner| {
            let found = marks.iter().filter_map(|mark| Some((*mark, inner.synced.marks.get(mark)?.clone())));
            (inner.files.keys().cloned().collect(), found.collect())
        })
    }

    fn create(self: Arc<Self>) -> io::Result<Stores> {
        self.step(|_| ())?;
        Ok((self.clone(), self))
    }
}
