//! Rescuing a cluster with a restore. The data of the only surviving member become a new cluster,
//! the other members join that cluster by themselves, and no restore repeats a token.

use std::{fs, process::Command};

use ringfence_cluster::Cluster;
use ringfence_etcd::proto::etcdserverpb::{PutRequest, kv_client::KvClient};
use ringfence_harness::{
    TestCluster, binaries,
    cli::Cli,
    http,
    wait::until,
    zookeeper::{Zk, create},
};
use ringfence_proto::v1::{ClusterMembersRequest, ClusterTransferLeaderRequest};
use ringfence_zookeeper_wire::flags::PERSISTENT;

use crate::common::{BACKUP, add_learner_request, path, save_as_etcdctl};

async fn restore(cluster: &TestCluster, source: &str, more: &[&str]) -> (Option<i32>, String) {
    binaries::run_server(
        &[&["restore", source, "--lock-wait=0", "--config", path(cluster.node(1).config())], more].concat(),
    )
    .await
}

/// Restores and starts a cluster of one member.
async fn restored(source: &str, more: &[&str]) -> TestCluster {
    let cluster = TestCluster::prepare(Cluster::builder().name("restored").nodes(1).zookeeper());
    let (code, said) = restore(&cluster, source, more).await;
    assert_eq!(code, Some(0), "{said}");
    cluster.revive(1).await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sole_survivor_is_rescued_in_each_way() {
    let cluster = TestCluster::start(3).await;
    until("a write", async || cluster.raw(1).put("k", "acknowledged").await).await;
    until("member 1 to have it", async || cluster.raw(1).get("k").await).await;
    cluster.kill([2, 3]).await;
    let place = tempfile::tempdir().unwrap();
    let (backup, snapshot) = (place.path().join("backup"), place.path().join("snapshot"));
    let cli = Cli::plain(cluster.node(1).client_address());
    let refused = cli.fails(69, &["--timeout", "1s", "backup", path(&backup)]).await;
    assert!(refused.to_string().contains("--stale"), "{refused}");
    cli.text(&["backup", "--stale", path(&backup)]).await;
    save_as_etcdctl(&cluster, &snapshot).await;
    for file in [path(&backup), path(&snapshot)] {
        assert!(cli.text(&["backup", "inspect", file]).await.contains("no leader confirmed"), "{file}");
        let summary = cli.object(&["backup", "inspect", file]).await;
        assert!(summary["stale"] == true && summary["format"] == 3, "{summary}");
        let (_, said) = restore(&TestCluster::prepare(Cluster::builder().name("other").nodes(1)), file, &[]).await;
        assert!(said.contains("no leader confirmed"), "{said}");
    }

    let data = path(cluster.node(1).data());
    let early = TestCluster::prepare(Cluster::builder().name("restored").nodes(1));
    let (code, said) = restore(&early, data, &[]).await;
    assert!(code == Some(3) && said.contains("in use"), "{said}");
    cluster.node(1).kill().await.unwrap();
    for source in [path(&backup), path(&snapshot), data] {
        let new = restored(source, &[]).await;
        assert_eq!(new.raw(1).get("k").await.unwrap().as_deref(), Some("acknowledged"), "{source}");
    }

    fs::remove_file(cluster.node(1).data().join("log.synced")).unwrap();
    let (code, said) = restore(&early, data, &[]).await;
    assert!(code == Some(3) && said.contains("log.synced: it is missing"), "{said}");
    assert!(!early.node(1).data().exists());
    let new = restored(data, &["--skip-missing"]).await;
    assert_eq!(new.raw(1).get("k").await.unwrap().as_deref(), Some("acknowledged"));
}

#[tokio::test]
async fn a_restore_replays_the_log_if_its_source_has_one() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).setting("snapshot_entries", 100)).await;
    let mut node = cluster.raw(1);
    ringfence_harness::wait::within("a snapshot", async {
        while node.status().await.unwrap().snapshot_index == 0 {
            node.put("early", "v").await.unwrap();
        }
    })
    .await;
    // This write is the last log entry, and the disk doesn't yet record it as committed.
    node.put("late", "v").await.unwrap();
    cluster.node(1).kill().await.unwrap();
    let snapshot = fs::read_dir(cluster.node(1).data().join("snapshots")).unwrap().next().unwrap().unwrap().path();
    for (source, late) in [(cluster.node(1).data(), Some("v")), (&*snapshot, None)] {
        let new = restored(path(source), &[]).await;
        assert_eq!(new.raw(1).get("early").await.unwrap().as_deref(), Some("v"));
        assert_eq!(new.raw(1).get("late").await.unwrap().as_deref(), late);
    }

    let data = cluster.node(1).data();
    fs::remove_file(data.join("log/db")).unwrap();
    let new = TestCluster::prepare(Cluster::builder().name("restored").nodes(1));
    let (code, said) = restore(&new, path(data), &[]).await;
    assert!(code == Some(3) && said.contains("--skip-missing"), "{said}");
    let (code, said) = restore(&new, path(data), &["--skip-missing"]).await;
    assert!(code == Some(0) && said.contains("the log can't be read"), "{said}");
    new.revive(1).await;
    assert_eq!(new.raw(1).get("early").await.unwrap().as_deref(), Some("v"));

    fs::remove_dir_all(data.join("snapshots")).unwrap();
    let new = TestCluster::prepare(Cluster::builder().name("restored").nodes(1));
    let (code, said) = restore(&new, path(data), &["--skip-missing"]).await;
    assert!(code == Some(3) && said.contains("neither an intact snapshot") && !said.contains("--skip"), "{said}");
}

#[tokio::test]
async fn a_copy_of_a_running_members_directory_is_restored_in_any_order_of_files() {
    let builder = TestCluster::steady(1).setting("snapshot_entries", 100).setting("keep_entries", 0);
    let (cluster, mut written) = (TestCluster::of(builder).await, 0);
    let mut node = cluster.raw(1);
    for (order, writes) in [
        (["log", "log.synced", "snapshots"], 1),
        (["log", "log.synced", "snapshots"], 80),
        (["log.synced", "snapshots", "log"], 80),
    ] {
        let (copy, before) = (tempfile::tempdir().unwrap(), written + writes);
        for name in order {
            for _ in 0..writes {
                written += 1;
                until("a write", async || node.put("k", &written.to_string()).await).await;
            }
            // cp fails if a file vanishes meanwhile.
            cluster.node(1).pause().await.unwrap();
            let copied = Command::new("cp").arg("-a").arg(cluster.node(1).data().join(name)).arg(copy.path()).status();
            assert!(copied.unwrap().success());
            cluster.node(1).resume().await.unwrap();
        }
        let new = TestCluster::prepare(Cluster::builder().name("restored").nodes(1));
        let (code, said) = restore(&new, path(copy.path()), &[]).await;
        assert!(code == Some(0) && said.contains("may lack acknowledged writes"), "{order:?}: {said}");
        new.revive(1).await;
        let found: u64 = until("a read", async || new.raw(1).get("k").await).await.unwrap().parse().unwrap();
        assert!((before..=written).contains(&found), "{order:?}: {found} of {written}");
    }
    let backup = cluster.directory().join("backup");
    assert_eq!(Cli::of(&cluster).object(&["backup", path(&backup)]).await["stale"], false);
}

#[tokio::test]
async fn a_second_restore_repeats_no_revision_and_all_protocols_take_them() {
    let first = restored(BACKUP, &[]).await.raw(1).put("k", "v").await.unwrap().header.unwrap().revision;
    let cluster = restored(BACKUP, &[]).await;
    let mut zk = Zk::open(&cluster, 1).await;
    zk.all([create("/node", "", PERSISTENT)]).await;
    let zxid = zk.node("/node").await.1.czxid.cast_unsigned();
    assert!(first < zxid && zxid < 1 << 53, "{first}, {zxid}");
    let mut etcd = KvClient::connect(cluster.endpoints().remove(0)).await.unwrap();
    let put = etcd.put(PutRequest { key: "k".into(), ..PutRequest::default() }).await.unwrap().into_inner();
    assert_eq!(put.header.unwrap().revision.cast_unsigned(), zxid + 1);
    let keys = http::ask(cluster.node(1).client_address(), "GET", "/v1/kv?prefix=k").await.unwrap();
    assert!(keys.body.contains(&(zxid + 1).to_string()), "{keys:?}");

    let exact = restored(BACKUP, &["--revision-jump", "1000000"]).await;
    assert!((1_000_174..1_000_200).contains(&exact.raw(1).put("k", "v").await.unwrap().header.unwrap().revision));
}

#[tokio::test]
async fn tokens_grow_when_a_restored_clusters_backup_is_restored_and_then_an_older_one() {
    let revision = async |cluster: &TestCluster| {
        until("a write", async || cluster.raw(1).put("k", "v").await).await.header.unwrap().revision
    };
    let first = restored(BACKUP, &[]).await;
    let newer = first.directory().join("newer.backup");
    Cli::of(&first).text(&["backup", path(&newer)]).await;
    let mut revisions = vec![revision(&first).await];
    for source in [path(&newer), BACKUP] {
        let next = TestCluster::prepare(Cluster::builder().name("next").nodes(1));
        next.restore(1, source).await;
        next.revive(1).await;
        revisions.push(revision(&next).await);
    }
    assert!(revisions.is_sorted_by(|earlier, later| earlier < later), "{revisions:?}");
}

pub(super) async fn voters_are(cluster: &TestCluster, id: u64, expected: &[u64]) {
    until("the voters", async || {
        let asked = cluster.raw(id).cluster.members(ClusterMembersRequest::default()).await;
        let members = asked.map_err(|status| status.to_string())?.into_inner().members;
        let voters: Vec<u64> = members.iter().filter(|member| member.voter).map(|member| member.node_id).collect();
        if voters == expected { Ok(()) } else { Err(format!("{voters:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn listed_members_become_voters_by_themselves_and_added_ones_do_not() {
    let mut cluster = TestCluster::prepare(TestCluster::steady(3).name("restored"));
    // An empty member doesn't create a cluster of its own, even if it starts before the restore.
    cluster.node(2).spawn().unwrap();
    cluster.restore(1, BACKUP).await;
    cluster.revive(1).await;
    voters_are(&cluster, 1, &[1, 2]).await;
    until("a write without member 3", async || cluster.raw(1).put("k", "v").await).await;

    let added = cluster.make_joining().unwrap();
    cluster.node(added).spawn().unwrap();
    cluster.raw(1).cluster.add_learner(add_learner_request(&cluster, added)).await.unwrap();
    until("the added member to catch up", async || cluster.raw(added).get("k").await).await;
    // A new leader also knows which members to promote.
    until("member 2 to lead", async || {
        cluster.raw(1).cluster.transfer_leader(ClusterTransferLeaderRequest { node_id: 2 }).await
    })
    .await;
    cluster.node(3).spawn().unwrap();
    voters_are(&cluster, 2, &[1, 2, 3]).await;
    let colour = until("member 3 to answer", async || cluster.raw(3).get("config/colour").await).await;
    assert_eq!(colour.as_deref(), Some("green"));
}

#[tokio::test]
async fn an_admin_without_a_token_logs_in_at_the_survivor() {
    let cluster = TestCluster::start(2).await;
    crate::common::roles_on(&cluster, &[]).await;
    cluster.settle().await;
    cluster.kill([2]).await;
    cluster.until_status(1, "the loss of the majority", |status| status.cut_off).await;
    let laptop = tempfile::tempdir().unwrap();
    let cli = Cli::of(&cluster).at_home(laptop.path());
    let [right, wrong] = ["secret", "wrong"].map(|text| crate::common::write_file(laptop.path(), text, text));
    // Another member may know a newer password, so the refusal isn't final.
    cli.fails(69, &["--timeout", "1s", "login", "alice", "--password-file", &wrong]).await;
    cli.text(&["login", "alice", "--password-file", &right]).await;
    cli.text(&["backup", "--stale", &laptop.path().join("backup").display().to_string()]).await;
}
