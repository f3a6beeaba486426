//! What is read of files and entries, as functions that take any bytes: for fuzzers
//! (`scripts/fuzz`), and for the test that goes on trying what they have found. None may panic,
//! whatever it is given; what it makes of it must hold together.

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

/// Messages, each with its length before it, as far as there are any.
pub fn messages<M: Message + Default>(mut bytes: &[u8]) -> impl Iterator<Item = M> {
    std::iter::from_fn(move || if bytes.is_empty() { None } else { M::decode_length_delimited(&mut bytes).ok() })
}

/// Entries as they stand in the log, applied one after another.
pub fn log_entries(bytes: &[u8]) {
    let mut state = State::default();
    for message in messages::<pb::Entry>(bytes) {
        if let Ok(entry) = entry_from(&Bytes::from(message.encode_to_vec())) {
            apply(&mut state, &entry);
        }
    }
    survives_a_snapshot(&state);
}

/// Backup files: the bytes as a file, as the records of one, whose frames are right, and as the
/// database of an etcd.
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

/// A file whose frames are right.
pub fn framed(magic: &[u8; 8], header: &[u8], records: &[u8]) -> Vec<u8> {
    let written = FrameWriter::new(Vec::new(), magic).and_then(|mut frames| {
        frames.write(header)?;
        frames.write(records)?;
        frames.end()?;
        Ok(std::mem::take(frames.out()))
    });
    written.unwrap_or_default()
}

/// Applies an entry, and looks whether the state still holds together.
pub fn apply(state: &mut State, entry: &Entry) {
    let outcome = state.apply(entry);
    assert_eq!(outcome.replies.len(), entry.requests.len(), "one reply a request");
    assert_eq!(state.verify_invariants(), Ok(()));
}

/// A state that was built from anything comes back from its own snapshot.
pub fn survives_a_snapshot(state: &State) {
    let mut written: Vec<pb::StateRecord> = Vec::new();
    for gathered in records::in_frames(state.records()).flatten() {
        written.extend(messages::<pb::StateRecord>(&gathered.raw));
    }
    let mut written = written.into_iter();
    let read = records::restore(|| Ok(written.next()));
    match read {
        Ok(read) => assert_eq!(read.read(&Stats), state.read(&Stats), "the same state"),
        Err(error) => panic!("a snapshot of its own is refused: {error}"),
    }
}
