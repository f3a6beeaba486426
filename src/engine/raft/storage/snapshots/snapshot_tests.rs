use std::{
    io::{Read, Write},
    sync::Arc,
};

use ringfence_core::{Command, Entry, Op, OpenSession, Put, SessionId, State, Txn, query::Stats};

use super::{
    KEEP, SUFFIX, Snapshots,
    files::{Files, RealFiles},
    format,
};
use crate::{MemoryDisk, storage::held::Held, tests::fixtures::log_id, types::SnapshotMeta};

const CLUSTER: u64 = 7;

fn state(keys: usize) -> State {
    let mut state = State::default();
    let open = Command::OpenSession(OpenSession::new(SessionId(5), 10_000, "test"));
    let puts = (0..keys).map(|n| {
        let put = Put::new(format!("key{n}"), vec![n as u8; 50]);
        Command::Txn(Txn { then: vec![Op::Put(put)], ..Txn::default() }).into()
    });
    let requests = std::iter::once(open.into()).chain(puts).collect();
    let outcome = state.apply(&Entry { clock_ms: 1, wall_ms: 2, requests });
    assert!(outcome.replies.iter().all(Result::is_ok), "{:?}", outcome.replies);
    state
}

fn meta(index: u64) -> SnapshotMeta {
    SnapshotMeta { last_log_id: Some(log_id(3, index)), ..SnapshotMeta::default() }
}

fn hash(state: &State) -> u64 {
    state.read(&Stats).unwrap().hash
}

fn written(state: &State) -> Vec<u8> {
    let mut bytes = Vec::new();
    format::write(&mut bytes, CLUSTER, &meta(9), state).unwrap();
    bytes
}

#[test]
fn a_snapshot_reads_back_as_written() {
    for keys in [0, 1, 20_000] {
        let state = state(keys);
        let bytes = written(&state);
        let (read_meta, read) = format::read(&mut bytes.as_slice(), CLUSTER).unwrap();
        assert_eq!(read_meta, meta(9));
        assert_eq!(hash(&read), hash(&state));
        assert!(read.records().map(Result::unwrap).eq(state.records().map(Result::unwrap)));
    }
}

#[test]
fn torn_and_changed_files_are_refused() {
    let bytes = written(&state(5));
    for length in 0..bytes.len() {
        assert!(format::read(&mut &bytes[..length], CLUSTER).is_err(), "cut to {length} of {}", bytes.len());
    }
    for at in 0..bytes.len() {
        for bit in 0..8 {
            let mut changed = bytes.clone();
            changed[at] ^= 1 << bit;
            assert!(format::read(&mut changed.as_slice(), CLUSTER).is_err(), "bit {bit} of byte {at}");
        }
    }
    let mut longer = bytes.clone();
    longer.push(0);
    assert!(format::read(&mut longer.as_slice(), CLUSTER).is_err());
    assert!(!format::is_of_other_cluster(&format::read(&mut &bytes[1..], CLUSTER).unwrap_err()));
    assert!(format::is_of_other_cluster(&format::read(&mut bytes.as_slice(), CLUSTER + 1).unwrap_err()));
}

fn both() -> Vec<(Arc<dyn Files>, Option<tempfile::TempDir>)> {
    let directory = tempfile::tempdir().unwrap();
    let real = RealFiles::open(&Held::open(directory.path()).unwrap()).unwrap();
    vec![(Arc::new(MemoryDisk::new().open()), None), (Arc::new(real), Some(directory))]
}

fn contents(files: &dyn Files, name: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    files.open(name).unwrap().0.read_to_end(&mut bytes).unwrap();
    bytes
}

#[test]
fn two_snapshots_are_kept_and_the_older_replaces_a_damaged_one() {
    for (files, _directory) in both() {
        let (snapshots, refused) = Snapshots::open(files.clone(), CLUSTER, &Default::default()).unwrap();
        assert!(refused.is_empty() && snapshots.current().is_none());
        let states: Vec<State> = (1..=4).map(state).collect();
        for (state, index) in states.iter().zip(1..) {
            snapshots.write(&meta(index * 10), state).unwrap();
        }
        assert_eq!(files.list().unwrap().len(), KEEP);
        assert_eq!(snapshots.previous_covered(), Some(30));
        // An interrupted write leaves a file that isn't a snapshot.
        files.create("9.tmp").unwrap().sync().unwrap();

        let (snapshots, refused) = Snapshots::open(files.clone(), CLUSTER, &Default::default()).unwrap();
        assert!(refused.is_empty(), "{refused:?}");
        assert_eq!(snapshots.current().unwrap().0, meta(40));
        snapshots.remove_unfinished().unwrap();
        assert!(files.list().unwrap().iter().all(|name| name.ends_with(SUFFIX)));

        let newest = files.list().unwrap().into_iter().max().unwrap();
        let mut bytes = contents(&*files, &newest);
        *bytes.last_mut().unwrap() ^= 1;
        write_file(&*files, &newest, &bytes);

        let (snapshots, refused) = Snapshots::open(files.clone(), CLUSTER, &Default::default()).unwrap();
        assert_eq!(refused.len(), 1, "{refused:?}");
        assert_eq!(refused[0].0, newest);
        let (current, file) = snapshots.current().unwrap();
        assert_eq!(current, meta(30));
        assert_eq!(hash(&snapshots.install(&current, file).unwrap()), hash(&states[2]));
        // Writing the next snapshot sets the damaged one aside.
        snapshots.write(&meta(50), &states[3]).unwrap();
        assert!(!files.list().unwrap().contains(&newest));
        assert_eq!(contents(&*files, &format!("{newest}.1.damaged")), bytes);
    }
}

fn write_file(files: &dyn Files, name: &str, bytes: &[u8]) {
    let mut file = files.create(name).unwrap();
    file.write_all(bytes).unwrap();
    file.sync().unwrap();
}

#[test]
fn a_file_that_was_set_aside_is_reported_and_counted_apart_until_it_is_removed() {
    for (files, _directory) in both() {
        write_file(&*files, "1.snapshot.1.damaged", &[0; 5]);
        write_file(&*files, "2.snapshot", &[0; 7]);
        let (snapshots, _) = Snapshots::open(files.clone(), CLUSTER, &Default::default()).unwrap();
        assert_eq!(snapshots.take_findings().len(), 2);
        assert_eq!((snapshots.set_aside_bytes(), snapshots.other_bytes()), (5, 7));

        snapshots.write(&meta(3), &state(1)).unwrap();
        assert!(!snapshots.has_damage());
        assert_eq!((snapshots.set_aside_bytes(), snapshots.other_bytes()), (12, 0));
        snapshots.remove_set_aside().unwrap();
        assert_eq!((snapshots.set_aside_bytes(), files.list().unwrap().len()), (0, 1));
    }
}

#[test]
fn a_snapshot_that_was_just_read_names_its_instance() {
    let files = Arc::new(MemoryDisk::new().open());
    let open = || Snapshots::open(files.clone(), CLUSTER, &Default::default()).unwrap().0;
    let mut state = state(1);
    state.apply(&Entry { requests: vec![Command::SetInstance { instance: 42 }.into()], ..Entry::default() });
    open().write(&meta(1), &state).unwrap();
    assert_eq!(open().current().unwrap().1.instance(), Some(42));
}

#[test]
fn a_file_that_appears_later_is_neither_listed_nor_removed() {
    let directory = tempfile::tempdir().unwrap();
    let files = Arc::new(RealFiles::open(&Held::open(directory.path()).unwrap()).unwrap());
    let (snapshots, _) = Snapshots::open(files.clone(), CLUSTER, &Default::default()).unwrap();
    let stranger = directory.path().join("snapshots/0.snapshot");
    std::fs::write(&stranger, "of another history").unwrap();
    for index in 1..=3 {
        snapshots.write(&meta(index), &state(1)).unwrap();
    }
    assert!(stranger.exists() && files.list().unwrap().len() == KEEP);
    assert_eq!(directory.path().join("snapshots").read_dir().unwrap().count(), KEEP + 1);
}

/// A member names its own snapshots only after their sync, so such a file is an operator's copy.
#[test]
fn a_snapshot_that_only_the_page_cache_has_is_refused() {
    let disk = MemoryDisk::new();
    let files = Arc::new(disk.open());
    let (snapshots, _) = Snapshots::open(files.clone(), CLUSTER, &Default::default()).unwrap();
    snapshots.write(&meta(1), &state(1)).unwrap();
    snapshots.write(&meta(2), &state(2)).unwrap();
    let newest = files.list().unwrap().into_iter().max().unwrap();
    let bytes = contents(&*files, &newest);

    let mut copy = files.create(&newest).unwrap();
    copy.write_all(&bytes).unwrap();
    disk.fail_syncs(true);
    copy.sync().unwrap_err();
    disk.fail_syncs(false);
    assert_eq!(contents(&*files, &newest), bytes, "the cache has it");

    let (snapshots, refused) = Snapshots::open(files, CLUSTER, &Default::default()).unwrap();
    assert_eq!(Vec::from_iter(refused.into_iter().map(|(name, _)| name)), [newest]);
    assert_eq!(snapshots.current().unwrap().0, meta(1));
}

#[test]
fn a_received_snapshot_counts_only_once_installed() {
    for (files, _directory) in both() {
        let (snapshots, _) = Snapshots::open(files.clone(), CLUSTER, &Default::default()).unwrap();
        snapshots.write(&meta(1), &state(1)).unwrap();
        let sent = written(&state(3));

        let mut half = snapshots.begin().unwrap();
        half.add(&sent[..sent.len() / 2]).unwrap();
        assert!(half.receive().is_err());
        assert_eq!(files.list().unwrap().len(), 1, "the half is left behind");

        let mut whole = snapshots.begin().unwrap();
        whole.add(&sent).unwrap();
        let (received, file) = whole.receive().unwrap();
        drop(file);
        assert_eq!(files.list().unwrap().len(), 1, "what isn't installed is left behind");

        let mut whole = snapshots.begin().unwrap();
        whole.add(&sent).unwrap();
        let (_, file) = whole.receive().unwrap();
        assert_eq!(hash(&snapshots.install(&received, file).unwrap()), hash(&state(3)));
        assert_eq!(snapshots.current().unwrap().0, meta(9));
        assert_eq!(files.list().unwrap().len(), 1, "the older ones stay");
    }
}
