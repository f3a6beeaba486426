//! Stores the log's entries and its *marks*, which are single values such as the vote. The
//! `LogEngine` trait has two implementations, [`disk`] and [`memory`].
//!
//! An engine stores only bytes. The `log_store` module encodes entries and marks, and verifies
//! their checksums, so damage is detected in the same way with both engines.

use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
};

use bytes::Bytes;

use super::{displaced::Displaced, pace::Pace};
use crate::failure::{is_disks_fault, is_gone};

mod budget;
pub mod candidate;
pub(crate) mod checking;
mod chunks;
mod delayed_sync;
pub mod disk;
pub(crate) mod layout;
pub mod memory;
pub(crate) mod reader;
pub(crate) mod recovery;
pub(crate) mod replacement;
pub mod rules;
mod sled;
mod sync_marker;
mod tail;
mod zeros;

/// Damage to one file. A `Flaw` is returned wrapped in an [`io::Error`] of kind
/// [`io::ErrorKind::InvalidData`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}: {what}", file = .file.display())]
pub struct Flaw {
    pub file: PathBuf,
    pub what: String,
}

impl Flaw {
    pub fn new(file: &Path, what: &str) -> Self {
        Self { file: file.to_owned(), what: what.to_owned() }
    }

    /// Returns the damage that an error reports, or `None` if the error is an ordinary failure of a
    /// system call. If the error names no file, the damage is attributed to `file`.
    pub fn of(error: &io::Error, file: &Path) -> Option<Self> {
        use io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
        if let Some(flaw) = error.get_ref().and_then(|inner| inner.downcast_ref::<Self>()) {
            return Some(flaw.clone());
        }
        // `InvalidInput` counts as damage because sled returns it when its `conf` file is corrupt.
        let is_damage = matches!(error.kind(), InvalidData | UnexpectedEof | InvalidInput);
        (is_damage && error.raw_os_error().is_none()).then(|| Self::new(file, &error.to_string()))
    }

    /// Like [`Flaw::of`], for a running member. It can write a missing or unreadable file anew, so
    /// those count too.
    pub fn unreadable(error: &io::Error, file: &Path) -> Option<Self> {
        match error {
            error if is_gone(error) => Some(Self::new(file, "it is missing")),
            error if is_disks_fault(error) => Some(Self::new(file, &format!("it can't be read: {error}"))),
            error => Self::of(error, file),
        }
    }
}

impl From<Flaw> for io::Error {
    fn from(flaw: Flaw) -> Self {
        Self::new(io::ErrorKind::InvalidData, flaw)
    }
}

/// A value that is stored beside the entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mark {
    /// The cluster and the member that own the data.
    Identity,
    Vote,
    /// The last entry that is known to be committed.
    Committed,
    /// The last entry that was purged.
    Purged,
}

impl Mark {
    pub const ALL: [Self; 4] = [Self::Identity, Self::Vote, Self::Committed, Self::Purged];

    /// The mark's name on disk and in messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Identity => "identity",
            Self::Vote => "vote",
            Self::Committed => "committed",
            Self::Purged => "purged",
        }
    }
}

/// One change of the log.
#[derive(Clone, Debug)]
pub enum Write {
    /// Adds a record at the end of the log.
    Append {
        /// The record's index. It must be the last record's index plus one, unless the log is
        /// empty.
        index: u64,
        record: Bytes,
    },
    Mark {
        mark: Mark,
        value: Bytes,
    },
    /// Removes records from the end of the log, in descending index order.
    Truncate {
        /// The lowest index to remove.
        from: u64,
    },
    /// Removes records from the start of the log, in ascending index order.
    Remove {
        /// The indexes to remove. The log must have no records before this range.
        indexes: Range<u64>,
    },
}

/// The records that a copy of the log keeps.
#[derive(Debug, Default)]
pub struct Kept {
    pub first: u64,
    /// The log's last records, from memory. The copy doesn't read them from the old files.
    pub newest: Vec<(u64, Bytes)>,
}

impl Kept {
    /// All records from index `first` on, as the old files have them.
    pub fn from_index(first: u64) -> Self {
        Self { first, newest: Vec::new() }
    }

    /// The indexes to read from the old files.
    fn copied(&self) -> Range<u64> {
        self.first..self.newest.first().map_or(u64::MAX, |(index, _)| *index)
    }

    fn appends(&self) -> Vec<Write> {
        self.newest.iter().cloned().map(|(index, record)| Write::Append { index, record }).collect()
    }
}

/// Reads a log. The methods block.
pub trait ReadLog {
    /// Reads the records at these indexes in order, until their total size reaches `bytes_max`.
    /// Returns at least one record, unless the range has no records.
    fn read(&self, indexes: Range<u64>, bytes_max: usize) -> io::Result<Vec<(u64, Bytes)>>;

    /// The first and the last index, if there are records.
    fn bounds(&self) -> io::Result<Option<(u64, u64)>>;

    fn mark(&self, mark: Mark) -> io::Result<Option<Bytes>>;
}

/// A store for the log. Its methods block. Only one thread may write, but any thread may read. The
/// engine can't be used after a write has failed, because it is then unknown which data is durable.
pub trait LogEngine: ReadLog + Send + Sync + 'static {
    /// Applies these changes in order. They are durable after the next [`LogEngine::sync`]. After a
    /// crash before that sync, only a prefix of the changes may survive.
    fn write(&self, writes: &[Write]) -> io::Result<()>;

    /// Makes all earlier writes durable.
    fn sync(&self) -> io::Result<()>;

    /// Removes the first few of these purged records. Each call removes few enough records not to
    /// delay the next write. Returns the lowest index that may still be stored. A crash may undo
    /// the removal.
    fn remove_some(&self, indexes: Range<u64>) -> io::Result<u64>;

    /// Returns unused space to the file system, and may drop the purged records below `first`. Does
    /// nothing if that would need more than `room` bytes meanwhile, or gain little.
    ///
    /// # Errors
    /// Any I/O error that leaves the engine unusable.
    fn shrink(&self, _first: u64, _room: u64) -> io::Result<()> {
        Ok(())
    }

    /// Checks that no file was deleted, replaced or overwritten, and that the engine has met no
    /// damage. This is quick. Only the writing thread may call this method.
    fn verify(&self) -> Result<(), Flaw> {
        Ok(())
    }

    /// Whether the last sync, or a later verification, found the database's file under its name.
    /// If not, a restart wouldn't find the writes that the sync made durable.
    fn is_in_place(&self) -> bool {
        true
    }

    /// Checks that nothing has taken the place of the member's data. That would be no damage, so
    /// the member must stop, and mend nothing.
    fn expect_own_files(&self) -> Result<(), Displaced> {
        Ok(())
    }

    /// Reads the log from the disk, and checks that a restart would find all that this engine has
    /// written. Writes go on meanwhile, so one finding isn't proof.
    ///
    /// # Errors
    /// A [`Flaw`], or the reason why the check couldn't finish.
    fn check(&self, _pace: &Pace<'_>) -> io::Result<()> {
        Ok(())
    }

    /// Writes the marks and the kept records into new files. The old ones move into the
    /// [evidence](super::evidence) of `finding`, if that is set. Only the writing thread may call
    /// this method.
    ///
    /// # Errors
    /// The outer error leaves the engine unusable. After the inner one, it keeps its old files.
    fn rewrite(&self, _kept: &Kept, _finding: Option<&str>) -> io::Result<io::Result<()>> {
        Ok(Ok(()))
    }

    /// Finishes the background syncs, at a clean stop.
    fn close(&self) {}

    /// The log's size on disk, in bytes.
    fn disk_bytes(&self) -> u64;

    /// The simulated duration of a sync.
    #[cfg(madsim)]
    fn sync_time(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }
}
