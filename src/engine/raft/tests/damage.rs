//! Tests data directories that lost some of their files. Each such directory must either be
//! refused, be treated as empty, or still contain everything that its member acknowledged. The
//! server and `check` must reach the same verdict.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    sync::Arc,
};

use openraft::RaftLogReader;
use ringfence_consensus::Membership as _;

use super::{
    fixtures::{open_disk, scratch},
    harness::*,
};
use crate::{
    DataPlace, StartError,
    membership::participation::{Participation, Stage},
    offline::check,
    storage::log_store::scan::Scan,
    types::{LogId, Vote},
};

/// The path prefixes of the files in a data directory that hold data.
const PARTS: [&str; 5] = ["log/db", "log/conf", "log/snap.", "log.synced", "snapshots/"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Harm {
    Delete,
    Empty,
    Truncate,
    /// Replaces the files with those of another member.
    Replace,
}

/// Maps each file's relative path to its length and its contents, without trailing zeros.
#[derive(Clone, PartialEq)]
struct Image(BTreeMap<String, (u64, Arc<[u8]>)>);

impl Image {
    fn of(directory: &Path) -> Self {
        let mut files = BTreeMap::new();
        let mut folders = vec![directory.to_owned()];
        while let Some(folder) = folders.pop() {
            for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
                if path.is_dir() {
                    folders.push(path);
                    continue;
                }
                let bytes = fs::read(&path).unwrap();
                let pages = bytes.chunks(4096).rposition(|page| page != &[0; 4096][..page.len()]);
                let used = pages.map_or(0, |last| bytes.len().min((last + 1) * 4096));
                let name = path.strip_prefix(directory).unwrap().to_str().unwrap().to_owned();
                files.insert(name, (bytes.len() as u64, bytes[..used].into()));
            }
        }
        Self(files)
    }

    fn write(&self, directory: &Path) {
        for (name, (length, bytes)) in &self.0 {
            let path = directory.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let mut file = File::create(path).unwrap();
            file.write_all(bytes).unwrap();
            file.set_len(*length).unwrap();
        }
    }

    fn harm(&mut self, part: &str, harm: Harm, other: &Self) {
        for (name, (_, bytes)) in self.0.extract_if(.., |name, _| name.starts_with(part)).collect::<Vec<_>>() {
            // The database ends with zeros, so halving its length might remove no data.
            let half = ((bytes.len() / 2) as u64, bytes[..bytes.len() / 2].into());
            match harm {
                Harm::Empty => self.0.insert(name, (0, [].into())),
                Harm::Truncate => self.0.insert(name, half),
                Harm::Delete | Harm::Replace => None,
            };
        }
        if harm == Harm::Replace {
            self.0.extend(other.clone().0.into_iter().filter(|(name, _)| name.starts_with(part)));
        }
    }
}

/// The outcome of starting a member on a directory.
#[derive(Debug, PartialEq)]
enum Start {
    Refused,
    OfAnotherNode,
    Waits,
    Votes { vote: Option<Vote>, last: Option<LogId> },
}

async fn start(directory: &Path) -> Start {
    let mut disk = match open_disk(1, DataPlace::Directory(directory.into())) {
        Ok(disk) => disk,
        Err(StartError::Damaged { place, .. }) if Path::new(&place).starts_with(directory) => return Start::Refused,
        Err(StartError::OtherNode { .. }) => return Start::OfAnotherNode,
        Err(error) => panic!("{error}"),
    };
    let start = if Participation::open(&disk).await.unwrap().stage() == Stage::Blank {
        Start::Waits
    } else {
        let covered = disk.snapshots.current().and_then(|(meta, _)| meta.last_log_id);
        let entries = disk.log.try_get_log_entries(0..).await.unwrap();
        let first = entries.first().map_or(0, |first| first.log_id.index);
        assert!(first <= covered.map_or(0, |covered| covered.index + 1), "entries before {first} are missing");
        let last = entries.last().map(|last| last.log_id).max(covered);
        Start::Votes { vote: disk.log.read_vote().await.unwrap(), last }
    };
    disk.log.close().await;
    start
}

/// Returns the directories of members 1 and 2 of a cluster. Member 2 has missed the last writes.
async fn members(snapshot_bytes: u64, snapshot_entries: u64) -> (Image, Image) {
    let plan = Plan { snapshot_bytes, snapshot_entries, keep_entries: 0, ..Plan::on_sled(3) };
    let mut nodes = plan.start_cluster().await;
    for n in 0..40 {
        let index = propose(&nodes, vec![put(&format!("k{n}"), "v")]).await;
        applied(&nodes[0], index).await;
        if n == 30 {
            applied(&nodes[1], index).await;
            nodes.remove(1).stop().await;
        }
    }
    until("the log is purged", || snapshot_entries > 40 || nodes[0].node.status().purged > 0).await;
    stop_all(nodes).await;
    (Image::of(&plan.disks.directory(1)), Image::of(&plan.disks.directory(2)))
}

async fn try_every_subset(snapshot_bytes: u64, snapshot_entries: u64) {
    let (own, other) = members(snapshot_bytes, snapshot_entries).await;
    let intact = scratch();
    own.write(intact.path());
    let intact = start(intact.path()).await;
    assert!(matches!(intact, Start::Votes { vote: Some(_), last: Some(last) } if last.index >= 40), "{intact:?}");
    for harm in [Harm::Delete, Harm::Empty, Harm::Truncate, Harm::Replace] {
        for subset in 1..1_u32 << PARTS.len() {
            let parts: Vec<&str> = (0..).zip(PARTS).filter(|(bit, _)| subset >> bit & 1 == 1).map(|p| p.1).collect();
            let mut image = own.clone();
            parts.iter().for_each(|part| image.harm(part, harm, &other));
            let (directory, copies) = (scratch(), scratch());
            image.write(directory.path());
            let report = check::check(directory.path(), copies.path()).unwrap();
            let found = start(directory.path()).await;
            let case = format!("{harm:?} {parts:?}: {found:?}, {report:?}");
            // Skip this comparison for another member's directory: the offline check doesn't know
            // which member to expect.
            if found != Start::OfAnotherNode {
                let verdict = (found == Start::Refused, found == Start::Waits);
                assert_eq!((report.refused, report.unused), verdict, "{case}");
            }
            match found {
                Start::Votes { .. } => assert_eq!(found, intact, "{case}"),
                Start::Waits => assert!(harm == Harm::Delete && parts.contains(&"log/db"), "{case}"),
                Start::OfAnotherNode => assert_eq!(report.node, 2, "{case}"),
                Start::Refused => {
                    let kept = scratch();
                    image.write(kept.path());
                    let [image, after] = [&kept, &directory].map(|place| Image::of(place.path()));
                    assert!(after == image, "the refusal changed files: {case}");
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_combination_of_damaged_files_with_a_complete_log() {
    try_every_subset(64 << 20, 1000).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_combination_of_damaged_files_with_a_purged_log() {
    try_every_subset(1 << 20, 10).await;
}

async fn stopped_in_memory() -> Plan {
    let plan = Plan { snapshot_entries: 10, keep_entries: 0, ..Plan::in_memory(1) };
    let nodes = plan.start_cluster().await;
    let wait = async {
        while nodes[0].node.status().purged == 0 {
            propose(&nodes, vec![put("k", "old")]).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(120), wait).await.expect("the log is purged");
    stop_all(nodes).await;
    plan
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_simulated_disk_gets_the_same_verdict() {
    let plan = stopped_in_memory().await;
    let disk = plan.disks.disk(1);
    let copy = disk.copy();
    disk.lose_log();
    let error = super::harness::start(plan.settings(1)).await.err().unwrap().to_string();
    assert!(error.contains("log: it is empty, although snapshots exist"), "{error}");
    disk.roll_back_to(&copy);
    disk.lose_snapshots();
    let error = super::harness::start(plan.settings(1)).await.err().unwrap().to_string();
    assert!(error.contains("no whole snapshot covers"), "{error}");
    disk.roll_back_to(&copy);
    let running = plan.start(1).await;
    assert_eq!(value(&running, "k").unwrap(), "old");
    running.stop().await;
}

/// Without the stored commit index, a restarted member wouldn't know that the last write was
/// committed, and a rolled-back majority could replace that write without raising an alarm.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_member_stores_that_its_last_entry_is_committed() {
    let plan = Plan::in_memory(3);
    let nodes = plan.start_cluster().await;
    let index = propose(&nodes, vec![put("k", "last")]).await;
    let durable = |id| Scan::of(&plan.disks.disk(id).copy().open()).unwrap();
    let is_marked = |scan: Scan| scan.end() >= Some(index) && scan.committed == scan.last;
    until("the mark on every disk", || (1..=3).map(durable).all(is_marked)).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_directory_is_deleted_stops() {
    let plan = Plan::on_sled(1);
    let nodes = plan.start_cluster().await;
    propose(&nodes, vec![put("k", "v")]).await;
    fs::remove_dir_all(plan.disks.directory(1)).unwrap();
    let ending = tokio::time::timeout(PATIENCE, nodes[0].node.failed()).await.unwrap();
    assert!(ending.message.contains("deleted or moved while this member ran"), "{ending:?}");
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_stops_at_a_folder_that_arrives_late_and_changes_nothing_in_it() {
    let (real, _) = members(1 << 20, 10).await;
    for part in ["", "log", "snapshots"] {
        let plan = Plan { snapshot_entries: 2, keep_entries: 0, ..Plan::on_sled(1) };
        let (directory, bare) = (plan.disks.directory(1), plan.disks.directory(2));
        let link = if part.is_empty() { directory.clone() } else { directory.join(part) };
        fs::create_dir_all(link.parent().unwrap()).and(fs::create_dir_all(&bare)).unwrap();
        std::os::unix::fs::symlink(&bare, &link).unwrap();
        let nodes = plan.start_cluster().await;
        propose(&nodes, vec![put("k", "v")]).await;

        let (volume, draft) = (scratch(), link.with_extension("link"));
        real.write(volume.path());
        std::os::unix::fs::symlink(volume.path().join(part), &draft).unwrap();
        fs::rename(draft, &link).unwrap();
        nodes[0].node.snapshot().await;
        let ending = tokio::time::timeout(PATIENCE, nodes[0].node.failed()).await.unwrap();
        assert!(ending.message.contains("another folder has appeared there"), "{ending:?}");
        stop_all(nodes).await;
        assert!(Image::of(volume.path()) == real, "{part}");
    }
}

#[test]
fn the_server_and_the_check_name_snapshots_that_cant_be_listed() {
    let (directory, copies) = (scratch(), scratch());
    let file = directory.path().join("snapshots");
    fs::write(&file, "").unwrap();
    let Err(start) = open_disk(1, DataPlace::Directory(directory.path().into())) else { panic!("the server starts") };
    let check = check::check(directory.path(), copies.path()).unwrap_err();
    for message in [start.to_string(), check.to_string()] {
        assert!(message.starts_with(&format!("{}: ", file.display())), "{message}");
    }
}

#[test]
fn a_link_to_an_unmounted_volume_is_named_and_is_no_damage() {
    for name in ["log", "log/db", "log/conf", "log.synced", "snapshots"] {
        let (directory, volume) = (scratch(), scratch());
        let start = || open_disk(1, DataPlace::Directory(directory.path().into())).map(drop);
        let check = || check::check(directory.path(), scratch().path());
        start().unwrap();
        let link = directory.path().join(name);
        let (unmounted, mounted) = (volume.path().join("unmounted"), volume.path().join("mounted"));
        fs::rename(&link, &unmounted).unwrap();
        std::os::unix::fs::symlink(&mounted, &link).unwrap();

        let cause = format!("{}: it links to {}, which is missing", link.display(), mounted.display());
        for message in [start().unwrap_err().to_string(), check().unwrap_err().to_string()] {
            assert!(message.starts_with(&cause), "{message}");
        }
        fs::rename(&unmounted, &mounted).unwrap();
        assert_eq!(check().unwrap().damage, [], "{name}");
        start().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_directory_tells_a_damaged_member_file_from_an_unreadable_one() {
    let (mut image, other) = members(64 << 20, 1000).await;
    image.harm("log/db", Harm::Empty, &other);
    let directory = scratch();
    image.write(directory.path());
    let refusal = || open_disk(1, DataPlace::Directory(directory.path().into())).map(drop).unwrap_err();
    let file = directory.path().join(".member");
    fs::write(&file, "no member").unwrap();
    let damaged = refusal();
    assert!(matches!(&damaged, StartError::Damaged { place, .. } if Path::new(place) != file), "{damaged}");
    fs::remove_file(&file).unwrap();
    fs::create_dir(&file).unwrap();
    let unreadable = refusal();
    assert!(matches!(&unreadable, StartError::Io { path, .. } if *path == file), "{unreadable}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_unused_directory_is_searched_for_misplaced_data() {
    let [used, new] = [scratch(), scratch()];
    let start = |directory: &Path| open_disk(1, DataPlace::Directory(directory.into())).map(drop);
    members(64 << 20, 1000).await.0.write(used.path());
    for directory in [&used, &new] {
        fs::create_dir(directory.path().join("copy")).unwrap();
        fs::write(directory.path().join("copy/log.synced"), "").unwrap();
    }
    start(used.path()).unwrap();
    assert!(matches!(start(new.path()), Err(StartError::Misplaced { .. })));
    assert!(!new.path().join("log").exists(), "a new log would be in the way of the files");
}

#[test]
fn only_an_interrupted_repair_needs_its_member_file() {
    for (has_log, has_evidence, starts) in [(false, false, true), (true, true, true), (false, true, false)] {
        let directory = scratch();
        let start = || open_disk(1, DataPlace::Directory(directory.path().into())).map(drop);
        if has_log {
            start().unwrap();
        }
        if has_evidence {
            fs::create_dir_all(directory.path().join(".damaged/earlier")).unwrap();
        }
        fs::write(directory.path().join(".member"), "no member").unwrap();
        assert_eq!(start().is_ok(), starts, "log: {has_log}, evidence: {has_evidence}");
    }
}

fn snapshot_files(plan: &Plan, id: u64, suffix: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(plan.disks.directory(id).join("snapshots")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|file| file.to_string_lossy().ends_with(suffix)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_replaces_a_damaged_snapshot_that_a_follower_needs() {
    // Snapshots are built only when this test requests one, so no build is in progress while the
    // test damages the files.
    let plan = Plan { keep_entries: 0, ..Plan::on_sled(3) };
    let mut nodes = plan.start_cluster().await;
    let behind = propose(&nodes, vec![put("k", "old")]).await;
    applied(&nodes[2], behind).await;
    nodes.remove(2).stop().await;
    for _ in 0..3 {
        let index = propose(&nodes, vec![put("k", "new")]).await;
        for running in &nodes {
            applied(running, index).await;
            running.node.snapshot().await;
            until("the snapshot is written", || running.node.status().snapshot >= index).await;
        }
    }
    until("the logs are purged", || nodes.iter().all(|running| running.node.status().purged > behind + 1)).await;
    for file in [1, 2].into_iter().flat_map(|id| snapshot_files(&plan, id, ".snapshot")) {
        fs::write(file, "rotten").unwrap();
    }
    nodes.push(plan.start(3).await);
    until("the follower has caught up", || value(&nodes[2], "k").is_some_and(|value| value == "new")).await;
    leader(&nodes).await;
    let kept = || {
        let evidence = [1, 2].map(|id| plan.disks.directory(id).join(".damaged"));
        let findings = evidence.iter().filter_map(|folder| fs::read_dir(folder).ok()).flatten();
        let folders = findings.filter_map(|finding| fs::read_dir(finding.unwrap().path().join("snapshots")).ok());
        Vec::from_iter(folders.flatten().map(|file| fs::read(file.unwrap().path()).unwrap()))
    };
    let is_cleared = |id| snapshot_files(&plan, id, ".damaged").is_empty();
    until("the evidence has moved", || !kept().is_empty() && [1, 2].into_iter().all(is_cleared)).await;
    assert!(kept().iter().all(|bytes| bytes == b"rotten"));
    stop_all(nodes).await;
}
