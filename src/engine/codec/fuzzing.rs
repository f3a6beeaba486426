//! Fuzz targets, which feed arbitrary bytes to the decoders for files and log entries. The fuzzers
//! (`scripts/fuzz`) call these targets, and so does the test that replays the fuzzers' saved
//! inputs. No input may cause a panic, and every decoded state must keep its invariants.

use std::io;

use bytes::Bytes;
use prost::Message;
use ringfence_core::{Entry, State, query::Stats};
use ringfence_proto::{
    backup::{self as layout, inspect},
    frames::FrameWriter,
    storage as pb,
};
use sha2::{Digest, Sha256};

use crate::{backup, backup_etcd, entry_from, records};

/// Decodes length-prefixed messages, up to the first invalid one.
pub fn messages<M: Message + Default>(mut bytes: &[u8]) -> impl Iterator<Item = M> {
    std::iter::from_fn(move || if bytes.is_empty() { None } else { M::decode_length_delimited(&mut bytes).ok() })
}

/// Decodes the bytes as log entries, and applies them in order.
pub fn log_entries(bytes: &[u8]) {
    let mut state = State::default();
    for message in messages::<pb::Entry>(bytes) {
        if let Ok(entry) = entry_from(&Bytes::from(message.encode_to_vec())) {
            apply(&mut state, &entry);
        }
    }
    survives_a_snapshot(&state);
}

/// Decodes the bytes in three ways: as a backup file, as the records inside a correctly framed
/// backup, and as an etcd database.
pub fn backups(bytes: &[u8]) {
    let _ = (backup::read(bytes), inspect(bytes));
    let header = pb::BackupHeader { format: layout::FORMAT, ..pb::BackupHeader::default() };
    let file = framed(layout::MAGIC, &header.encode_to_vec(), bytes);
    let _ = inspect(&file[..]);
    if let Ok((_, state)) = backup::read(&file[..])
        && let Ok(restored) = state.restored_from_backup(1000)
    {
        survives_a_snapshot(&restored);
    }
    let digested = [bytes, &Sha256::digest(bytes)].concat();
    if let Ok(found) = backup_etcd::read(io::Cursor::new(digested))
        && let Ok(restored) = found.state.restored_from_backup(1000)
    {
        survives_a_snapshot(&restored);
    }
}

/// Wraps a header and records in valid frames.
pub fn framed(magic: &[u8; 8], header: &[u8], records: &[u8]) -> Vec<u8> {
    let written = FrameWriter::new(Vec::new(), magic).and_then(|mut frames| {
        frames.write(header)?;
        frames.write(records)?;
        frames.end()?;
        Ok(std::mem::take(frames.out()))
    });
    written.unwrap_or_default()
}

/// Applies an entry, and checks the state's invariants.
pub fn apply(state: &mut State, entry: &Entry) {
    let outcome = state.apply(entry);
    assert_eq!(outcome.replies.len(), entry.requests.len(), "each request has one reply");
    assert_eq!(state.verify_invariants(), Ok(()));
}

/// Checks that a state survives a round trip through its own snapshot.
pub fn survives_a_snapshot(state: &State) {
    let mut written: Vec<pb::StateRecord> = Vec::new();
    for gathered in records::in_frames(state.records()).flatten() {
        written.extend(messages::<pb::StateRecord>(&gathered.raw));
    }
    let mut written = written.into_iter();
    let read = records::restore(|| Ok(written.next()));
    match read {
        Ok(read) => assert_eq!(read.read(&Stats), state.read(&Stats), "the same state"),
        Err(error) => panic!("the state's own snapshot is refused: {error}"),
    }
}
