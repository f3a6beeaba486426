//! Reads a backup file: first its header, then its records one by one.
//!
//! The file consists of [frames](crate::frames). The first frame contains a [`BackupHeader`]. Each
//! later frame contains length-prefixed [`StateRecord`]s, as in a snapshot. This module checks that
//! no record is missing or corrupt. The code that builds a state from the records checks that they
//! are consistent with each other.
//!
//! A backup that etcd's tools saved has two more parts. Before the frames comes a
//! [database](ringfence_bolt) in etcd's format, which stores the keys; the frames have no records
//! for those keys. At the very end comes a SHA-256 digest.

use std::{
    fmt,
    io::{self, Cursor, Read},
};

use bytes::{Buf, Bytes};
use prost::Message;
use ringfence_bolt::{Layout, Meta};
use sha2::{Digest, Sha256};

use crate::{
    frames::FrameReader,
    storage::{BackupHeader, StateRecord, state_record::Record},
};

/// The newest format. Format 2 may contain the records of feature level 3, and format 3 the node
/// records of feature level 4. Format 6 has roles' quotas.
pub const FORMAT: u32 = 6;
/// The magic bytes at the start of a backup.
pub const MAGIC: &[u8; 8] = b"RFBACK\r\n";

/// The sector size. etcd's tools save a backup only if it consists of whole sectors, followed by
/// its SHA-256 digest.
pub const SECTOR_BYTES: usize = 512;
const DIGEST_BYTES: usize = 32;

/// Whether `tail`, which starts at the offset `begins`, is what follows the frames in a backup that
/// etcd's tools saved: zeros up to the next sector boundary, then a digest.
fn is_snapshot_tail(begins: u64, tail: &[u8]) -> bool {
    let padding = (begins.next_multiple_of(SECTOR_BYTES as u64) - begins) as usize;
    tail.len() == padding + DIGEST_BYTES && tail.iter().take(padding).all(|byte| *byte == 0)
}

/// Reads a backup.
pub struct BackupReader<R> {
    frames: FrameReader<io::Chain<Cursor<Vec<u8>>, R>>,
    frame: Bytes,
    header: BackupHeader,
    /// The size in bytes of the database that precedes the frames, or 0 if there is no database.
    database: u64,
}

impl<R: Read> BackupReader<R> {
    /// Opens a backup, and reads its header.
    ///
    /// # Errors
    /// - [`io::ErrorKind::Unsupported`] if this version doesn't know the backup's format, or if the
    ///   input is [`Packed`].
    /// - [`io::ErrorKind::InvalidData`] or [`io::ErrorKind::UnexpectedEof`] if the input is damaged
    ///   or isn't a backup. The message gives the position of the damage.
    /// - Any I/O error from `input`.
    pub fn new(input: R) -> io::Result<Self> {
        let reader = Self::of_any_format(input)?;
        if reader.header.format > FORMAT {
            return Err(unknown_format(reader.header.format));
        }
        Ok(reader)
    }

    /// Reads the header, even if the backup's format is newer than this version knows. That works
    /// because all formats have the same frames and the same header.
    fn of_any_format(mut input: R) -> io::Result<Self> {
        let (begins, database) = pass_database(&mut input)?;
        let mut frames = FrameReader::new(Read::chain(Cursor::new(begins), input), MAGIC, "backup")?;
        let header = frames.next_frame()?.ok_or_else(|| frames.damaged("it has no header"))?;
        let header = BackupHeader::decode(header).map_err(|error| frames.damaged(&error.to_string()))?;
        if header.format == 0 {
            return Err(unknown_format(header.format));
        }
        Ok(Self { frames, frame: Bytes::new(), header, database })
    }

    /// The backup's header.
    pub fn header(&self) -> &BackupHeader {
        &self.header
    }

    /// Whether etcd's tools saved the backup. Its records then lack most keys.
    pub fn has_database(&self) -> bool {
        self.database > 0
    }

    /// The next record; `None` at the end.
    ///
    /// # Errors
    /// The errors of [`BackupReader::new`].
    pub fn next_record(&mut self) -> io::Result<Option<StateRecord>> {
        while !self.frame.has_remaining() {
            match self.frames.next_frame()? {
                Some(frame) => self.frame = frame,
                None => return Ok(None),
            }
        }
        let record = StateRecord::decode_length_delimited(&mut self.frame);
        record.map(Some).map_err(|error| self.frames.damaged(&error.to_string()))
    }

    /// Reads all records, compares them with the header, and returns the number of claims.
    fn count_claims(&mut self) -> io::Result<u64> {
        let (mut records, mut sessions, mut claims) = (0_u64, 0_u64, 0_u64);
        loop {
            let record = self.next_record()?.ok_or_else(|| self.frames.damaged("its last record is missing"))?;
            match record.record {
                Some(Record::Trailer(trailer)) if trailer.records == records => break,
                Some(Record::Trailer(_)) => return Err(self.frames.damaged("records are missing")),
                Some(Record::Session(_)) => sessions += 1,
                Some(Record::Claim(_)) => claims += 1,
                Some(_) => {}
                None => return Err(self.frames.damaged("a record is of a newer version")),
            }
            records += 1;
        }
        if sessions != self.header.sessions {
            return Err(self.frames.damaged("its header names another number of sessions"));
        }
        Ok(claims)
    }

    /// Checks that the file ends here.
    ///
    /// # Errors
    /// The errors of [`BackupReader::new`]. Also fails if unexpected data follows.
    pub fn expect_end(&mut self) -> io::Result<()> {
        if self.frame.has_remaining() {
            return Err(self.frames.damaged("records follow the last one"));
        }
        self.frames.expect_tail((SECTOR_BYTES + DIGEST_BYTES) as u64, is_snapshot_tail)
    }

    /// The file's size in bytes. Valid only after the file was read to its end.
    pub fn bytes(&self) -> u64 {
        self.database + self.frames.bytes()
    }
}

fn unknown_format(format: u32) -> io::Error {
    let what = format!("it has format {format}, and this version reads format {FORMAT}");
    io::Error::new(io::ErrorKind::Unsupported, what)
}

/// The error for a compressed file or an archive. The backup inside may well be intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Packed {
    what: &'static str,
    /// The command that unpacks it.
    command: &'static str,
}

impl Packed {
    /// The number of a file's first bytes that hold any of the signatures.
    const BYTES: u64 = 262;
    /// Each signature's offset and bytes, what it marks, and the command that unpacks that.
    const SIGNATURES: [(usize, &[u8], &str, &str); 8] = [
        (257, b"ustar", "a tar archive", "tar -xf"),
        (0, b"\x1f\x8b", "compressed with gzip", "gzip -dc"),
        (0, b"PK\x03\x04", "a zip archive", "unzip"),
        (0, b"\x28\xb5\x2f\xfd", "compressed with zstd", "zstd -dc"),
        (0, b"\xfd7zXZ\0", "compressed with xz", "xz -dc"),
        (0, b"BZh", "compressed with bzip2", "bzip2 -dc"),
        (0, b"\x04\x22\x4d\x18", "compressed with lz4", "lz4 -dc"),
        (0, b"7z\xbc\xaf\x27\x1c", "a 7-Zip archive", "7z x"),
    ];

    fn detect(begins: &[u8]) -> Option<Self> {
        let has = |at: usize, signature: &[u8]| begins.get(at..).is_some_and(|rest| rest.starts_with(signature));
        let (_, _, what, command) = Self::SIGNATURES.into_iter().find(|(at, signature, ..)| has(*at, signature))?;
        // A backup's own bytes may look like tar's signature.
        (!begins.starts_with(MAGIC)).then_some(Self { what, command })
    }

    /// Returns the cause of a reader's error, if that is a packed file.
    pub fn of(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref().copied()
    }

    /// Says what the operator should do.
    pub fn advice(&self) -> String {
        format!("unpack it first, as with `{}`, and use the file inside", self.command)
    }
}

impl fmt::Display for Packed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "it is {}", self.what)
    }
}

impl std::error::Error for Packed {}

/// Skips the database that precedes the frames, if there is one. Returns any bytes of the frames
/// that were already consumed from `input`, and the size of the database in bytes.
fn pass_database(input: &mut impl Read) -> io::Result<(Vec<u8>, u64)> {
    let mut begins = Vec::new();
    input.take(1).read_to_end(&mut begins)?;
    // A database begins with the number of its first page, which is 0. Frames begin with a letter.
    if begins != [0] {
        input.take(Packed::BYTES - 1).read_to_end(&mut begins)?;
        return match Packed::detect(&begins) {
            Some(packed) => Err(io::Error::new(io::ErrorKind::Unsupported, packed)),
            None => Ok((begins, 0)),
        };
    }
    input.take(Meta::BYTES as u64 - 1).read_to_end(&mut begins)?;
    let Some(meta) = Meta::read(&begins) else { return Ok((begins, 0)) };
    if meta.transaction > Layout::TRANSACTION {
        let what =
            "it is a snapshot of an etcd: `etcdutl snapshot status` checks it, and `ringfenced restore` takes it";
        return Err(io::Error::new(io::ErrorKind::Unsupported, what));
    }
    let rest = meta.bytes().saturating_sub(begins.len() as u64);
    let read = io::copy(&mut input.take(rest), &mut io::sink())?;
    if read < rest {
        let what = format!("it is cut off after byte {}", begins.len() as u64 + read);
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, what));
    }
    Ok((Vec::new(), meta.bytes()))
}

/// A summary of a backup that was read and verified completely.
#[derive(Clone, Debug, PartialEq)]
pub struct Summary {
    /// The backup's header.
    pub header: BackupHeader,
    /// The file's size in bytes.
    pub bytes: u64,
    /// The number of claims on locks and elections. It is 0 if the backup's format is newer than
    /// [`FORMAT`].
    pub claims: u64,
    /// CRC-32 of the whole file, as common tools compute it.
    pub checksum: u32,
}

/// Reads and verifies a whole backup: checks each checksum, decodes each record, and compares the
/// records with the header. If the format is newer than [`FORMAT`], verifies only the frames and
/// their checksums, so that a backup job keeps working when the servers are upgraded.
///
/// # Errors
/// The errors of [`BackupReader::new`], except that a newer format is accepted.
pub fn inspect(input: impl Read) -> io::Result<Summary> {
    let mut summed = Summed { input, sum: crc32fast::Hasher::new() };
    let mut digested = Digested::new(&mut summed);
    let mut reader = BackupReader::of_any_format(&mut digested)?;
    let mut claims = 0;
    if reader.header.format <= FORMAT {
        claims = reader.count_claims()?;
    } else {
        while reader.frames.next_frame()?.is_some() {}
    }
    reader.expect_end()?;
    let (bytes, database, header) = (reader.bytes(), reader.database, reader.header);
    // Each frame has its own checksum, but the database has none, so only the SHA-256 digest
    // protects it.
    if database > 0 {
        digested.check()?;
    }
    Ok(Summary { header, bytes, claims, checksum: summed.sum.finalize() })
}

/// A reader that computes the CRC-32 of all bytes that pass through it.
struct Summed<R> {
    input: R,
    sum: crc32fast::Hasher,
}

impl<R: Read> Read for Summed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.input.read(buffer)?;
        self.sum.update(buffer.get(..read).unwrap_or_default());
        Ok(read)
    }
}

/// A reader for a file that ends with the SHA-256 digest of its contents. It hashes the bytes as
/// they are read.
pub struct Digested<R> {
    input: R,
    digest: Sha256,
    /// The last bytes read so far. They aren't hashed yet, because they may be the digest.
    last: Vec<u8>,
    /// Whether the file begins with frames; `None` before the first read. Such a file isn't hashed,
    /// since each frame has its own checksum.
    is_framed: Option<bool>,
}

impl<R> Digested<R> {
    /// Wraps `input`, which must be at the start of the file.
    pub fn new(input: R) -> Self {
        Self { input, digest: Sha256::new(), last: Vec::new(), is_framed: None }
    }

    /// Checks the digest. Call this after the whole file was read.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] if the digest is missing or wrong.
    pub fn check(self) -> io::Result<()> {
        if self.digest.finalize()[..] == self.last[..] {
            return Ok(());
        }
        let what = "the SHA-256 at its end is missing or doesn't match: it is damaged, was cut off, or comes out of a data directory, \
                    and not from `etcdctl snapshot save`";
        Err(io::Error::new(io::ErrorKind::InvalidData, what))
    }
}

impl<R: Read> Read for Digested<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.input.read(buffer)?;
        let new = buffer.get(..read).unwrap_or_default();
        if !*self.is_framed.get_or_insert(new.first() == MAGIC.first()) {
            self.last.extend(new);
            let before = self.last.len().saturating_sub(DIGEST_BYTES);
            self.digest.update(&self.last[..before]);
            self.last.drain(..before);
        }
        Ok(read)
    }
}
