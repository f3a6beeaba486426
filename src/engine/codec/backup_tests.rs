use std::io;

use prost::Message;
use ringfence_core::{
    Claim, Command, Entry, Op, OpenSession, Put, Request, SessionId, State, Txn, levels::LEVEL_NEWEST, query::Stats,
};
use ringfence_proto::{
    backup::{FORMAT, MAGIC, inspect},
    frames::FrameWriter,
    storage::BackupHeader,
};

use super::{Origin, begin, gathered, read};

/// A backup of [`state`] in format 1.
const GOLDEN: &[u8] = include_bytes!("../../../tests/data/golden/format-1.backup");

fn state() -> State {
    let mut state = State::default();
    let open = |id| Command::OpenSession(OpenSession::new(SessionId(id), 10_000, "test"));
    let claim = |id| Command::Claim(Claim::new("lock", SessionId(id)));
    let put = Command::Txn(Txn { then: vec![Op::Put(Put::new("k", "v"))], ..Txn::default() });
    let requests = [open(5), open(6), put, claim(5), claim(6)].map(Request::from).to_vec();
    let outcome = state.apply(&Entry { clock_ms: 1, wall_ms: 2, requests });
    assert!(outcome.replies.iter().all(Result::is_ok), "{:?}", outcome.replies);
    state
}

fn written(state: &State) -> Vec<u8> {
    let origin = Origin { cluster: 7, cluster_name: "test".to_owned(), node: 3, taken_wall_ms: 99, stale: false };
    let mut frames = begin(origin, state).unwrap();
    for gathered in gathered(state).map(Result::unwrap) {
        frames.write(&gathered.raw).unwrap();
    }
    frames.end().unwrap();
    std::mem::take(frames.out())
}

#[test]
fn a_backup_reads_back_with_the_same_state_and_counts() {
    let state = state();
    let bytes = written(&state);
    let (header, read) = read(bytes.as_slice()).unwrap();
    assert_eq!(read.read(&Stats), state.read(&Stats));
    assert_eq!((header.cluster, header.cluster_name.as_str(), header.node), (7, "test", 3));
    assert_eq!((header.revision, header.keys, header.sessions, header.queues), (3, 3, 2, 1));
    let summary = inspect(bytes.as_slice()).unwrap();
    assert_eq!((summary.header, summary.claims), (header, 2));
    assert_eq!((summary.bytes, summary.checksum), (bytes.len() as u64, crc32fast::hash(&bytes)));
}

#[test]
fn a_backup_with_etcds_padding_and_digest_is_readable() {
    let state = state();
    let mut bytes = written(&state);
    bytes.resize(bytes.len().next_multiple_of(512), 0);
    assert!(read(bytes.as_slice()).is_err(), "without its digest it isn't whole");
    bytes.extend([7; 32]);
    assert_eq!(read(bytes.as_slice()).unwrap().1.read(&Stats), state.read(&Stats));
    assert_eq!(inspect(bytes.as_slice()).unwrap().bytes, bytes.len() as u64);
    let digest = bytes.len() - 32;
    bytes[digest - 1] = 1;
    assert!(read(bytes.as_slice()).is_err(), "it isn't filled up with zeros");
}

#[test]
fn torn_and_changed_files_are_refused() {
    let bytes = written(&state());
    let refused = |bytes: &[u8], what: &str| {
        assert!(read(bytes).is_err(), "{what} is restored");
        assert!(inspect(bytes).is_err(), "{what} passes the inspection");
    };
    for length in 0..bytes.len() {
        refused(&bytes[..length], &format!("cut to {length} of {}", bytes.len()));
    }
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 1 << (at % 8);
        refused(&changed, &format!("a change of byte {at}"));
    }
    refused(&[&bytes[..], b"x"].concat(), "a byte more");
}

#[test]
fn format_1_stays_readable() {
    let (header, state) = read(GOLDEN).unwrap();
    assert_eq!(header.format, 1);
    assert_eq!(state.verify_invariants(), Ok(()));
    let summary = inspect(GOLDEN).unwrap();
    assert_eq!((summary.header.keys, summary.header.sessions, summary.claims), (3, 2, 2));
    let stats = state.restored_from_backup(1000).unwrap().read(&Stats).unwrap();
    assert_eq!((stats.revision, stats.keys), (header.revision + 1000, 2));
}

#[test]
fn a_newer_format_is_verified_but_not_restored() {
    let mut frames = FrameWriter::new(Vec::new(), MAGIC).unwrap();
    let header = BackupHeader { format: FORMAT + 1, ..BackupHeader::default() };
    frames.write(&header.encode_to_vec()).unwrap();
    frames.write(b"what only a newer version can read").unwrap();
    frames.end().unwrap();
    let bytes = std::mem::take(frames.out());
    let error = read(bytes.as_slice()).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::Unsupported);
    assert_eq!(error.to_string(), "it has format 7, and this version reads format 6");
    let summary = inspect(bytes.as_slice()).unwrap();
    assert_eq!((summary.header, summary.bytes), (header, bytes.len() as u64));
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        assert!(inspect(changed.as_slice()).is_err() && inspect(&bytes[..at]).is_err(), "byte {at}");
    }
}

#[test]
fn a_backup_has_a_format_that_the_last_release_reads() {
    let mut state = state();
    let raise = Command::RaiseLevel { level: LEVEL_NEWEST };
    state.apply(&Entry { clock_ms: 1, wall_ms: 2, requests: vec![raise.into()] });
    let (header, read) = read(written(&state).as_slice()).unwrap();
    assert_eq!((header.format, read.read(&Stats).unwrap().level), (3, 4));
}
