//! Checks the files of a log that is in use, by reading them from the disk.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::{Flaw, layout, reader::replay::Replay, sled::Database, sync_marker::Marked};
use crate::storage::{
    pace::Pace,
    paths::{CONF, Paths, SNAP_PREFIX},
    stored_file::StoredFile,
};

/// How often a check follows the writes that came during its last round.
const ROUNDS_MAX: usize = 32;

/// The facts about a database that stay the same while it is open.
pub struct Opened {
    segment_bytes: usize,
    /// The position of the first segment that this process begins. An earlier crash may have left
    /// broken messages in the older ones.
    whole_from: u64,
    /// The files that sled writes only while it opens the database, with their checksums.
    fixed: Vec<(PathBuf, u32)>,
}

/// The end of a batch.
#[derive(Clone, Copy)]
pub struct Durable {
    pub marked: Marked,
    /// The position in sled's internal log.
    pub position: u64,
}

impl Opened {
    pub fn of(paths: &Paths, database: &Database) -> io::Result<Self> {
        let (log, mut fixed) = (paths.log(), Vec::new());
        for name in layout::names(&log)?.iter().filter(|name| *name == CONF || name.starts_with(SNAP_PREFIX)) {
            fixed.push((log.file(name), crc32fast::hash(&fs::read(log.file(name))?)));
        }
        let segment_bytes = database.segment_bytes();
        Ok(Self { segment_bytes, whole_from: database.synced_bytes().next_multiple_of(segment_bytes as u64), fixed })
    }

    /// See [`LogEngine::check`](super::LogEngine::check). `durable` returns the newest batch.
    pub fn check(&self, paths: &Paths, durable: impl Fn() -> io::Result<Durable>, pace: &Pace<'_>) -> io::Result<()> {
        for (file, checksum) in &self.fixed {
            if crc32fast::hash(&naming(file, StoredFile::contents(file, pace))?) != *checksum {
                return Err(Flaw::new(file, "it is damaged: its checksum has changed").into());
            }
        }
        let before = durable()?.marked;
        let found = Marked::decode(&naming(&paths.marker(), StoredFile::contents(&paths.marker(), pace))?);
        let numbers = before.number..=durable()?.marked.number;
        if !found
            .is_some_and(|found| numbers.contains(&found.number) && found.id == before.id && found.digest.is_some())
        {
            return Err(Flaw::new(&paths.marker(), "it is damaged, or an older copy").into());
        }
        naming(&paths.log().db(), self.check_database(paths, durable, pace))
    }

    fn check_database(
        &self,
        paths: &Paths,
        durable: impl Fn() -> io::Result<Durable>,
        pace: &Pace<'_>,
    ) -> io::Result<()> {
        let file = paths.log().db();
        let mut replay = Replay::new(StoredFile::open(&file, pace)?, self.segment_bytes);
        let mut goal = durable()?;
        for _ in 0..ROUNDS_MAX {
            let broken = replay.follow(self.whole_from, goal.position)?;
            let now = durable()?;
            if let Some(offset) = broken {
                return Err(Flaw::new(&file, &format!("it is damaged: the checksum at byte {offset} fails")).into());
            }
            if replay.is_near(goal.position, now.position) {
                if replay.batch() == goal.marked || replay.has_blobs() {
                    return Ok(());
                }
                return Err(Flaw::new(&file, "it is damaged: its contents differ from those that were written").into());
            }
            goal = now;
            pace.hurry();
        }
        Err(io::Error::other("the log grows faster than it can be read"))
    }
}

/// Reports a failed read as a finding in this file.
fn naming<T>(file: &Path, read: io::Result<T>) -> io::Result<T> {
    read.map_err(|error| Flaw::unreadable(&error, file).map_or(error, io::Error::from))
}

/// Runs a check of a file that is in use. Returns its finding only if a second run has one too.
///
/// # Errors
/// If the check couldn't finish.
pub fn finding(file: &Path, check: impl Fn() -> io::Result<()>) -> io::Result<Option<Flaw>> {
    let once = || check().err().map(|error| Flaw::unreadable(&error, file).ok_or(error)).transpose();
    if once()?.is_some() { once() } else { Ok(None) }
}
