//! The layout of a record in the [database](super::sled). A record is split into chunks. Each
//! chunk's key consists of the record's index and the chunk's number. The marks have a tree of
//! their own, and shorter keys.

use std::io;

use bytes::{Bytes, BytesMut};

/// The length of a key in the log's tree. A key is the record's index followed by the chunk's
/// number, both big-endian.
pub const KEY_BYTES: usize = 12;
/// The size of the length prefix in a record's first chunk.
pub const LENGTH_BYTES: usize = 4;

/// The key in the marks tree that stores the number of the most recently begun batch.
pub const NUMBER: &[u8] = b"syncs";
/// The key in the marks tree that stores the log's random id.
pub const ID: &[u8] = b"id";

/// A record that is being reassembled from its chunks.
#[derive(Default)]
pub struct Joined {
    index: u64,
    length: usize,
    next_chunk: u32,
    bytes: BytesMut,
}

impl Joined {
    /// Adds a chunk, given its [parsed key](parse_key).
    ///
    /// # Errors
    /// If the chunk isn't the record's next chunk.
    pub fn add(&mut self, (index, chunk): (u64, u32), mut value: &[u8]) -> io::Result<()> {
        if chunk != self.next_chunk || (chunk > 0 && index != self.index) {
            return Err(incomplete(index, "lacks a chunk"));
        }
        if chunk == 0 {
            let Some((length, rest)) = value.split_first_chunk::<LENGTH_BYTES>() else {
                return Err(incomplete(index, "lacks its length"));
            };
            self.index = index;
            self.length = u32::from_be_bytes(*length) as usize;
            value = rest;
        }
        self.bytes.extend_from_slice(value);
        self.next_chunk += 1;
        Ok(())
    }

    /// Whether the chunks so far have the record's length.
    pub fn is_complete(&self) -> bool {
        self.bytes.len() == self.length
    }

    /// Returns the assembled record and resets `self`; `None` if no chunk was added.
    ///
    /// # Errors
    /// If a part of the record is missing.
    pub fn take(&mut self) -> io::Result<Option<(u64, Bytes)>> {
        let joined = std::mem::take(self);
        if joined.next_chunk == 0 {
            return Ok(None);
        }
        if !joined.is_complete() {
            return Err(incomplete(joined.index, "is cut off"));
        }
        Ok(Some((joined.index, joined.bytes.freeze())))
    }
}

/// A chunk's key in the log's tree.
pub fn key(index: u64, chunk: u32) -> [u8; KEY_BYTES] {
    let mut key = [0; KEY_BYTES];
    key[..8].copy_from_slice(&index.to_be_bytes());
    key[8..].copy_from_slice(&chunk.to_be_bytes());
    key
}

/// Splits a key into the record's index and the chunk's number.
pub fn parse_key(key: &[u8]) -> io::Result<(u64, u32)> {
    let parsed = key
        .split_first_chunk::<8>()
        .and_then(|(index, chunk)| Some((u64::from_be_bytes(*index), u32::from_be_bytes(chunk.try_into().ok()?))));
    parsed.ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidData, "tree log: a key is not an index and a chunk's number")
    })
}

/// The checksum that one key and its value contribute to the database's digest.
pub fn checksum(key: &[u8], value: &[u8]) -> u32 {
    if key == NUMBER {
        return 0;
    }
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(value);
    hasher.finalize()
}

/// The error for a record that lacks a part.
fn incomplete(index: u64, what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, format!("tree log, index {index}: the record {what}"))
}
