//! A file beside the log that tells a torn end from damage.
//!
//! sled takes the first broken record of its log for the end of what was written, and the tail the
//! first broken frame: after a power cut it usually is. But durable data that rot later look the
//! same, and everything after them would vanish unnoticed. So each batch has a number, which is
//! written with the batch, and here afterwards. A log whose last number is below the one here has
//! lost durable data.
//!
//! The file is synced only when the log gets its [id](super::stamp), so from then on it holds a
//! number. After a power cut that number may be older than the log's, but never newer.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use super::{
    beside,
    stamp::{STAMP_BYTES, read_stamp, stamp},
};
use crate::snapshots::files::sync_parent;

/// The marker's name is the database's with this suffix.
pub const SUFFIX: &str = ".synced";

/// The contents of a marker. A part that is missing or torn is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Marked {
    /// The number of the last batch that is known to be durable.
    pub number: Option<u64>,
    /// The log's id.
    pub id: Option<u64>,
}

impl Marked {
    /// Reads the marker beside this database, without creating it.
    ///
    /// # Errors
    /// If the file exists and can't be read.
    pub fn read(database: &Path) -> io::Result<Self> {
        let bytes = match fs::read(beside(database, SUFFIX)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read?,
        };
        let mut stamps = bytes.chunks(STAMP_BYTES).map(|bytes| read_stamp(bytes, &[]));
        Ok(Self { number: stamps.next().flatten(), id: stamps.next().flatten() })
    }
}

/// The open marker.
pub struct SyncMarker {
    file: File,
    path: PathBuf,
    marked: Marked,
}

impl SyncMarker {
    /// Opens or creates the marker beside this database. `marked` is its current contents.
    ///
    /// # Errors
    /// If the file can't be opened.
    pub fn open(database: &Path, marked: Marked) -> io::Result<Self> {
        let path = beside(database, SUFFIX);
        let file = File::options().create(true).truncate(false).write(true).open(&path)?;
        Ok(Self { file, path, marked })
    }

    /// The contents that the file must have.
    pub fn marked(&self) -> Marked {
        self.marked
    }

    /// Records that this batch is durable.
    ///
    /// # Errors
    /// If the file can't be written.
    pub fn note(&mut self, number: u64) -> io::Result<()> {
        if self.marked.number != Some(number) {
            self.file.write_all_at(&stamp(number, &[]), 0)?;
            self.marked.number = Some(number);
        }
        Ok(())
    }

    /// Records the log's id.
    ///
    /// # Errors
    /// If the file can't be written.
    pub fn note_id(&mut self, id: u64) -> io::Result<()> {
        if self.marked.id != Some(id) {
            self.file.write_all_at(&stamp(id, &[]), STAMP_BYTES as u64)?;
            self.marked.id = Some(id);
        }
        Ok(())
    }

    /// Makes the file and its name durable.
    ///
    /// # Errors
    /// Any I/O error from the disk.
    pub fn sync(&self) -> io::Result<()> {
        self.file.sync_all()?;
        sync_parent(&self.path)
    }
}
