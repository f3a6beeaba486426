//! Members that lose their disks and restart with their old ids, as happens in Kubernetes. No
//! acknowledged write is lost while a majority keeps its disks, and the members recover without an
//! operator.

use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster,
    cli::Cli,
    load::{Load, TURNS},
    wait::until,
};

use super::firewall::readyz_says;
use crate::http::api::send;

/// Kills a member, and starts it again with an empty disk.
async fn lose_disk(cluster: &TestCluster, id: u64) {
    if cluster.node(id).process().is_some() {
        cluster.node(id).kill().await.unwrap();
    }
    std::fs::remove_dir_all(cluster.node(id).data()).unwrap();
    cluster.node(id).spawn().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_member_loses_its_disk_while_clients_work() {
    let cluster = TestCluster::start(3).await;
    let load = Load::start(&cluster, 4).await;
    load.progress(TURNS).await;
    for id in [cluster.follower().await, cluster.leader().await] {
        lose_disk(&cluster, id).await;
        cluster.wait_node(id).await.unwrap();
        load.progress(TURNS).await;
    }
    load.check(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lone_founder_of_a_grown_cluster_founds_no_second_one() {
    let mut cluster = TestCluster::of(TestCluster::steady(1)).await;
    let cli = Cli::of(&cluster);
    cluster.raw(1).put("k", "acknowledged").await.unwrap();
    for _ in 0..2 {
        let id = cluster.make_joining().unwrap();
        cluster.node(id).spawn().unwrap();
        cli.add_learner(cluster.node(id)).await;
        cli.promote_unsafely(id).await;
    }
    // Pause the other members, to imitate the time before they notice that their leader is gone.
    for id in [2, 3] {
        cluster.raw(id).get("k").await.unwrap();
    }
    for id in [2, 3] {
        cluster.node(id).pause().await.unwrap();
    }
    lose_disk(&cluster, 1).await;
    until("the founder to answer", async || cluster.raw(1).status().await).await;
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    for id in [2, 3] {
        cluster.node(id).resume().await.unwrap();
    }
    let value = until("the founder to take part", async || cluster.raw(1).get("k").await).await;
    assert_eq!(value.as_deref(), Some("acknowledged"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_disk_and_a_member_that_missed_a_write_are_no_majority() {
    let cluster = TestCluster::start(3).await;
    let mut client = cluster.raw(cluster.leader().await);
    let session = client.open(3_600_000).await.unwrap();
    let leader = cluster.leader().await;
    let others = cluster.others(leader);
    let (late, empty) = (others[0], others[1]);
    cluster.node(late).kill().await.unwrap();
    client.put("k", "acknowledged").await.unwrap();
    let held = client.try_lock("l", session).await.unwrap();

    cluster.node(leader).kill().await.unwrap();
    lose_disk(&cluster, empty).await;
    cluster.node(late).spawn().unwrap();
    cluster.until_waits_for(empty, &format!("member {leader} ")).await;
    for id in [late, empty] {
        assert!(
            cluster.raw(id).put("k", "another").await.is_err(),
            "an empty member and a stale one must not form a majority"
        );
    }

    cluster.revive(leader).await;
    for id in [late, empty] {
        cluster.wait_node(id).await.unwrap();
    }
    for id in cluster.ids() {
        let mut node = cluster.raw(id);
        assert_eq!(node.get("k").await.unwrap().as_deref(), Some("acknowledged"));
        assert!(node.owns("l", held.token).await.unwrap());
        assert_eq!(node.status().await.unwrap().waits_for, "");
    }
    client = cluster.raw(empty);
    let other = client.open(60_000).await.unwrap();
    assert!(client.try_lock("l", other).await.is_err(), "it is held");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_is_founded_when_all_founders_have_run() {
    let cluster = TestCluster::prepare(Cluster::builder().nodes(3).http());
    cluster.spawn([1, 2]);
    let cli = Cli::of(&cluster);
    for id in [1, 2] {
        readyz_says(&cluster, id, "member 3 ").await;
    }
    for command in [&["kv", "put", "a", "b"][..], &["watch", "a"]] {
        let refused = cli.fails(69, &[&["--timeout", "3s"], command].concat()).await;
        let message = refused["message"].as_str().unwrap();
        assert!(message.contains("member 3 ") && !message.contains("no majority"), "{refused}");
    }
    let renewal = send(cluster.node(1).client_address(), "POST /v3/lease/keepalive", r#"{"ID":1}"#).await;
    assert!(renewal.body.contains("member 3 "), "{renewal:?}");
    for call in ["cluster/member/list", "auth/status", "auth/authenticate", "auth/role/add"] {
        let answer = send(cluster.node(1).client_address(), &format!("POST /v3/{call}"), r#"{"name":"a"}"#).await;
        assert!(answer.code == 503 && answer.body.contains("member 3 "), "{call}: {answer:?}");
    }
    cluster.node(3).spawn().unwrap();
    cluster.wait_ready().await.unwrap();
    cluster.raw(1).put("a", "b").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_operator_founds_a_cluster_without_a_member_that_comes_later() {
    let cluster = TestCluster::prepare(Cluster::builder().nodes(3).setting("found_without", "3"));
    cluster.spawn([1, 2]);
    let first = until("two to found the cluster", async || cluster.raw(1).put("a", "b").await).await;
    assert_ne!(first.header.unwrap().instance_id, 0, "the first write waits for the instance id");
    cluster.node(3).spawn().unwrap();
    cluster.wait_node(3).await.unwrap();
    assert_eq!(cluster.raw(3).get("a").await.unwrap().as_deref(), Some("b"));
}

#[tokio::test]
async fn an_empty_member_that_reaches_nobody_does_not_suggest_found_without() {
    let cluster = TestCluster::prepare(Cluster::builder().nodes(3));
    cluster.node(1).spawn().unwrap();
    let reported = cluster.until_waits_for(1, "member 3 ").await;
    assert!(reported.contains("lost its disk") && !reported.contains("--found-without"), "{reported}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_disk_and_a_member_that_missed_a_write_are_no_majority() {
    let cluster = TestCluster::start(3).await;
    until("member 2 to have data", async || cluster.raw(2).get("k").await).await;
    let data = cluster.node(2).data();
    let (former, newest) = (data.with_extension("former"), data.with_extension("newest"));
    until("member 2 to know its cluster", async || std::fs::metadata(data.join(".member"))).await;
    cluster.node(2).kill().await.unwrap();
    std::fs::rename(data, &former).unwrap();
    cluster.node(2).spawn().unwrap();
    until("the readmission", async || cluster.raw(2).get("k").await).await;
    cluster.node(3).kill().await.unwrap();
    until("a write without member 3", async || cluster.raw(1).put("k", "acknowledged").await).await;

    cluster.kill([1, 2]).await;
    std::fs::rename(data, &newest).unwrap();
    std::fs::rename(&former, data).unwrap();
    cluster.spawn([2, 3]);
    cluster.until_waits_for(2, "disk that was replaced").await;
    assert!(cluster.raw(3).get("k").await.is_err(), "member 3 has no majority");

    cluster.node(2).kill().await.unwrap();
    std::fs::remove_dir_all(data).unwrap();
    std::fs::rename(&newest, data).unwrap();
    cluster.node(2).spawn().unwrap();
    let found = until("the newest disk to count", async || cluster.raw(3).get("k").await).await;
    assert_eq!(found.as_deref(), Some("acknowledged"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_returns_from_each_former_folder_and_keeps_the_days_repair() {
    let builder = TestCluster::steady(3).setting("snapshot_entries", 100).setting("keep_entries", 0);
    let cluster = TestCluster::of(builder).await;
    let (leader, id) = (cluster.leader().await, cluster.follower().await);
    let node = cluster.node(id);
    let former = node.data().with_extension("former");
    let expect_return = async |value: &str| {
        cluster.raw(leader).put("k", value).await.unwrap();
        node.spawn().unwrap();
        assert_eq!(until("the member", async || cluster.raw(id).get("k").await).await.as_deref(), Some(value));
        node.kill().await.unwrap();
    };
    while cluster.raw(id).status().await.unwrap().purged_index == 0 {
        cluster.raw(leader).put("filler", "v").await.unwrap();
    }
    node.kill().await.unwrap();
    for folder in [node.data().to_owned(), node.data().join("log"), node.data().join("snapshots")] {
        std::fs::rename(&folder, &former).and_then(|()| std::fs::create_dir(&folder)).unwrap();
        expect_return("on the bare folder").await;
        std::fs::remove_dir_all(&folder).and_then(|()| std::fs::rename(&former, &folder)).unwrap();
        expect_return("on the former folder").await;
    }
    std::fs::remove_file(node.data().join("log.synced")).unwrap();
    expect_return("on damage").await;
    assert_eq!(std::fs::read_dir(node.data().join(".damaged")).unwrap().count(), 6);
}

/// Takes a running member's directory away, and leaves an empty one. Returns its new place.
async fn displace(cluster: &TestCluster, id: u64) -> std::path::PathBuf {
    let data = cluster.node(id).data();
    let away = data.with_extension("away");
    until("the member to know its cluster", async || std::fs::metadata(data.join(".member"))).await;
    std::fs::rename(data, &away).and_then(|()| std::fs::create_dir(data)).unwrap();
    cluster.until_logged(id, "waiting for its data").await;
    until("the marker", async || std::fs::metadata(data.join(".member"))).await;
    away
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_waits_for_its_folder_and_then_starts_by_itself() {
    let (cluster, mut client) = TestCluster::single().await;
    client.put("k", "acknowledged").await.unwrap();
    let (away, data) = (displace(&cluster, 1).await, cluster.node(1).data());
    assert!(cluster.raw(1).status().await.is_err() && !data.join("log").exists());
    std::fs::rename(data, data.with_extension("bare")).and_then(|()| std::fs::rename(away, data)).unwrap();
    assert_eq!(until("the member", async || cluster.raw(1).get("k").await).await.as_deref(), Some("acknowledged"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_marker_keeps_all_members_from_founding() {
    let cluster = TestCluster::start(3).await;
    until("a write", async || cluster.raw(1).put("k", "acknowledged").await).await;
    displace(&cluster, 1).await;
    cluster.kill([1, 2, 3]).await;
    for id in [2, 3] {
        std::fs::remove_dir_all(cluster.node(id).data()).unwrap();
    }
    cluster.spawn([1, 2, 3]);
    cluster.until_waits_for(1, "missing").await;
    for id in [2, 3] {
        cluster.until_waits_for(id, "its cluster exists").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_may_return_until_another_is_readmitted() {
    let cluster = TestCluster::of(TestCluster::steady(2)).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    cluster.raw(leader).put("k", "acknowledged").await.unwrap();
    let node = cluster.node(follower);
    let unmounted = node.data().with_extension("unmounted");
    node.kill().await.unwrap();
    std::fs::rename(node.data(), &unmounted).unwrap();
    node.spawn().unwrap();
    // The leader begins a readmission, which has no majority.
    cluster.until_logged(leader, "it is sent a snapshot first").await;
    node.kill().await.unwrap();
    std::fs::remove_dir_all(node.data()).unwrap();
    std::fs::rename(&unmounted, node.data()).unwrap();
    node.spawn().unwrap();
    until("a write", async || cluster.raw(follower).put("later", "v").await).await;
    assert_eq!(cluster.raw(follower).get("k").await.unwrap().as_deref(), Some("acknowledged"));
}
