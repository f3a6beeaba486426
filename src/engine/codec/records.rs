//! Packs the state's records into frames, which form the body of snapshots and backups.

use std::{
    io::{self, Read, Write},
    iter,
};

use bytes::{Buf, Bytes};
use prost::Message;
use ringfence_core::{State, snapshot::Record};
use ringfence_proto::{
    frames::{FrameReader, FrameWriter},
    storage as pb,
};

use crate::{record_from, record_to};

/// A frame is closed once its records reach this size, which is enough to compress well.
const FRAME_BYTES: usize = 256 << 10;

/// Spare capacity, so that a frame's last record usually fits without reallocation.
const LAST_BYTES: usize = 4 << 10;

/// The content of one frame.
pub struct Gathered {
    /// The records, each with a length prefix.
    pub raw: Vec<u8>,
    /// The number of records.
    pub records: u64,
}

/// Returns the records of a backup of this state, one frame at a time.
///
/// # Errors
/// See [`State::records`].
pub fn gathered(state: &State) -> impl Iterator<Item = io::Result<Gathered>> + Send + '_ {
    in_frames(state.backup_records())
}

pub(crate) fn in_frames(
    mut all: impl Iterator<Item = io::Result<Record>> + Send,
) -> impl Iterator<Item = io::Result<Gathered>> + Send {
    iter::from_fn(move || {
        let (mut raw, mut records) = (Vec::with_capacity(FRAME_BYTES + LAST_BYTES), 0);
        for record in all.by_ref() {
            let record = match record {
                Ok(record) => record,
                Err(error) => return Some(Err(error)),
            };
            // Writing to a vector can't fail.
            let _ = record_to(record).encode_length_delimited(&mut raw);
            records += 1;
            if raw.len() >= FRAME_BYTES {
                break;
            }
        }
        (records > 0).then_some(Ok(Gathered { raw, records }))
    })
}

/// Writes all records, and the end marker.
///
/// # Errors
/// Any I/O error, from writing or from reading spilled history.
pub fn write<W: Write>(frames: &mut FrameWriter<W>, state: &State) -> io::Result<()> {
    for gathered in in_frames(state.records()) {
        frames.write(&gathered?.raw)?;
    }
    frames.end()
}

/// Reads all records up to the end of the file, and restores the state from them.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] or [`io::ErrorKind::UnexpectedEof`] for a damaged file, or any
/// I/O error.
pub fn read<R: Read>(frames: &mut FrameReader<R>) -> io::Result<State> {
    let mut frame = Bytes::new();
    restore(|| {
        while !frame.has_remaining() {
            match frames.next_frame()? {
                Some(next) => frame = next,
                None => return Ok(None),
            }
        }
        let record = pb::StateRecord::decode_length_delimited(&mut frame);
        record.map(Some).map_err(|error| frames.damaged(&error.to_string()))
    })
    .and_then(|state| {
        if frame.has_remaining() {
            return Err(frames.damaged("records follow the last one"));
        }
        frames.expect_end()?;
        Ok(state)
    })
}

/// Restores a state from the records that `next` returns.
///
/// # Errors
/// As for [`read`].
pub fn restore(mut next: impl FnMut() -> io::Result<Option<pb::StateRecord>>) -> io::Result<State> {
    let mut error = None;
    let records = iter::from_fn(|| {
        let record: io::Result<Option<Record>> = next().and_then(|message| Ok(message.map(record_from).transpose()?));
        record.unwrap_or_else(|failed| {
            error = Some(failed);
            None
        })
    });
    // Fuse the iterator, because `restore` asks for another record after the trailer record, to
    // check that nothing follows the trailer.
    let state = State::restore(records.fuse());
    // If reading failed, report that error: it is the real cause if `restore` complains about
    // missing records.
    match error {
        Some(error) => Err(error),
        None => state.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error)),
    }
}
