//! Restores the backup of a running cluster into a new cluster. The new cluster has every write
//! that was acknowledged before the backup, repeats no fencing token, and keeps all sessions.

use std::{
    fs,
    path::{Path, PathBuf},
};

use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster,
    binaries::ringfenced,
    cli::Cli,
    load::Load,
    raw::{Raw, acquire, describe, put, text},
    wait::{until, within},
};
use ringfence_proto::v1::*;
use serde_json::Value;
use tempfile::TempDir;
use tokio_stream::StreamExt;

use crate::common::{add_learner_request, path};

const TTL_MS: u64 = 60_000;
/// The clock raises a normally founded cluster's revision by far more than this.
const JUMP: u64 = 1_000_000_000;

/// Returns a temporary directory and the path for a backup in it.
fn place() -> (TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("ringfence.backup");
    (directory, file)
}

/// Restores `file` into the only node of a new cluster, without starting it. Returns the cluster
/// and the restore's JSON report.
async fn restored(file: &Path) -> (TestCluster, Value) {
    let cluster = TestCluster::prepare(Cluster::builder().name("restored").nodes(1));
    let config = path(cluster.node(1).config()).to_owned();
    let output = ringfenced(&["restore", path(file), "--config", &config, "--json", "--lock-wait=0"]).await;
    assert!(output.status.success(), "{output:?}");
    (cluster, serde_json::from_slice(&output.stdout).unwrap())
}

async fn takes_a_lock(node: &mut Raw, name: &str) -> Claim {
    let session = node.open(TTL_MS).await.unwrap();
    node.try_lock(name, session).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_has_everything_and_greater_tokens() {
    let cluster = TestCluster::start(3).await;
    let load = Load::start(&cluster, 4).await;
    load.progress(5).await;
    let follower = cluster.follower().await;
    let mut node = cluster.raw(follower);
    let (holder, waiter) = (node.open(TTL_MS).await.unwrap(), node.open(TTL_MS).await.unwrap());
    let held = node.try_lock("held", holder).await.unwrap();
    let mut lock = node.lock.clone();
    let waiting = tokio::spawn(async move { lock.acquire(acquire("held", waiter)).await });
    node.until_waiting("held", 1).await;
    let before = node.put("before", "acknowledged").await.unwrap().header.unwrap().revision;
    let (_directory, file) = place();
    let cli = Cli::of(&cluster);
    let backup = cli.object(&["backup", path(&file)]).await;
    let revision = backup["revision"].as_u64().unwrap();
    assert!(revision >= before, "{backup}");
    assert_eq!(backup["cluster"], "test");
    assert_eq!(backup["bytes"].as_u64(), Some(fs::metadata(&file).unwrap().len()));
    assert_eq!(cli.object(&["backup", "inspect", path(&file)]).await, backup);
    assert!(!file.with_extension("backup.partial").exists());
    // The old cluster keeps running after the backup. The new cluster's tokens must also exceed the
    // tokens that the old cluster hands out in that time.
    load.progress(5).await;
    let last = takes_a_lock(&mut node, "later").await;
    node.put("after", "not in the backup").await.unwrap();
    waiting.abort();
    // Sessions that are closed now still exist in the backup.
    for session_id in [holder, waiter, last.session_id] {
        node.session.close(SessionCloseRequest { session_id, outcome: None }).await.unwrap();
    }
    load.check(&cluster).await;
    cluster.kill_all().await.unwrap();

    let (mut new, reported) = restored(&file).await;
    let jump = reported["revision_jump"].as_u64().unwrap();
    assert!(jump >= JUMP && reported["revision"] == revision + jump, "{reported}");
    assert!(reported["keys"].as_u64() < backup["keys"].as_u64(), "the claims that waited are gone: {reported}");
    new.start_node(1).await.unwrap();
    let mut node = new.raw(1);
    assert_eq!(node.get("before").await.unwrap().as_deref(), Some("acknowledged"));
    assert_eq!(node.get("after").await.unwrap(), None);
    // After the restore, the session starts with its full TTL, keeps its lock, and can be renewed.
    let session = node.session.describe(describe(holder)).await.unwrap().into_inner().session.unwrap();
    assert_eq!(session.ttl_ms, TTL_MS);
    assert!(node.owns("held", held.token).await.unwrap());
    let renewal = SessionRenewRequest { session_ids: vec![holder], ..Default::default() };
    let mut renewed = node.session.renew(tokio_stream::once(renewal)).await.unwrap().into_inner();
    let renewed = within("the renewal", renewed.next()).await.unwrap().unwrap();
    assert_eq!(renewed.renewals[0].ttl_ms, TTL_MS, "{renewed:?}");
    // The restore drops waiters, so they must request the lock again.
    assert_eq!(node.queue("held").await.unwrap().waiting, 0);
    assert!(takes_a_lock(&mut node, "fresh").await.token > last.token.max(revision + jump));
    // The old cluster's revisions are reported as compacted.
    let old = RangeRequest { revision, ..ringfence_harness::raw::get("before") };
    assert_eq!(ringfence_harness::raw::refusal(node.kv.range(old).await).1, "REVISION_COMPACTED");

    grow_to_three(&mut new).await;
    // The restored member is now one of three, and restarts from its data like any other member.
    new.node(1).kill().await.unwrap();
    until("the other two to go on", async || new.raw(2).put("without", "the founder").await).await;
    new.revive(1).await;
    for id in new.ids() {
        assert_eq!(new.raw(id).get("before").await.unwrap().as_deref(), Some("acknowledged"));
        assert_eq!(new.raw(id).get("without").await.unwrap().as_deref(), Some("the founder"));
    }
}

/// Adds two empty members and makes them voters, following docs/operations.md.
async fn grow_to_three(cluster: &mut TestCluster) {
    cluster.restart_with_join(1).await;
    for _ in 0..2 {
        let id = cluster.make_joining().unwrap();
        cluster.node(id).spawn().unwrap();
        cluster.raw(1).cluster.add_learner(add_learner_request(cluster, id)).await.unwrap();
        until("the new one to be promoted", async || {
            cluster.raw(1).cluster.promote(ClusterPromoteRequest { node_id: id, force: false }).await.map(drop)
        })
        .await;
    }
}

#[tokio::test]
async fn a_restored_member_starts_with_the_settings_of_its_restore() {
    let cluster = TestCluster::start(1).await;
    cluster.raw(1).put("k", "v").await.unwrap();
    let (_directory, file) = place();
    Cli::of(&cluster).text(&["backup", path(&file)]).await;
    // Leave `members` out, as the example in `ringfenced restore --help` does.
    let new = TestCluster::prepare(Cluster::builder().name("restored").nodes(1));
    let config = new.node(1).config();
    let mut settings: toml::Table = fs::read_to_string(config).unwrap().parse().unwrap();
    settings.remove("members").unwrap();
    fs::write(config, settings.to_string()).unwrap();
    let empty = ringfenced(&["--config", path(config)]).await;
    assert!(empty.status.code() == Some(3) && text(&empty.stderr).contains("members is missing"), "{empty:?}");
    let output = ringfenced(&["restore", path(&file), "--config", path(config)]).await;
    assert!(output.status.success(), "{output:?}");
    new.revive(1).await;
    assert_eq!(new.raw(1).get("k").await.unwrap().as_deref(), Some("v"));
}

#[tokio::test]
async fn a_damaged_or_truncated_backup_is_refused() {
    let (cluster, mut node) = TestCluster::single().await;
    for n in 0..50 {
        node.put(&format!("k{n}"), &"v".repeat(1000)).await.unwrap();
    }
    let (directory, file) = place();
    let cli = Cli::of(&cluster);
    cli.text(&["backup", path(&file)]).await;
    let whole = fs::read(&file).unwrap();
    let other = directory.path().join("other.backup");
    let new = TestCluster::prepare(Cluster::builder().name("restored").nodes(1));
    let config = path(new.node(1).config()).to_owned();
    let refused = async |bytes: &[u8]| {
        fs::write(&other, bytes).unwrap();
        let failure = cli.fails(3, &["backup", "inspect", path(&other)]).await;
        assert_eq!(failure["error"], "BACKUP_DAMAGED", "{failure}");
        let output = ringfenced(&["restore", path(&other), "--config", &config]).await;
        let said = text(&output.stderr);
        assert!(output.status.code() == Some(3) && said.contains(path(&other)), "{output:?}");
        assert!(!new.node(1).data().exists(), "nothing is begun");
    };
    for length in [0, 4, 8, 20, whole.len() / 2, whole.len() - 8, whole.len() - 1] {
        refused(&whole[..length]).await;
    }
    for at in [0, 9, 14, 30, whole.len() / 2, whole.len() - 1] {
        let mut changed = whole.clone();
        changed[at] ^= 0x10;
        refused(&changed).await;
    }
    refused(&[&whole[..], b"x"].concat()).await;
}

#[tokio::test]
async fn a_packed_backup_is_not_called_damaged() {
    let new = TestCluster::prepare(TestCluster::steady(1).name("new"));
    let (cli, config) = (Cli::of(&new), path(new.node(1).config()));
    let (_directory, file) = place();
    let backup = fs::read(crate::common::BACKUP).unwrap();
    let mut gzip = Vec::new();
    std::io::copy(&mut flate2::read::GzEncoder::new(&backup[..], flate2::Compression::fast()), &mut gzip).unwrap();
    let tar = [format!("{:\0<257}{:\0<255}", "RF.backup", "ustar").as_bytes(), &backup].concat();
    let zip = [b"PK\x03\x04", &backup[..]].concat();
    for (bytes, cause) in [(gzip, "compressed with gzip"), (tar, "a tar archive"), (zip, "a zip archive")] {
        fs::write(&file, bytes).unwrap();
        let failure = cli.fails(3, &["backup", "inspect", path(&file)]).await;
        let output = ringfenced(&["restore", path(&file), "--config", config]).await;
        assert_eq!(output.status.code(), Some(3), "{output:?}");
        for said in [failure.to_string(), text(&output.stderr)] {
            assert!(said.contains(cause) && said.contains("unpack it") && !said.contains("earlier backup"), "{said}");
        }
    }
}

#[tokio::test]
async fn existing_files_and_data_are_not_replaced() {
    let cluster = TestCluster::start(1).await;
    let (directory, file) = place();
    let cli = Cli::of(&cluster);
    let first = cli.object(&["backup", path(&file)]).await;
    cluster.raw(1).put("k", "v").await.unwrap();
    assert_eq!(cli.fails(2, &["backup", path(&file)]).await["error"], "FILE_EXISTS");
    assert_eq!(cli.object(&["backup", "inspect", path(&file)]).await, first);
    let second = cli.object(&["backup", path(&file), "--force"]).await;
    assert_ne!(second["revision"], first["revision"]);
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);

    // A restore also refuses a directory that isn't empty, and refuses to reuse the old cluster's
    // name.
    let (new, _) = restored(&file).await;
    let config = path(new.node(1).config()).to_owned();
    let again = ringfenced(&["restore", path(&file), "--config", &config]).await;
    assert_eq!(again.status.code(), Some(3));
    assert!(text(&again.stderr).contains("is not empty"), "{again:?}");
    let same = TestCluster::prepare(Cluster::builder().nodes(1));
    let same = ringfenced(&["restore", path(&file), "--config", path(same.node(1).config())]).await;
    assert_eq!(same.status.code(), Some(3));
    assert!(text(&same.stderr).contains("another name") || text(&same.stderr).contains("otherwise"), "{same:?}");
    let three = TestCluster::prepare(Cluster::builder().name("restored").nodes(3).setting("found_without", "3"));
    let three = ringfenced(&["restore", path(&file), "--config", path(three.node(1).config())]).await;
    assert_eq!(three.status.code(), Some(2), "{three:?}");
}

#[tokio::test]
async fn a_member_streams_two_backups_at_a_time() {
    let (cluster, mut node) = TestCluster::single().await;
    // Write more than fits into the buffers of a client that doesn't read.
    let mut noise = 1_u64;
    for n in 0..24 {
        let large: Vec<u8> = std::iter::repeat_with(|| {
            noise ^= noise << 13;
            noise ^= noise >> 7;
            noise ^= noise << 17;
            noise as u8
        })
        .take(1_000_000)
        .collect();
        let request = PutRequest { value: large.into(), ..put(&format!("k{n}"), "") };
        node.kv.put(request).await.unwrap();
    }
    let open = async || cluster.raw(1).cluster.backup(ClusterBackupRequest {}).await;
    let (first, second) = (open().await.unwrap(), open().await.unwrap());
    assert_eq!(ringfence_harness::raw::refusal(open().await.map(drop)).1, "BACKUPS_RUNNING");
    drop(first);
    until("the departed client's backup slot to be free", async || open().await.map(drop)).await;
    // A client that keeps reading gets the whole backup.
    let mut chunks = second.into_inner();
    let mut complete = false;
    while let Some(chunk) = within("a chunk", chunks.next()).await {
        complete = chunk.unwrap().complete;
    }
    assert!(complete);
}
