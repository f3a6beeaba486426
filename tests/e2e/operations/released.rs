//! This version opens the data directories and backups of released versions, and loses nothing.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster, binaries,
    cli::Cli,
    raw::text,
    wait::until,
    zookeeper::{Zk, get},
};
use ringfence_proto::v1::ClusterPromoteRequest;
use ringfence_raft::DataPlace;
use ringfence_server::{Server, config::Settings};
use ringfence_zookeeper_wire::{Request, Response};
use serde_json::{Value, json};

use crate::common::add_learner_request;

const DAY_MS: u64 = 86_400_000;

const LEVEL_1: &str = "628441e";
const LEVEL_2: &str = "72fe5b4";
const LEVEL_3: &str = "c3e6907";
const LEVEL_4: &str = "3c850d2";
const LEVEL_5: &str = "083166d";
const VERSION_0_4: &str = "fc67b27";
const VERSION_0_5: &str = "652fe21";
const VERSION_0_6: &str = "bc4774d";
const VERSION_0_7: &str = "05cffee";
const VERSION_0_8: &str = "a65caa8";
const VERSION_0_9: &str = "f9f6ffd";

fn stored(commit: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../data/released").join(commit).join(name)
}

fn one_node(name: &str) -> TestCluster {
    TestCluster::prepare(Cluster::builder().name(name).nodes(1).zookeeper().setting("snapshot_entries", 100))
}

/// Gives member 1 the sample's directory.
fn unpack(commit: &str, cluster: &TestCluster) {
    let home = cluster.node(1).data().parent().unwrap();
    let mut unpack = Command::new("python3");
    let unpacked =
        unpack.args(["-m", "tarfile", "-e"]).arg(stored(commit, "member.tar.gz")).arg(home).output().unwrap();
    assert!(unpacked.status.success(), "{unpacked:?}");
}

async fn started_on_directory(commit: &str) -> TestCluster {
    let cluster = one_node("released");
    unpack(commit, &cluster);
    cluster.revive(1).await;
    cluster
}

async fn restored(commit: &str) -> TestCluster {
    let cluster = one_node("restored");
    cluster.restore(1, stored(commit, "cluster.backup")).await;
    cluster.revive(1).await;
    cluster
}

fn stored_objects(commit: &str, name: &str) -> Vec<Value> {
    let lines = std::fs::read_to_string(stored(commit, name)).unwrap();
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn assert_same_keys(commit: &str, keys: &[Value]) {
    let expected = stored_objects(commit, "keys.jsonl");
    assert_eq!(keys.len(), expected.len());
    for (key, expected) in keys.iter().zip(&expected) {
        for (field, value) in expected.as_object().unwrap() {
            assert_eq!(&key[field], value, "{field} of {key}");
        }
    }
}

/// Checks that the cluster has the data of the sample that was recorded at feature level 1. New
/// tokens must be greater than `revision`.
async fn answers_with_the_same(cluster: &TestCluster, revision: u64) {
    let cli = Cli::of(cluster);
    let keys = cli.objects(&["kv", "list"]).await;
    assert_same_keys(LEVEL_1, &keys);
    let sessions = cli.objects(&["session", "list"]).await;
    assert_eq!(sessions.len(), 4);
    assert!(sessions.iter().all(|session| session["ttl_ms"] == DAY_MS), "{sessions:?}");
    let mut node = cluster.raw(1);
    for (name, token) in [("held", 70), ("chief", 71), ("pool", 72)] {
        assert!(node.owns(name, token).await.unwrap(), "{name}");
    }
    assert_eq!(cli.object(&["elect", "leader", "chief"]).await["leader"]["value"], "anna");
    let session = node.open(60_000).await.unwrap();
    assert!(node.try_lock("fresh", session).await.unwrap().token > revision);
}

#[tokio::test]
async fn a_members_directory() {
    let cluster = started_on_directory(LEVEL_1).await;
    assert_eq!(cluster.raw(1).versions_since_compaction("config/colour").await, ["green", "blue"]);
    answers_with_the_same(&cluster, 174).await;
}

#[tokio::test]
async fn a_backup() {
    let cluster = restored(LEVEL_1).await;
    answers_with_the_same(&cluster, 1_000_000_174).await;
}

#[tokio::test]
async fn a_directory_and_a_backup_of_level_2() {
    for cluster in [started_on_directory(LEVEL_2).await, restored(LEVEL_2).await] {
        let (cli, token) = (Cli::of(&cluster), cluster.node(1).data().join(".machine-token"));
        let ask =
            async |words: &[&str]| cli.objects(&[&["--credentials", token.to_str().unwrap()], words].concat()).await;
        assert_same_keys(LEVEL_2, &ask(&["kv", "list"]).await);
        assert_eq!(ask(&["session", "list"]).await.len(), 4);
        let pool = &ask(&["lock", "show", "pool"]).await[0];
        assert!(pool["permits"] == 3 && pool["owners"][0]["token"] == 159 && pool["owning"] == 2, "{pool}");
        assert_eq!(ask(&["elect", "leader", "chief"]).await[0]["leader"]["value"], "anna");
        let users = ask(&["user", "list"]).await;
        assert!(users[0]["user"] == "alice" && users[1]["roles"][0] == "app", "{users:?}");
        assert!(cluster.raw(1).get("config/colour").await.is_err(), "the rules are still enforced");
    }
}

/// Reads a ZooKeeper node, and returns it in the format of `nodes.jsonl`.
async fn node(zk: &mut Zk, path: &str) -> Value {
    let Ok(Response::Data(data, stat)) = zk.call(get(path, false)).await else { panic!("{path} can't be read") };
    let Ok(Response::Acl(acl, _)) = zk.call(Request::GetAcl { path: path.into() }).await else { panic!("{path}") };
    json!({
        "path": path,
        "data": data.map(|data| text(&data)),
        "stat": {
            "czxid": stat.czxid, "mzxid": stat.mzxid, "pzxid": stat.pzxid, "ctime": stat.ctime, "mtime": stat.mtime,
            "version": stat.version, "cversion": stat.cversion, "aversion": stat.aversion,
            "ephemeralOwner": stat.owner, "dataLength": stat.data_length, "numChildren": stat.children,
        },
        // The sample lists only the user of a `digest` id, so drop the hash.
        "acl": acl.iter().map(|entry| json!([entry.perms, entry.scheme, entry.id.split(':').next()])).collect::<Vec<_>>(),
    })
}

#[tokio::test]
async fn a_directory_and_a_backup_of_level_3() {
    for cluster in [started_on_directory(LEVEL_3).await, restored(LEVEL_3).await] {
        let cli = Cli::of(&cluster);
        assert_same_keys(LEVEL_3, &cli.objects(&["kv", "list"]).await);
        assert_eq!(cli.objects(&["session", "list"]).await.len(), 4);
        for (name, token) in [("held", 145), ("chief", 152)] {
            assert!(cluster.raw(1).owns(name, token).await.unwrap(), "{name}");
        }
        let mut zk = Zk::open(&cluster, 1).await;
        for expected in stored_objects(LEVEL_3, "nodes.jsonl") {
            assert_eq!(node(&mut zk, expected["path"].as_str().unwrap()).await, expected);
        }
    }
}

/// Checks a sample that has one waiter, which a restore drops.
async fn keeps_keys_and_owners<const N: usize>(commit: &str, waiter: u64, owners: [(&str, u64); N]) {
    let (started, restored) = (started_on_directory(commit).await, restored(commit).await);
    let mut keys = Cli::of(&started).objects(&["kv", "list"]).await;
    assert_same_keys(commit, &keys);
    keys.retain(|key| key["create_revision"] != waiter);
    assert_eq!(Cli::of(&restored).objects(&["kv", "list"]).await, keys);
    for cluster in [started, restored] {
        for (name, token) in owners {
            assert!(cluster.raw(1).owns(name, token).await.unwrap(), "{name}");
        }
    }
}

#[tokio::test]
async fn a_directory_and_a_backup_of_level_4() {
    keeps_keys_and_owners(LEVEL_4, 130, [("held", 128), ("chief", 129), ("plain", 131)]).await;
}

#[tokio::test]
async fn a_directory_and_a_backup_of_level_5() {
    keeps_keys_and_owners(LEVEL_5, 138, [("early", 6), ("held", 137), ("chief", 139)]).await;
}

#[tokio::test]
async fn directories_and_backups_with_the_claims_of_lock_hold() {
    keeps_keys_and_owners(VERSION_0_4, 131, [("early", 3), ("held", 130), ("chief", 132)]).await;
    keeps_keys_and_owners(VERSION_0_5, 133, [("forced", 4), ("held", 132), ("chief", 134)]).await;
}

#[tokio::test]
async fn a_directory_with_large_chunks_and_its_backup() {
    keeps_keys_and_owners(VERSION_0_6, 121, [("held", 120), ("chief", 122)]).await;
}

#[tokio::test]
async fn a_directory_and_a_backup_of_version_0_7() {
    keeps_keys_and_owners(VERSION_0_7, 125, [("held", 124), ("chief", 126)]).await;
}

#[tokio::test]
async fn a_directory_and_a_backup_of_version_0_8() {
    keeps_keys_and_owners(VERSION_0_8, 125, [("held", 124), ("chief", 126)]).await;
}

#[tokio::test]
async fn a_directory_with_authors_and_its_backup() {
    keeps_keys_and_owners(VERSION_0_9, 125, [("held", 124), ("chief", 126)]).await;

    // A backup has no authors.
    let cluster = started_on_directory(VERSION_0_9).await;
    let versions = Cli::of(&cluster).objects(&["kv", "history", "config/colour"]).await;
    let anonymous = json!({"cause": "client", "user": null, "address": "127.0.0.1", "machine_token": false});
    assert_eq!(versions.len(), 2);
    assert!(versions.iter().all(|version| version["author"] == anonymous), "{versions:?}");
}

#[tokio::test]
async fn a_lock_history() {
    for (version, token, ended, holder) in
        [(VERSION_0_5, 3, "expired", "billing 3"), (VERSION_0_6, 123, "gave_up", "billing 4")]
    {
        let cluster = started_on_directory(version).await;
        let history = Cli::of(&cluster).object(&["lock", "history", "lost"]).await;
        let hold = &history["holds"][0];
        assert!(hold["token"] == token && hold["ended"] == ended && hold.to_string().contains(holder), "{history}");
    }
}

/// Grows a sample to three stopped voters. Servers in this process stand in for its release, and
/// keep the cluster at `level`.
async fn grown(commit: &str, level: u32) -> TestCluster {
    let cluster = TestCluster::prepare(TestCluster::steady(3).name("released"));
    unpack(commit, &cluster);
    let (code, said) =
        binaries::run_server(&["readdress", "--config", cluster.node(1).config().to_str().unwrap()]).await;
    assert_eq!(code, Some(0), "{said}");
    let mut servers = Vec::new();
    for node in cluster.nodes() {
        let [client, peer] = [node.client_address(), node.peer_address()].map(|address| address.parse().unwrap());
        let mut settings = Settings::new("released", node.id(), client, peer, DataPlace::Directory(node.data().into()));
        settings.join = true;
        settings.node.level = level;
        servers.push(Server::start(settings).await.unwrap());
    }
    for id in [2, 3] {
        let learner = add_learner_request(&cluster, id);
        until("a learner", async || cluster.raw(1).cluster.add_learner(learner.clone()).await).await;
        let voter = ClusterPromoteRequest { node_id: id, ..Default::default() };
        until("a voter", async || cluster.raw(1).cluster.promote(voter).await).await;
    }
    for id in cluster.ids() {
        cluster.until_status(id, "the sample's level", |status| status.cluster_level == level).await;
    }
    futures::future::join_all(servers.iter().map(Server::stop)).await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_of_three_old_members_rise_to_level_5_and_no_further() {
    for (commit, level, token) in [(LEVEL_1, 1, 70), (LEVEL_4, 4, 128), (VERSION_0_8, 5, 124)] {
        let cluster = grown(commit, level).await;
        cluster.spawn([2]);
        cluster.until_status(2, "the replayed log", |status| status.cluster_level == level).await;
        let stale = Cli::plain(&cluster.node(2).endpoint()).objects(&["kv", "list", "--stale"]).await;
        assert_same_keys(commit, &stale);

        cluster.spawn([1]);
        for id in [1, 2] {
            cluster.wait_node(id).await.unwrap();
            let status = cluster.raw(id).status().await.unwrap();
            assert_eq!(status.cluster_level, 5, "{commit}: the silent member may run version 0.8");
            let mut node = cluster.raw(id);
            assert!(until("a read", async || node.owns("held", token).await).await);
            let session = until("a session", async || node.open(60_000).await).await;
            let name = format!("fresh {id}");
            assert!(until("a lock", async || node.try_lock(&name, session).await).await.token > token);
        }

        cluster.revive(3).await;
        cluster.level().await;
        assert!(until("a read", async || cluster.raw(3).owns("held", token).await).await);
    }
}
