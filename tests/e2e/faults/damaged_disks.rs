//! Members whose disks return wrong bytes. `tests/compat/disks` tries each kind of file and harm.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use ringfence_cluster::{Builder, Cluster};
use ringfence_harness::{
    TestCluster, binaries,
    cli::Cli,
    http,
    load::{Load, TURNS},
    wait::{poll, until},
};
use serde_json::Value;

use crate::common::{files, path};

const CANNOT_START: Option<i32> = Some(3);

/// A value that is easy to find in the database's file.
pub(super) fn marked(key: &str) -> String {
    format!("the-value-of-{key}-is-easy-to-find")
}

/// Starts a cluster in which each member has applied the keys `a`, `b` and `c`.
async fn filled(builder: Builder) -> TestCluster {
    let cluster = TestCluster::of(builder).await;
    let client = cluster.client().await;
    for key in ["a", "b", "c"] {
        client.kv().put(key, marked(key)).await.unwrap();
    }
    for id in cluster.ids() {
        expect_all_keys(&cluster, id).await;
    }
    cluster
}

async fn expect_all_keys(cluster: &TestCluster, id: u64) {
    for key in ["a", "b", "c"] {
        let found = until("the member to serve", async || cluster.raw(id).get(key).await).await;
        assert_eq!(found, Some(marked(key)), "member {id}");
    }
}

/// Flips a bit in each copy of the key's entry, because sled may have written it several times.
pub(super) fn damage_entry(directory: &Path, key: &str) {
    let (database, value) = (directory.join("log/db"), marked(key));
    let (bytes, file) = (fs::read(&database).unwrap(), File::options().write(true).open(&database).unwrap());
    let places: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(value.as_bytes())).collect();
    assert!(!places.is_empty(), "the log lacks {key}");
    for at in places {
        file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
    }
    file.sync_all().unwrap();
}

/// Reads the log and the snapshots that lie directly in `directory`.
fn data_files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let read = |file: PathBuf| {
        let name = file.strip_prefix(directory).unwrap().to_owned();
        let is_data = ["log", "log.synced", "snapshots"].iter().any(|part| name.starts_with(part));
        is_data.then(|| (name, fs::read(&file).unwrap()))
    };
    files(directory).into_iter().filter_map(read).collect()
}

async fn until_alarms(cluster: &TestCluster, id: u64, kinds: &[&str]) {
    let what = format!("member {id} to raise {kinds:?}");
    cluster.until_status(id, &what, |status| status.alarms.iter().map(|alarm| &alarm.kind).eq(kinds)).await;
}

async fn until_exit(cluster: &TestCluster, id: u64) -> String {
    cluster.node(id).ended(Duration::from_secs(120)).await.unwrap();
    let said = cluster.node(id).log_tail(5);
    assert_eq!(cluster.node(id).exit_code(), CANNOT_START, "{said}");
    said
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_starts_on_damage_keeps_the_files_and_returns_once_a_day() {
    let cluster = filled(TestCluster::steady(3)).await;
    let (load, id) = (Load::start(&cluster, 2).await, cluster.follower().await);
    let (node, evidence) = (cluster.node(id), cluster.node(id).data().join(".damaged"));
    node.kill().await.unwrap();
    damage_entry(node.data(), "b");
    let damaged = data_files(node.data());
    cluster.revive(id).await;
    expect_all_keys(&cluster, id).await;
    until_alarms(&cluster, id, &["repaired"]).await;
    let is_counted = |member: &Value| member["damage_findings"] == 1 && member["damage_repairs"] == 1;
    let shows_it = |status: &Value| status["members"].as_array().unwrap().iter().any(is_counted);
    Cli::of(&cluster).until_prints(&["cluster", "status"], shows_it).await;
    let folders: Vec<PathBuf> = fs::read_dir(&evidence).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(folders.len() == 1 && data_files(&folders[0]) == damaged, "{folders:?}");
    assert!(fs::read_to_string(folders[0].join("finding.txt")).unwrap().contains("log/db"));
    load.progress(TURNS).await;

    node.kill().await.unwrap();
    fs::remove_file(node.data().join("log.synced")).unwrap();
    node.spawn().unwrap();
    assert!(until_exit(&cluster, id).await.contains("within a day"));
    fs::remove_dir_all(&evidence).unwrap();
    cluster.revive(id).await;
    until_alarms(&cluster, id, &["repaired"]).await;
    fs::remove_dir_all(&evidence).unwrap();
    until_alarms(&cluster, id, &[]).await;
    load.check(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_majority_keeps_its_files_and_names_the_way_out() {
    let cluster = filled(TestCluster::steady(3)).await;
    // The leader goes on calling them, but can commit nothing.
    let followers = cluster.others(cluster.leader().await);
    cluster.kill(followers.clone()).await;
    let damage = |id: u64| {
        damage_entry(cluster.node(id).data(), "b");
        (id, data_files(cluster.node(id).data()))
    };
    let damaged: Vec<_> = followers.iter().copied().map(damage).collect();
    cluster.spawn(followers);
    for (id, damaged) in damaged {
        let said = until_exit(&cluster, id).await;
        assert!(said.contains("log/db") && said.contains("restore"), "{said}");
        assert!(data_files(cluster.node(id).data()) == damaged && !cluster.node(id).data().join(".damaged").exists());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repair_leaves_alone_the_files_that_were_copied_in_while_it_waited() {
    let other = filled(Cluster::builder().name("other").nodes(1)).await;
    other.kill([1]).await;
    let cluster = filled(TestCluster::steady(3)).await;
    let id = cluster.follower().await;
    let node = cluster.node(id);
    node.kill().await.unwrap();
    damage_entry(node.data(), "b");
    for running in cluster.others(id) {
        cluster.node(running).pause().await.unwrap();
    }
    cluster.spawn([id]);
    cluster.until_logged(id, "has started on damaged files").await;
    // rsync also writes each file anew, and renames it.
    for name in ["log/db", "log.synced", ".member"] {
        fs::rename(other.node(1).data().join(name), node.data().join(name)).unwrap();
    }
    let copied = data_files(node.data());
    for running in cluster.others(id) {
        cluster.node(running).resume().await.unwrap();
    }
    node.ended(Duration::from_secs(120)).await.unwrap();
    assert!(data_files(node.data()) == copied && !node.data().join(".damaged").exists(), "{}", node.log_tail(5));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_setting_turns_the_repair_off() {
    let cluster = filled(TestCluster::steady(3).setting("self_repair", false)).await;
    let id = cluster.follower().await;
    cluster.kill([id]).await;
    damage_entry(cluster.node(id).data(), "b");
    cluster.spawn([id]);
    assert!(until_exit(&cluster, id).await.contains("self_repair is off"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_members_write_their_damaged_files_anew_and_show_that() {
    let cluster = filled(TestCluster::steady(3).setting("scrub_interval_ms", 300).http()).await;
    cluster.ids().into_iter().for_each(|id| damage_entry(cluster.node(id).data(), "b"));
    for id in cluster.ids() {
        until_alarms(&cluster, id, &["repaired"]).await;
    }
    let is_shown = |member: &Value| {
        member["damage_findings"] == 1 && member["damage_repairs"] == 1 && member["files_checked_wall_ms"].is_u64()
    };
    let all_are_shown = |status: &Value| status["members"].as_array().unwrap().iter().all(is_shown);
    Cli::of(&cluster).until_prints(&["cluster", "status"], all_are_shown).await;
    let metrics = async || http::ask(cluster.node(1).http_address().unwrap(), "GET", "/metrics").await.unwrap().body;
    poll("the metrics to count the repair", metrics, |text| text.contains("\nringfence_damage_repairs_total 1\n"))
        .await;

    cluster.kill(cluster.ids()).await;
    for id in cluster.ids() {
        let (code, said) = binaries::run_server(&["check", path(cluster.node(id).data())]).await;
        assert_eq!(code, Some(0), "{said}");
    }
    cluster.spawn(cluster.ids());
    for id in cluster.ids() {
        expect_all_keys(&cluster, id).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_whose_log_is_deleted_as_the_leader_dies_mends_it_and_elects() {
    let cluster = filled(Cluster::builder().nodes(3)).await;
    let leader = cluster.leader().await;
    let survivors = cluster.others(leader);
    let damaged = cluster.node(survivors[0]);
    // The paused member can't mend its log before the election.
    damaged.pause().await.unwrap();
    fs::remove_file(damaged.data().join("log/db")).unwrap();
    cluster.kill([leader]).await;
    damaged.resume().await.unwrap();
    until("a write", async || cluster.raw(survivors[1]).put("d", "after").await).await;
    assert!(damaged.data().join("log/db").exists(), "the member has acknowledged a write into its deleted log");
    until_alarms(&cluster, survivors[0], &["repaired"]).await;
    cluster.kill(survivors.clone()).await;
    cluster.spawn([leader, survivors[0]]);
    let found = until("the member to serve", async || cluster.raw(survivors[0]).get("d").await).await;
    assert_eq!(found.as_deref(), Some("after"));
}

#[tokio::test]
async fn a_repair_ends_only_when_all_deleted_files_are_back() {
    let cluster = filled(Cluster::builder().nodes(1).setting("snapshot_entries", 100)).await;
    let data = cluster.node(1).data();
    let snapshot_index = async || {
        cluster.raw(1).put("k", "v").await.unwrap();
        cluster.raw(1).status().await.unwrap().snapshot_index
    };
    poll("a snapshot", snapshot_index, |index| *index > 0).await;
    let token = fs::read(data.join(".machine-token")).unwrap();
    let has_history = async || data.join(".lock-history").exists();
    poll("the lock history", has_history, |exists| *exists).await;
    cluster.node(1).pause().await.unwrap();
    ["log", "snapshots"].iter().for_each(|folder| fs::remove_dir_all(data.join(folder)).unwrap());
    let others = ["lock", "log.synced", ".member", ".machine-token", ".lock-history"];
    others.iter().for_each(|file| fs::remove_file(data.join(file)).unwrap());
    cluster.node(1).resume().await.unwrap();
    until_alarms(&cluster, 1, &["repaired"]).await;
    assert!(data.join(".member").exists() && File::open(data.join("lock")).unwrap().try_lock().is_err());
    let missing = async || Vec::from_iter(others.into_iter().filter(|file| !data.join(file).exists()));
    poll("all files to return", missing, |missing| missing.is_empty()).await;
    assert_eq!(fs::read(data.join(".machine-token")).unwrap(), token);
    cluster.kill([1]).await;
    cluster.spawn([1]);
    expect_all_keys(&cluster, 1).await;
}

#[tokio::test]
async fn a_restore_names_the_gap_in_a_damaged_log_and_passes_it_only_on_request() {
    let old = filled(Cluster::builder().nodes(1)).await;
    old.kill([1]).await;
    damage_entry(old.node(1).data(), "b");
    old.spawn([1]);
    assert!(until_exit(&old, 1).await.contains("no other voter"));
    for (flags, last) in [(&[][..], None), (&["--skip-missing"], Some(marked("c")))] {
        let new = TestCluster::prepare(Cluster::builder().name("new").nodes(1));
        let arguments = [&["restore", path(old.node(1).data()), "--config", path(new.node(1).config())], flags];
        let (code, said) = binaries::run_server(&arguments.concat()).await;
        assert!(code == Some(0) && said.contains("writes are missing"), "{said}");
        new.revive(1).await;
        let mut node = new.raw(1);
        let found = [node.get("a").await.unwrap(), node.get("b").await.unwrap(), node.get("c").await.unwrap()];
        assert_eq!(found, [Some(marked("a")), None, last], "{said}");
    }
}
