//! The sync marker, `log.synced`. This small file beside the database distinguishes a torn last
//! write from damage.
//!
//! When sled finds a broken record, it treats that record as the end of the data, or skips the rest
//! of the segment. That is correct for a write that a power cut interrupted. But durable data that
//! is corrupted later looks the same to sled, and would vanish unnoticed. So the marker records the
//! number of the last durable batch, and the database's digest after that batch.
//!
//! The marker holds no log data. It is written after each sync of the database, and isn't synced
//! itself. So after a power cut, the marker may be older than the database, but never newer.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use super::beside;
use crate::storage::snapshots::files::sync_parent;

/// The marker's file name is the database's name plus this suffix.
pub const SUFFIX: &str = ".synced";
/// The size of a stamp, which is a number followed by its checksum.
pub const STAMP_BYTES: usize = 12;

/// The contents of a marker. On disk, each of the three fields is stored with its own checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marked {
    /// The number of the last batch that is known to be durable.
    pub number: u64,
    /// The log's random id. Members have similar batch numbers, so only the id reveals a marker
    /// that was copied from another member.
    pub id: Option<u64>,
    /// The database's digest after that batch. `None` if the marker was last written by a release
    /// that used a [tail](super::tail). Such a release updates only `number`, which invalidates the
    /// digest's checksum because that checksum is salted with `number`.
    pub digest: Option<u64>,
}

impl Marked {
    /// Reads the marker beside this database; `None` if it is missing, empty or damaged.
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

pub struct SyncMarker {
    file: File,
    path: PathBuf,
    /// The contents that the marker's file should currently have.
    pub marked: Option<Marked>,
}

impl SyncMarker {
    /// Opens or creates the marker beside this database. `marked` must be the marker's current
    /// contents.
    pub fn open(database: &Path, marked: Option<Marked>) -> io::Result<Self> {
        let path = beside(database, SUFFIX);
        let file = File::options().create(true).truncate(false).write(true).open(&path)?;
        Ok(Self { file, path, marked })
    }

    /// Replaces the marker's contents. They fit in one disk sector, so a power cut can't leave them
    /// half written.
    pub fn note(&mut self, marked: Marked) -> io::Result<()> {
        if self.marked != Some(marked) {
            self.file.write_all_at(marked.encode().as_flattened(), 0)?;
            self.marked = Some(marked);
        }
        Ok(())
    }

    /// Makes the file and its directory entry durable.
    pub fn sync(&self) -> io::Result<()> {
        self.file.sync_all()?;
        sync_parent(&self.path)
    }
}

/// Encodes a number with a salted checksum. The salt ensures that stale bytes, left at the same
/// offset by an earlier write, fail the checksum test.
fn stamp(number: u64, salt: &[u8]) -> [u8; STAMP_BYTES] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(salt);
    hasher.update(&number.to_be_bytes());
    let mut bytes = [0; STAMP_BYTES];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    bytes[8..].copy_from_slice(&hasher.finalize().to_be_bytes());
    bytes
}

/// Decodes a stamp. Returns `None` if its checksum doesn't match with this salt.
pub fn read_stamp(bytes: &[u8; STAMP_BYTES], salt: &[u8]) -> Option<u64> {
    let number = u64::from_be_bytes(*bytes.first_chunk()?);
    (stamp(number, salt) == *bytes).then_some(number)
}
