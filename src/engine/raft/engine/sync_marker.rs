//! `log.synced`, a small file beside the database that distinguishes a torn last write from damage.
//!
//! sled treats a broken record as the end of its data, or skips the rest of its segment. That is
//! right after a power cut. But durable data that are corrupted later look the same, and would
//! vanish unnoticed. So the marker says which batch was durable last, and what the database held
//! then.
//!
//! The marker holds no data of the log. It is written after the database's sync, and isn't synced
//! itself. So after a power cut it may be older than the database, but never newer.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use super::beside;
use crate::snapshots::files::sync_parent;

/// The marker's name is the database's with this suffix.
pub const SUFFIX: &str = ".synced";
/// The size of a stamp, which is a number followed by its checksum.
pub const STAMP_BYTES: usize = 12;

/// The contents of a marker: three stamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marked {
    /// The number of the last batch that is known to be durable.
    pub number: u64,
    /// The log's random id. Members have similar batch numbers, so only the id reveals a marker
    /// that was copied from another member.
    pub id: Option<u64>,
    /// The database's digest after that batch. Its checksum is salted with the batch number, and
    /// versions with a [tail](super::tail) overwrite only that number. So `None` means that such a
    /// version wrote the marker last.
    pub digest: Option<u64>,
}

impl Marked {
    /// Reads the marker beside this database; `None` if it is missing, empty or damaged.
    ///
    /// # Errors
    /// If the file exists and can't be read.
    pub fn read(database: &Path) -> io::Result<Option<Self>> {
        let bytes = match fs::read(beside(database, SUFFIX)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read?,
        };
        let (stamps, cut_off) = bytes.as_chunks();
        let read = |place: usize, salt: &[u8]| stamps.get(place).and_then(|stamp| read_stamp(stamp, salt));
        let number = read(0, &[]).filter(|_| cut_off.is_empty());
        Ok(number.map(|number| Self { number, id: read(1, &[]), digest: read(2, &number.to_be_bytes()) }))
    }

    fn encode(self) -> [[u8; STAMP_BYTES]; 3] {
        let optional = |number: Option<u64>, salt: &[u8]| number.map(|number| stamp(number, salt)).unwrap_or_default();
        [stamp(self.number, &[]), optional(self.id, &[]), optional(self.digest, &self.number.to_be_bytes())]
    }
}

/// The open marker.
pub struct SyncMarker {
    file: File,
    path: PathBuf,
    marked: Option<Marked>,
}

impl SyncMarker {
    /// Opens or creates the marker beside this database. `marked` is its current contents.
    ///
    /// # Errors
    /// If the file can't be opened.
    pub fn open(database: &Path, marked: Option<Marked>) -> io::Result<Self> {
        let path = beside(database, SUFFIX);
        let file = File::options().create(true).truncate(false).write(true).open(&path)?;
        Ok(Self { file, path, marked })
    }

    /// The contents that the marker's file should currently have.
    pub fn marked(&self) -> Option<Marked> {
        self.marked
    }

    /// Replaces the contents. They lie in one sector, so a power cut can't tear them.
    ///
    /// # Errors
    /// If the file can't be written.
    pub fn note(&mut self, marked: Marked) -> io::Result<()> {
        if self.marked != Some(marked) {
            self.file.write_all_at(marked.encode().as_flattened(), 0)?;
            self.marked = Some(marked);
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

/// Encodes a number with a salted checksum. The salt makes stale bytes at the same offset fail the
/// check.
fn stamp(number: u64, salt: &[u8]) -> [u8; STAMP_BYTES] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(salt);
    hasher.update(&number.to_be_bytes());
    let mut bytes = [0; STAMP_BYTES];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    bytes[8..].copy_from_slice(&hasher.finalize().to_be_bytes());
    bytes
}

/// Decodes a stamp; `None` if the bytes aren't one with this salt.
pub fn read_stamp(bytes: &[u8; STAMP_BYTES], salt: &[u8]) -> Option<u64> {
    let number = u64::from_be_bytes(*bytes.first_chunk()?);
    (stamp(number, salt) == *bytes).then_some(number)
}
