//! Stores the archive, and the record of keys, in the member's data directory.
//!
//! The file begins with [`MAGIC`] and the cluster's instance id. Each frame after that has a
//! length, a checksum and one `LockRecords`. A reader stops at the first bad frame, so no content
//! prevents a start. The time of the file's last change is when the member last saw the cluster
//! serve, which dates an outage of all members.

use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, Read as _, Seek as _, Write as _},
    path::Path,
    time::SystemTime,
};

use bytes::Buf as _;
use prost::Message as _;
use ringfence_machine::{folder::Folder, page_cache};
use ringfence_proto::peer::{KeyRecords, LockRecords};
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

use super::archive::{NODE_SHELF_BYTES_MAX, SHELF_BYTES_MAX};

/// The name is hidden, so that restores and earlier releases accept the directory.
pub const NAME: &str = ".lock-history";
const DRAFT: &str = ".lock-history.new";
const MAGIC: &[u8] = b"ringfence lock history 1\n";
/// After this many appended bytes, the file is written anew, without the dropped holds.
const APPENDED_BYTES_MAX: usize = 4 << 20;
/// The record of keys doesn't count, because it keeps its own limit while it is read.
const READ_BYTES_MAX: usize = 2 * (2 * SHELF_BYTES_MAX + NODE_SHELF_BYTES_MAX + APPENDED_BYTES_MAX);

/// The content of an earlier process's file.
pub struct Stored {
    pub instance: u64,
    pub served: SystemTime,
    pub records: Vec<LockRecords>,
}

/// Reads the file. Each part of the record of keys goes to `add_keys`, with the file's instance id.
pub fn read(directory: &Path, mut add_keys: impl FnMut(u64, KeyRecords)) -> Option<Stored> {
    let (served, mut file) = match open(&directory.join(NAME)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(%error, file = NAME, "the lock history can't be read, so this member begins a new one");
            return None;
        }
        opened => opened.ok()?,
    };
    let mut stored = Stored { instance: 0, served, records: Vec::new() };
    if read_frames(&mut file, &mut stored, &mut add_keys).is_none() {
        tracing::warn!(file = NAME, "the lock history is damaged; this member keeps only the part before the damage");
    }
    (!stored.records.is_empty()).then_some(stored)
}

/// Returns the time of the file's last change, and the file.
fn open(path: &Path) -> io::Result<(SystemTime, BufReader<File>)> {
    let found = fs::metadata(path)?;
    // Opening a pipe would block.
    if !found.is_file() {
        return Err(io::Error::other("it is no plain file"));
    }
    let file = File::open(path)?;
    // If this fails, the cached content will do: the first save writes the whole file anew.
    let _ = page_cache::reload(&file);
    Ok((found.modified()?, BufReader::new(file)))
}

/// Returns `None` at the first damage.
fn read_frames(file: &mut impl BufRead, stored: &mut Stored, add_keys: &mut impl FnMut(u64, KeyRecords)) -> Option<()> {
    stored.instance = next_bytes(file, MAGIC.len() + 8)?.strip_prefix(MAGIC)?.try_get_u64().ok()?;
    let mut bytes_left = READ_BYTES_MAX;
    loop {
        let mut head = &next_bytes(file, 4 + 8)?[..];
        let length = Some(head.get_u32() as usize).filter(|length| *length <= bytes_left)?;
        let body = next_bytes(file, length).filter(|body| xxh3_64(body) == head.get_u64())?;
        match LockRecords::decode(&body[..]).ok()? {
            LockRecords { keys: Some(keys), .. } => add_keys(stored.instance, keys),
            records => {
                bytes_left -= length;
                stored.records.push(records);
            }
        }
        if file.fill_buf().ok()?.is_empty() {
            return Some(());
        }
    }
}

fn next_bytes(file: &mut impl BufRead, length: usize) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(length as u64).read_to_end(&mut bytes).ok()?;
    (bytes.len() == length).then_some(bytes)
}

/// The open file.
pub struct Writer {
    file: File,
    instance: u64,
    pub created: Instant,
    /// The appended bytes of the record of locks.
    appended_bytes: usize,
    /// All bytes of the record of keys.
    pub key_bytes: usize,
    has_unsynced_keys: bool,
}

impl Writer {
    /// Replaces the file. Fails if the directory doesn't exist.
    pub fn create(
        directory: &Folder,
        instance: u64,
        records: &LockRecords,
        keys: impl Iterator<Item = KeyRecords>,
    ) -> io::Result<Self> {
        let draft = if directory.has(NAME)? { DRAFT } else { NAME };
        let mut file = directory.create_private(draft)?;
        file.write_all(&[MAGIC, &instance.to_be_bytes()].concat())?;
        // The locks come first, because earlier releases read only the start of a long file.
        write_frame(&mut file, records)?;
        let created = Instant::now();
        let mut writer = Self { file, instance, created, appended_bytes: 0, key_bytes: 0, has_unsynced_keys: false };
        writer.append_keys(keys)?;
        writer.sync_keys()?;
        if draft != NAME {
            directory.rename(draft, NAME)?;
        }
        Ok(writer)
    }

    /// Whether the file still has its name and its length.
    pub fn is_in(&self, directory: &Folder) -> io::Result<bool> {
        Ok(directory.has(NAME)? && self.file.metadata()?.len() >= (&self.file).stream_position()?)
    }

    pub fn can_append(&self, instance: u64, records: &LockRecords) -> bool {
        self.instance == instance && self.appended_bytes + records.encoded_len() <= APPENDED_BYTES_MAX
    }

    pub fn append(&mut self, records: &LockRecords) -> io::Result<()> {
        self.appended_bytes += write_frame(&mut self.file, records)?;
        Ok(())
    }

    /// Appends without a sync. The log has the same changes until the next snapshot.
    pub fn append_keys(&mut self, frames: impl Iterator<Item = KeyRecords>) -> io::Result<()> {
        for keys in frames {
            self.has_unsynced_keys |= !(keys.versions.is_empty() && keys.holes.is_empty() && keys.purges.is_empty());
            self.key_bytes += write_frame(&mut self.file, &LockRecords { keys: Some(keys), ..LockRecords::default() })?;
        }
        Ok(())
    }

    pub fn sync_keys(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.has_unsynced_keys) { self.file.sync_data() } else { Ok(()) }
    }

    pub fn set_served(&self, time: SystemTime) -> io::Result<()> {
        self.file.set_modified(time)
    }
}

/// Whether the records say more than how far the member has followed the log.
pub fn has_incidents(records: &LockRecords) -> bool {
    !(records.holds.is_empty() && records.outages.is_empty() && records.overflows.is_empty())
        || records.nodes.as_deref().is_some_and(has_incidents)
}

fn write_frame(file: &mut File, records: &LockRecords) -> io::Result<usize> {
    let body = records.encode_to_vec();
    let frame = [&(body.len() as u32).to_be_bytes()[..], &xxh3_64(&body).to_be_bytes(), &body].concat();
    file.write_all(&frame)?;
    if has_incidents(records) {
        file.sync_data()?;
    }
    Ok(frame.len())
}
