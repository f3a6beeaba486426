//! Stores the archive in the member's data directory.
//!
//! The file begins with [`MAGIC`] and the cluster's instance id. Each frame after that has a
//! length, a checksum and one `LockRecords`. A reader stops at the first bad frame, so no content
//! prevents a start. The time of the file's last change is when the member last saw the cluster
//! serve, which dates an outage of all members.

use std::{
    fs::{self, File},
    io::{self, Read as _, Seek as _, Write as _},
    path::Path,
    time::SystemTime,
};

use bytes::Buf as _;
use prost::Message as _;
use ringfence_machine::{folder::Folder, page_cache};
use ringfence_proto::peer::LockRecords;
use xxhash_rust::xxh3::xxh3_64;

use super::archive::{NODE_SHELF_BYTES_MAX, SHELF_BYTES_MAX};

/// The name is hidden, so that restores and earlier releases accept the directory.
pub const NAME: &str = ".lock-history";
const DRAFT: &str = ".lock-history.new";
const MAGIC: &[u8] = b"ringfence lock history 1\n";
/// After this many appended bytes, the file is written anew, without the dropped holds.
const APPENDED_BYTES_MAX: usize = 4 << 20;
const READ_BYTES_MAX: usize = 2 * (2 * SHELF_BYTES_MAX + NODE_SHELF_BYTES_MAX + APPENDED_BYTES_MAX);

/// The content of an earlier process's file.
pub struct Stored {
    pub instance: u64,
    pub served: SystemTime,
    pub records: Vec<LockRecords>,
}

pub fn read(directory: &Path) -> Option<Stored> {
    let (served, bytes) = match contents(&directory.join(NAME)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(%error, file = NAME, "the lock history can't be read, so this member begins a new one");
            return None;
        }
        read => read.ok()?,
    };
    let mut rest = bytes.strip_prefix(MAGIC).unwrap_or_default();
    let mut stored = Stored { instance: rest.try_get_u64().unwrap_or(0), served, records: Vec::new() };
    while let Some(records) = next_frame(&mut rest) {
        stored.records.push(records);
        if rest.is_empty() {
            return Some(stored);
        }
    }
    tracing::warn!(file = NAME, "the lock history is damaged; this member keeps only the part before the damage");
    (!stored.records.is_empty()).then_some(stored)
}

/// Returns the time of the file's last change, and its bytes.
fn contents(path: &Path) -> io::Result<(SystemTime, Vec<u8>)> {
    let found = fs::metadata(path)?;
    // Opening a pipe would block.
    if !found.is_file() {
        return Err(io::Error::other("it is no plain file"));
    }
    let (file, mut bytes) = (File::open(path)?, Vec::new());
    // If this fails, the cached content will do: the first save writes the whole file anew.
    let _ = page_cache::reload(&file);
    file.take(READ_BYTES_MAX as u64).read_to_end(&mut bytes)?;
    Ok((found.modified()?, bytes))
}

fn next_frame(rest: &mut &[u8]) -> Option<LockRecords> {
    let length = rest.try_get_u32().ok()? as usize;
    let checksum = rest.try_get_u64().ok()?;
    LockRecords::decode(rest.split_off(..length).filter(|body| xxh3_64(body) == checksum)?).ok()
}

/// The open file.
pub struct Writer {
    file: File,
    instance: u64,
    appended_bytes: usize,
}

impl Writer {
    /// Replaces the file. Fails if the directory doesn't exist.
    pub fn create(directory: &Folder, instance: u64, records: &LockRecords) -> io::Result<Self> {
        let draft = if directory.has(NAME)? { DRAFT } else { NAME };
        let mut file = directory.create_private(draft)?;
        file.write_all(&[MAGIC, &instance.to_be_bytes()].concat())?;
        write_frame(&mut file, records)?;
        if draft != NAME {
            directory.rename(draft, NAME)?;
        }
        Ok(Self { file, instance, appended_bytes: 0 })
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
