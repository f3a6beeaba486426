//! The state's records in frames: the larger part of a snapshot, and of a backup.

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

/// Bytes of records that a frame gathers before it is closed: enough to compress well.
const FRAME_BYTES: usize = 256 << 10;

/// With so many more the last record of a frame fits, too, unless it is a large one.
const LAST_BYTES: usize = 4 << 10;

/// What one frame holds.
pub struct Gathered {
    /// Records, each behind its length.
    pub raw: Vec<u8>,
    /// How many.
    pub records: u64,
}

/// The records of a backup of this state, gathered for one frame after the other.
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
            // A vector always has room.
            let _ = record_to(record).encode_length_delimited(&mut raw);
            records += 1;
            if raw.len() >= FRAME_BYTES {
                break;
            }
        }
        (records > 0).then_some(Ok(Gathered { raw, records }))
    })
}

/// Writes all records, and the end of the file.
///
/// # Errors
/// What the disk says, also of history that was spilled.
pub fn write<W: Write>(frames: &mut FrameWriter<W>, state: &State) -> io::Result<()> {
    for gathered in in_frames(state.records()) {
        frames.write(&gathered?.raw)?;
    }
    frames.end()
}

/// Reads all records to the end of the file, and the state that they say.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] or [`io::ErrorKind::UnexpectedEof`] if they can't be right; else
/// what the disk says.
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

/// The state that these records say.
///
/// # Errors
/// As [`read`].
pub fn restore(mut next: impl FnMut() -> io::Result<Option<pb::StateRecord>>) -> io::Result<State> {
    let mut error = None;
    let records = iter::from_fn(|| {
        let record: io::Result<Option<Record>> = next().and_then(|message| Ok(message.map(record_from).transpose()?));
        record.unwrap_or_else(|failed| {
            error = Some(failed);
            None
        })
    });
    // After its last record the state asks for one more, to be told that there is none.
    let state = State::restore(records.fuse());
    // What failed here is the cause of what the state then finds missing.
    match error {
        Some(error) => Err(error),
        None => state.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error)),
    }
}
