//! The sync marker, `log.synced`. This small file beside the database distinguishes a torn last
//! write from damage.
//!
//! When sled finds a broken record, it treats that record as the end of the data, or skips the rest
//! of the segment. That is correct for a write that a power cut interrupted. But durable data that
//! is corrupted later looks the same to sled, and would vanish unnoticed. So the marker records the
//! number of the last durable batch, and the database's digest after that batch.
//!
//! The marker holds no log data. It is written after each sync of the database, and a thread of its
//! own syncs it soon afterwards. So after a power cut, the marker may be a moment older than the
//! database, but never newer.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt,
};

use ringfence_machine::folder::Folder;

use super::delayed_sync::DelayedSync;
use crate::{
    assertions::assert_in_tests,
    storage::paths::{MARKER, Paths},
};

/// The size of a stamp, which is a number followed by its checksum.
pub const STAMP_BYTES: usize = 12;
/// The size of the file.
const BYTES: u64 = 3 * STAMP_BYTES as u64;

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
    /// Reads a directory's marker; `None` if it is missing, empty or damaged.
    pub fn read(paths: &Paths) -> io::Result<Option<Self>> {
        match fs::read(paths.marker()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => Ok(Self::decode(&read?)),
        }
    }

    /// Whether this batch is of another log than `own`, or one that `own` has never written.
    pub fn is_foreign_to(self, own: Self) -> bool {
        self.id.is_some_and(|id| Some(id) != own.id) || self.number > own.number
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (stamps, cut_off) = bytes.as_chunks();
        let read = |place: usize, salt: &[u8]| stamps.get(place).and_then(|stamp| read_stamp(stamp, salt));
        let number = read(0, &[]).filter(|_| cut_off.is_empty());
        number.map(|number| Self { number, id: read(1, &[]), digest: read(2, &number.to_be_bytes()) })
    }

    fn encode(self) -> [[u8; STAMP_BYTES]; 3] {
        let optional = |number: Option<u64>, salt: &[u8]| number.map(|number| stamp(number, salt)).unwrap_or_default();
        [stamp(self.number, &[]), optional(self.id, &[]), optional(self.digest, &self.number.to_be_bytes())]
    }
}

pub struct SyncMarker {
    file: File,
    pub delayed_sync: DelayedSync,
    /// The contents that the marker's file should currently have.
    pub marked: Marked,
}

impl SyncMarker {
    /// Opens or creates a directory's marker, with these contents. They are durable when this
    /// returns.
    pub fn open(directory: &Folder, marked: Marked) -> io::Result<Self> {
        let file = write_durably(directory, marked)?;
        Ok(Self { delayed_sync: DelayedSync::start(file.try_clone()?)?, file, marked })
    }

    /// Replaces the marker's contents. They fit in one disk sector, so a power cut can't leave them
    /// half written.
    ///
    /// # Errors
    /// Also if a sync of earlier contents has failed.
    pub fn note(&mut self, marked: Marked) -> io::Result<()> {
        if self.marked != marked {
            assert!(marked.id == self.marked.id, "the marker changes its log");
            assert_in_tests!(marked.number > self.marked.number, "the log has changed without a later batch");
            self.file.write_all_at(marked.encode().as_flattened(), 0)?;
            self.marked = marked;
            self.delayed_sync.written()?;
        }
        Ok(())
    }
}

/// Writes a marker, and makes the file and its directory entry durable.
pub fn write_durably(directory: &Folder, marked: Marked) -> io::Result<File> {
    let file = directory.write(MARKER)?;
    file.write_all_at(marked.encode().as_flattened(), 0)?;
    // A marker that was overwritten may be too long.
    if file.metadata()?.len() > BYTES {
        file.set_len(BYTES)?;
    }
    file.sync_all()?;
    directory.sync().map(|()| file)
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
