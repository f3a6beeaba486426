//! The log and the snapshots of a member whose own files are damaged. They are empty and in memory
//! until the repair switches them to new files.

use std::{
    io::{self, Read},
    ops::Range,
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::RwLock;

use super::home::Stores;
use crate::{
    assertions::assert_in_tests,
    storage::{
        backends::{Flaw, Kept, LogEngine, Mark, ReadLog, Write, memory::MemoryDisk},
        displaced::Displaced,
        pace::Pace,
        snapshots::files::{FileWriter, Files},
    },
};

pub struct Standby(RwLock<Stores>);

impl Default for Standby {
    fn default() -> Self {
        let disk = MemoryDisk::new();
        Self(RwLock::new((Arc::new(disk.open()), Arc::new(disk.open()))))
    }
}

impl Standby {
    /// The member must have written nothing but its identity, which the new log must have too.
    pub fn switch_to(&self, stores: Stores) {
        assert_in_tests!(matches!(self.bounds(), Ok(None)), "the standby disk has entries");
        assert_in_tests!(matches!(self.mark(Mark::Vote), Ok(None)), "the standby disk has a vote");
        assert_in_tests!(self.list().is_ok_and(|names| names.is_empty()), "the standby disk has a snapshot");
        *self.0.write() = stores;
    }

    fn log(&self) -> Arc<dyn LogEngine> {
        self.0.read().0.clone()
    }

    fn files(&self) -> Arc<dyn Files> {
        self.0.read().1.clone()
    }
}

impl ReadLog for Standby {
    fn read(&self, indexes: Range<u64>, bytes_max: usize) -> io::Result<Vec<(u64, Bytes)>> {
        self.log().read(indexes, bytes_max)
    }

    fn bounds(&self) -> io::Result<Option<(u64, u64)>> {
        self.log().bounds()
    }

    fn mark(&self, mark: Mark) -> io::Result<Option<Bytes>> {
        self.log().mark(mark)
    }
}

impl LogEngine for Standby {
    fn write(&self, writes: &[Write]) -> io::Result<()> {
        self.log().write(writes)
    }

    fn sync(&self) -> io::Result<()> {
        self.log().sync()
    }

    fn remove_some(&self, indexes: Range<u64>) -> io::Result<u64> {
        self.log().remove_some(indexes)
    }

    fn shrink(&self, first: u64, room: u64) -> io::Result<()> {
        self.log().shrink(first, room)
    }

    fn verify(&self) -> Result<(), Flaw> {
        self.log().verify()
    }

    fn is_in_place(&self) -> bool {
        self.log().is_in_place()
    }

    fn expect_own_files(&self) -> Result<(), Displaced> {
        self.log().expect_own_files()
    }

    fn check(&self, pace: &Pace<'_>) -> io::Result<()> {
        self.log().check(pace)
    }

    fn rewrite(&self, kept: &Kept, finding: Option<&str>) -> io::Result<io::Result<()>> {
        self.log().rewrite(kept, finding)
    }

    fn close(&self) {
        self.log().close();
    }

    fn disk_bytes(&self) -> u64 {
        self.log().disk_bytes()
    }

    #[cfg(madsim)]
    fn sync_time(&self) -> std::time::Duration {
        self.log().sync_time()
    }
}

impl Files for Standby {
    fn list(&self) -> io::Result<Vec<String>> {
        self.files().list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn FileWriter>> {
        self.files().create(name)
    }

    fn reload(&self, name: &str) -> io::Result<()> {
        self.files().reload(name)
    }

    fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        self.files().open(name)
    }

    fn open_stored<'a>(&self, name: &str, pace: &'a Pace<'a>) -> io::Result<Box<dyn Read + 'a>> {
        self.files().open_stored(name, pace)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.files().rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.files().remove(name)
    }
}
