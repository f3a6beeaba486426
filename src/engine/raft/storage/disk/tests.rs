//! Tests the identity with which a member starts, and when it repairs itself.

use openraft::storage::RaftLogStorage as _;
use ringfence_core::State;
use ringfence_proto::storage::repair::Step;

use super::*;
use crate::{
    MemoryDisk,
    storage::backends::disk::create,
    tests::fixtures::{CLUSTER, blank, log_id, open_disk, scratch, settings, voters_since},
    types::{Flushed, SnapshotMeta},
};

const OWN: (u32, u64, u64, u64) = (FORMAT, CLUSTER, 1, 7);

fn place(directory: &Path) -> DataPlace {
    DataPlace::Directory(directory.into())
}

/// Gives a directory the member file of [`OWN`].
fn write_member_file(directory: &Path, step: Step) {
    let (format, cluster, node, instance) = OWN;
    let file = MemberFile::new(Held::open(directory).unwrap(), &Ok(None));
    file.accept(&pb::Identity { format, cluster, node, instance, ..Default::default() });
    file.note_voters(&voters_since(log_id(1, 1)));
    file.note_repair(pb::Repair { step: step.into(), ..Default::default() }).unwrap();
}

async fn owner(disk: &Disk) -> (u32, u64, u64, u64) {
    let identity = disk.identity.get().await;
    assert_ne!(identity.disk, 0, "a new log has a disk id");
    (identity.format, identity.cluster, identity.node, identity.instance)
}

#[tokio::test]
async fn only_an_unfinished_repair_gives_an_empty_log_the_member_files_identity() {
    for (step, expected) in [(Step::Moved, OWN), (Step::Done, (file_format(0), CLUSTER, 1, 0))] {
        let directory = scratch();
        write_member_file(directory.path(), step);
        assert_eq!(owner(&open_disk(1, place(directory.path())).unwrap()).await, expected, "{step:?}");
    }
}

#[test]
fn only_a_possible_founder_refuses_strange_files() {
    for (joins, step, starts) in [(false, Step::Done, false), (true, Step::Done, true), (false, Step::Moved, true)] {
        let directory = scratch();
        write_member_file(directory.path(), step);
        fs::write(directory.path().join("backup.tar"), "data").unwrap();
        let settings = NodeSettings { joins, ..settings(1, place(directory.path())) };
        assert_eq!(open(&settings, Arc::default(), &Progress::default()).is_ok(), starts, "{joins}, {step:?}");
    }
}

#[test]
fn a_log_without_an_identity_counts_as_unused() {
    let directory = scratch();
    create(&directory.path().join("log"), 512 << 10).unwrap();
    fs::write(directory.path().join("backup.tar"), "data").unwrap();
    assert!(matches!(open_disk(1, place(directory.path())), Err(StartError::NotEmpty { .. })));
}

#[tokio::test]
async fn a_damaged_member_waits_for_its_repair_unless_that_is_off() {
    let directory = scratch();
    write_member_file(directory.path(), Step::Done);
    fs::write(directory.path().join("log.synced"), "the log is missing").unwrap();
    let off = NodeSettings { self_repair: false, ..settings(1, place(directory.path())) };
    let refusal = open(&off, Arc::default(), &Progress::default()).map(drop).unwrap_err();
    assert!(refusal.to_string().contains(&Refusal::Off.to_string()), "{refusal}");
    let disk = open_disk(1, place(directory.path())).unwrap();
    assert!(disk.waiting_repair().is_some());
    assert_eq!(owner(&disk).await, OWN);
}

#[test]
fn only_a_newer_format_is_refused() {
    let settings = settings(1, place(Path::new("data")));
    let is_read = |format| {
        let identity = pb::Identity { format, cluster: CLUSTER, node: 1, ..Default::default() };
        expect_own(&identity, &settings, Path::new("data")).is_ok()
    };
    assert_eq!([FORMAT - 1, FORMAT, FORMAT + 1].map(is_read), [true, true, false]);
}

#[tokio::test]
async fn the_log_keeps_the_entries_after_the_snapshot_before_the_newest() {
    let mut disk = open_disk(1, DataPlace::Memory(MemoryDisk::new())).unwrap();
    disk.log.append((0..10).map(|index| blank(log_id(1, index))), Flushed::noop()).await.unwrap();
    for index in [3, 7] {
        let meta = SnapshotMeta { last_log_id: Some(log_id(1, index)), last_membership: voters_since(log_id(1, 0)) };
        disk.snapshots.write(&meta, &State::default()).unwrap();
        disk.follow_snapshot().await;
    }
    disk.log.purge(log_id(1, 7)).await.unwrap();
    assert_eq!(disk.log.purged(), Some(3));
}
