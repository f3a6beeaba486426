//! The framed file format that snapshots and backups share.
//!
//! A file consists of eight magic bytes, followed by frames. Each frame has three parts:
//!
//! 1. The length of the data (4 bytes, big-endian).
//! 2. A checksum of the frame's sequence number and the data (4 bytes).
//! 3. The data, compressed with zstd.
//!
//! An empty frame marks the end of the file. The reader rejects a file that is truncated, corrupt,
//! or spliced from two files, and reports the position of the damage.

use std::io::{self, Read, Write};

use bytes::Bytes;

/// Maximum size of a frame before compression. It leaves room for a full batch of records plus one
/// record of the largest kind, a reply stored for retries. A frame that declares a larger size is
/// damaged, and the reader rejects it before allocating memory.
pub const FRAME_BYTES_MAX: usize = 64 << 20;
/// The number of magic bytes at the start of a file.
pub const MAGIC_BYTES: usize = 8;
/// The size of a frame's header, which consists of the length and the checksum.
const HEAD_BYTES: usize = 8;
/// The zstd compression level. The fastest level is enough to save disk space.
const LEVEL: i32 = 1;

/// Writes frames.
pub struct FrameWriter<W> {
    out: W,
    number: u64,
}

impl<W: Write> FrameWriter<W> {
    /// Starts a file by writing the magic bytes.
    ///
    /// # Errors
    /// Any I/O error from `out`.
    pub fn new(mut out: W, magic: &[u8; MAGIC_BYTES]) -> io::Result<Self> {
        out.write_all(magic)?;
        Ok(Self { out, number: 0 })
    }

    /// Compresses `raw`, and writes it as one frame.
    ///
    /// # Errors
    /// Any I/O error from the underlying writer.
    pub fn write(&mut self, raw: &[u8]) -> io::Result<()> {
        let data = zstd::bulk::compress(raw, LEVEL)?;
        self.put(&data)
    }

    /// Writes the empty frame that marks the end of the file.
    ///
    /// # Errors
    /// Any I/O error from the underlying writer.
    pub fn end(&mut self) -> io::Result<()> {
        self.put(&[])
    }

    /// The underlying writer.
    pub fn out(&mut self) -> &mut W {
        &mut self.out
    }

    fn put(&mut self, data: &[u8]) -> io::Result<()> {
        let length = u32::try_from(data.len()).map_err(|_| io::Error::other("a frame passes 4 GiB"))?;
        self.out.write_all(&length.to_be_bytes())?;
        self.out.write_all(&checksum(self.number, data).to_be_bytes())?;
        self.out.write_all(data)?;
        self.number += 1;
        Ok(())
    }
}

/// Reads frames.
pub struct FrameReader<R> {
    input: R,
    /// The sequence number of the next frame.
    number: u64,
    /// The byte offset of the next frame.
    offset: u64,
    ended: bool,
}

impl<R: Read> FrameReader<R> {
    /// Reads and checks the magic bytes. `what` names the expected kind of file, such as "backup",
    /// for the error message.
    ///
    /// # Errors
    /// - [`io::ErrorKind::InvalidData`] if the file begins with other bytes.
    /// - [`io::ErrorKind::UnexpectedEof`] if the file is shorter than `magic`.
    /// - Any I/O error from `input`.
    pub fn new(mut input: R, magic: &[u8; MAGIC_BYTES], what: &str) -> io::Result<Self> {
        let mut found = [0; MAGIC_BYTES];
        input.read_exact(&mut found).map_err(|error| cut_off(error, 0))?;
        if &found != magic {
            return Err(damaged(&format!("it doesn't begin like a {what}")));
        }
        Ok(Self { input, number: 0, offset: MAGIC_BYTES as u64, ended: false })
    }

    /// Returns the next frame's decompressed data, or `None` at the end of the file.
    ///
    /// # Errors
    /// - [`io::ErrorKind::InvalidData`] if the frame is corrupt.
    /// - [`io::ErrorKind::UnexpectedEof`] if the file is truncated.
    /// - Any I/O error from the underlying reader.
    pub fn next_frame(&mut self) -> io::Result<Option<Bytes>> {
        if self.ended {
            return Ok(None);
        }
        let at = |what: &str| damaged(&format!("{what} (frame {}, at byte {})", self.number, self.offset));
        let (mut length, mut sum) = ([0; 4], [0; 4]);
        self.input.read_exact(&mut length).map_err(|error| cut_off(error, self.offset))?;
        self.input.read_exact(&mut sum).map_err(|error| cut_off(error, self.offset))?;
        let length = u32::from_be_bytes(length) as usize;
        if length > FRAME_BYTES_MAX {
            return Err(at("a frame is too long"));
        }
        let mut data = vec![0; length];
        self.input.read_exact(&mut data).map_err(|error| cut_off(error, self.offset))?;
        if u32::from_be_bytes(sum) != checksum(self.number, &data) {
            return Err(at("a checksum doesn't match"));
        }
        let raw = match data.is_empty() {
            true => None,
            false => {
                let raw = zstd::bulk::decompress(&data, FRAME_BYTES_MAX);
                Some(raw.map_err(|error| at(&error.to_string()))?.into())
            }
        };
        self.number += 1;
        self.offset += (HEAD_BYTES + length) as u64;
        self.ended = raw.is_none();
        Ok(raw)
    }

    /// Checks that only the empty final frame remains to be read.
    ///
    /// # Errors
    /// The errors of [`FrameReader::next_frame`]. Also fails if more frames or bytes follow.
    pub fn expect_end(&mut self) -> io::Result<()> {
        self.expect_tail(0, |_, _| false)
    }

    /// Like [`FrameReader::expect_end`], but allows up to `bytes_max` bytes after the final frame
    /// if `is_known` accepts them. `is_known` receives their offset and the bytes.
    ///
    /// # Errors
    /// The same errors as `expect_end`.
    pub fn expect_tail(&mut self, bytes_max: u64, is_known: impl FnOnce(u64, &[u8]) -> bool) -> io::Result<()> {
        if self.next_frame()?.is_some() {
            return Err(damaged("frames follow the last record"));
        }
        let mut tail = Vec::new();
        self.input.by_ref().take(bytes_max + 1).read_to_end(&mut tail)?;
        if !tail.is_empty() && !is_known(self.offset, &tail) {
            return Err(damaged(&format!("bytes follow its end, at byte {}", self.offset)));
        }
        self.offset += tail.len() as u64;
        Ok(())
    }

    /// The number of bytes read so far. At the end of the file, this is the file's size.
    pub fn bytes(&self) -> u64 {
        self.offset
    }

    /// Creates an error that describes damage in the most recently read frame.
    pub fn damaged(&self, what: &str) -> io::Error {
        damaged(&format!("{what} (frame {}, before byte {})", self.number.saturating_sub(1), self.offset))
    }
}

fn checksum(number: u64, data: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&number.to_be_bytes());
    hasher.update(data);
    hasher.finalize()
}

fn cut_off(error: io::Error, offset: u64) -> io::Error {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => io::Error::new(error.kind(), format!("it is cut off after byte {offset}")),
        _ => error,
    }
}

fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_owned())
}
