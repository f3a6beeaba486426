//! The format of records and marks on disk: a checksum, followed by a protobuf message.

use std::io;

use bytes::Bytes;
use prost::Message;

use crate::{
    codec,
    storage::backends::{Mark, Write},
    types::LogEntry,
};

/// The size of the checksum with which each record begins.
const CHECKSUM_BYTES: usize = 4;

/// Encodes an entry. The checksum covers the index too, so a misplaced record counts as damage.
pub fn seal_entry(entry: &LogEntry) -> Bytes {
    seal(&entry.log_id.index.to_be_bytes(), &codec::record_to(entry).encode_to_vec())
}

/// Decodes an entry.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if the record is damaged. The message names the index.
pub fn open_entry(index: u64, record: &Bytes) -> io::Result<LogEntry> {
    let damaged = |what: String| io::Error::new(io::ErrorKind::InvalidData, format!("tree log, index {index}: {what}"));
    let payload =
        unseal(&index.to_be_bytes(), record).ok_or_else(|| damaged("the checksum doesn't match".to_owned()))?;
    let message = codec::decode("log record", payload).map_err(|error| damaged(error.to_string()))?;
    let entry = codec::record_from(message).map_err(|error| damaged(error.to_string()))?;
    if entry.log_id.index != index {
        return Err(damaged(format!("the record says that it is index {}", entry.log_id.index)));
    }
    Ok(entry)
}

/// The error for a gap in the log at this index.
pub fn missing(index: u64) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("tree log, index {index}: the record is missing"))
}

/// Encodes a mark's value.
pub fn seal_mark(mark: Mark, value: &impl Message) -> Bytes {
    seal(mark.name().as_bytes(), &value.encode_to_vec())
}

/// Returns the write that sets a mark.
pub fn mark(mark: Mark, value: &impl Message) -> Write {
    Write::Mark { mark, value: seal_mark(mark, value) }
}

/// Decodes a mark's value.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if the value is damaged. The message names the mark.
pub fn open_mark<M: Message + Default>(mark: Mark, value: &[u8]) -> io::Result<M> {
    let damaged = |what: String| io::Error::new(io::ErrorKind::InvalidData, format!("mark {}: {what}", mark.name()));
    let payload =
        unseal(mark.name().as_bytes(), value).ok_or_else(|| damaged("the checksum doesn't match".to_owned()))?;
    codec::decode("mark", payload).map_err(|error| damaged(error.to_string()))
}

/// Puts a checksum of `place` and the payload before the payload.
pub fn seal(place: &[u8], payload: &[u8]) -> Bytes {
    let mut sealed = Vec::with_capacity(CHECKSUM_BYTES + payload.len());
    sealed.extend_from_slice(&checksum(place, payload).to_be_bytes());
    sealed.extend_from_slice(payload);
    sealed.into()
}

pub fn unseal<'a>(place: &[u8], sealed: &'a [u8]) -> Option<&'a [u8]> {
    let (sum, payload) = sealed.split_first_chunk::<CHECKSUM_BYTES>()?;
    (u32::from_be_bytes(*sum) == checksum(place, payload)).then_some(payload)
}

fn checksum(place: &[u8], payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(place);
    hasher.update(payload);
    hasher.finalize()
}
