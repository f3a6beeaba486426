//! A member that can't serve requests reports this to clients of each protocol, to health probes,
//! and to operators.

use ringfence_cluster::Cluster;
use ringfence_etcd::proto::etcdserverpb::{
    CompactionRequest, Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest, WatchRequest,
    kv_client::KvClient, request_op, watch_client::WatchClient, watch_request::RequestUnion,
};
use ringfence_harness::{
    TestCluster,
    cli::Cli,
    http,
    raw::refusal,
    wait::{until, within},
};

use super::firewall::{Rule, behind_firewalls, problem, readyz_says};
use crate::common::with_header;

/// The largest `disk_reserve_bytes` that the server accepts.
const RESERVE_BYTES_MAX: u64 = 1 << 40;

fn needing_a_leader<T>(message: T) -> tonic::Request<T> {
    with_header("hasleader", "true", message)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_is_cut_off_sends_its_clients_away() {
    let (cluster, firewalls) = behind_firewalls(TestCluster::steady(3)).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let mut raw = cluster.raw(follower);
    raw.put("k", "v").await.unwrap();
    let create = RequestUnion::CreateRequest(WatchCreateRequest { key: "k".into(), ..Default::default() });
    let requests = needing_a_leader(tokio_stream::iter([WatchRequest { request_union: Some(create) }]));
    let mut watch = WatchClient::new(raw.channel.clone()).watch(requests).await.unwrap().into_inner();
    assert!(within("the watch", watch.message()).await.unwrap().unwrap().created);

    firewalls[follower as usize - 1].set(Rule::Closed);
    assert_eq!(within("the watch's end", watch.message()).await.unwrap_err().message(), "etcdserver: no leader");
    let mut etcd = KvClient::new(raw.channel.clone());
    let stale = || RangeRequest { key: "k".into(), serializable: true, ..Default::default() };
    let refused = until("a refusal", async || etcd.range(needing_a_leader(stale())).await.err().ok_or("none")).await;
    assert_eq!(refused.message(), "etcdserver: no leader");
    assert_eq!(etcd.range(stale()).await.unwrap().into_inner().kvs[0].value, "v", "stale reads go on");
    let compares =
        TxnRequest { compare: vec![Compare { key: "k".into(), ..Default::default() }], ..Default::default() };
    assert_eq!(etcd.txn(compares.clone()).await.unwrap_err().message(), "etcdserver: no leader");
    let success = vec![RequestOp { request: Some(request_op::Request::RequestRange(stale())) }];
    etcd.txn(TxnRequest { success, ..compares }).await.expect("this transaction asks for a stale read");
    // The follower's own calls still reach the leader, so this write would succeed if the follower
    // forwarded it.
    assert_eq!(refusal(raw.put("k", "lost").await).1, "NO_LEADER");
    readyz_says(&cluster, follower, "no leader").await;
    assert_eq!(problem(&cluster, follower, "cut_off").await.0["node"], follower);
    let title = problem(&cluster, follower, "link").await.0["title"].take();
    assert!(title.as_str().unwrap().ends_with(&format!("can't reach node {follower}")), "{title}");
    assert_eq!(cluster.raw(leader).get("k").await.unwrap().as_deref(), Some("v"));
    let cli = Cli::plain(&[follower, leader].map(|id| cluster.node(id).client_address().to_owned()).join(","));
    let status = cli.object(&["cluster", "status"]).await;
    assert_eq!(status["leader"], leader, "the majority's view: {status}");
    assert!(
        status["problems"].to_string().contains(&format!("node {follower}: the member can't be reached")),
        "{status}"
    );

    firewalls[follower as usize - 1].set(Rule::Open);
    readyz_says(&cluster, follower, "ok\n").await;
    until("the follower to serve again", async || raw.put("k", "again").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_its_followers_cannot_call_hands_over() {
    let (cluster, firewalls) = behind_firewalls(TestCluster::steady(3)).await;
    let leader = cluster.leader().await;
    firewalls[leader as usize - 1].set(Rule::Closed);
    for id in cluster.others(leader) {
        until("a write through a follower", async || cluster.raw(id).put("k", "v").await).await;
    }
    readyz_says(&cluster, leader, "no leader").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_follower_of_a_leader_without_a_majority_is_not_ready() {
    let cluster = TestCluster::of(TestCluster::steady(5).http()).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    readyz_says(&cluster, follower, "ok\n").await;
    let majority: Vec<_> = cluster.ids().into_iter().filter(|id| ![leader, follower].contains(id)).collect();
    cluster.kill(majority.clone()).await;
    readyz_says(&cluster, follower, "no leader").await;
    assert_eq!(refusal(cluster.raw(follower).put("k", "lost").await).1, "NO_LEADER");

    cluster.revive(majority[0]).await;
    readyz_says(&cluster, follower, "ok\n").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_that_needs_a_leader_outlasts_an_election() {
    let cluster = TestCluster::of(TestCluster::steady(3).http()).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    cluster.raw(leader).put("k", "v").await.unwrap();
    readyz_says(&cluster, follower, "ok\n").await;
    let mut raw = cluster.raw(follower);
    assert_eq!(raw.get("k").await.unwrap().as_deref(), Some("v"));
    cluster.node(leader).pause().await.unwrap();
    let mut etcd = KvClient::new(raw.channel.clone());
    until("another leader", async || {
        let stale = RangeRequest { key: "k".into(), serializable: true, ..Default::default() };
        etcd.range(needing_a_leader(stale)).await.unwrap();
        let known = raw.status().await.unwrap().leader;
        if known == 0 || known == leader { Err(known) } else { Ok(()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_a_full_disk_is_not_ready() {
    let cluster = TestCluster::of(TestCluster::steady(3).http()).await;
    let node = cluster.node(cluster.follower().await);
    if cluster.raw(node.id()).status().await.unwrap().disk_free_bytes >= RESERVE_BYTES_MAX {
        return ringfence_harness::skip("needs a disk with less than 1 TiB free, the largest reserve");
    }
    node.stop().await.unwrap();
    let mut settings = node.settings().clone();
    settings.other.insert("disk_reserve_bytes".to_owned(), RESERVE_BYTES_MAX.cast_signed().into());
    settings.save(node.config()).unwrap();
    node.spawn().unwrap();
    readyz_says(&cluster, node.id(), "the disk is full").await;
    let health =
        until("the client port to answer", async || http::ask(node.client_address(), "GET", "/health").await).await;
    assert!(health.code == 503 && health.body.contains("the disk is full"), "{health:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_removed_while_it_was_down_says_so() {
    let cluster = TestCluster::of(TestCluster::steady(3).http()).await;
    let (leader, removed) = (cluster.leader().await, cluster.follower().await);
    cluster.node(removed).stop().await.unwrap();
    Cli::plain(cluster.node(leader).client_address()).text(&["cluster", "remove", &removed.to_string()]).await;
    cluster.node(removed).spawn().unwrap();
    readyz_says(&cluster, removed, "was removed").await;
    assert_eq!(problem(&cluster, removed, "removed").await.0["node"], removed);
    let cli = Cli::plain(cluster.node(removed).client_address());
    let status = cli.text(&["cluster", "status"]).await;
    assert!(status.lines().next().unwrap().contains(&format!("node {removed} was removed")), "{status}");
    assert_eq!(refusal(cluster.raw(removed).put("k", "v").await).1, "NO_LEADER");
    cluster.until_logged(removed, "was removed").await;

    // Go's client for etcd repeats a write at another member only after this very message.
    let mut etcd = KvClient::new(cluster.raw(removed).channel);
    let put = etcd.put(PutRequest { key: "k".into(), ..PutRequest::default() }).await.unwrap_err();
    let compaction = etcd.compact(CompactionRequest { revision: 1, physical: false }).await.unwrap_err();
    for refused in [put, compaction] {
        assert_eq!((refused.code(), refused.message()), (tonic::Code::Unavailable, "there is no connection available"));
    }
    let read = etcd.range(RangeRequest { key: "k".into(), ..RangeRequest::default() }).await.unwrap_err();
    assert_eq!(read.message(), "etcdserver: no leader");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_lost_most_disks_says_how_to_rescue_the_data() {
    let cluster = TestCluster::of(Cluster::builder().nodes(3)).await;
    cluster.kill_all().await.unwrap();
    for id in [1, 3] {
        std::fs::remove_dir_all(cluster.node(id).data()).unwrap();
    }
    cluster.ids().into_iter().for_each(|id| cluster.node(id).spawn().unwrap());
    for id in [1, 2] {
        let (found, overview) = problem(&cluster, id, "majority_lost").await;
        let advice = found["detail"].as_str().unwrap();
        assert!(advice.contains("Node 2 has data") && advice.contains("backup --stale"), "{advice}");
        assert_eq!(overview["nodes"][1]["page"], format!("//{}/", cluster.node(2).client_address()));
        let cli = Cli::plain(cluster.node(id).client_address());
        until("the status to name the rescue", async || {
            let status = cli.text(&["cluster", "status"]).await;
            if status.contains("ringfenced restore") && !status.contains("recovering") { Ok(()) } else { Err(status) }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_followers_stale_reads_show_the_writes_that_it_has_acknowledged() {
    let cluster = TestCluster::of(TestCluster::steady(3)).await;
    let mut raw = cluster.raw(cluster.follower().await);
    let mut etcd = KvClient::new(raw.channel.clone());
    let stale = || RangeRequest { key: "k".into(), serializable: true, ..Default::default() };
    let session = raw.open(3_600_000).await.unwrap();
    for turn in 0..30 {
        raw.put("k", &turn.to_string()).await.unwrap();
        assert_eq!(etcd.range(stale()).await.unwrap().into_inner().kvs[0].value, turn.to_string());
        // The reply to a claim takes a different code path than the reply to a transaction.
        let claim = raw.try_lock(&format!("lock{turn}"), session).await.unwrap();
        let revision = etcd.range(stale()).await.unwrap().into_inner().header.unwrap().revision;
        assert!(revision.cast_unsigned() >= claim.token, "{revision} {claim:?}");
    }
}

#[tokio::test]
async fn a_late_release_is_told_that_its_session_ended() {
    let cluster = TestCluster::start(1).await;
    let session = cluster.raw(1).open(3_600_000).await.unwrap();
    let ask = async |method, path: String| http::ask(cluster.node(1).client_address(), method, &path).await.unwrap();
    let release = format!("/v1/locks/l/release?session={session:016x}");
    let never_held = ask("POST", release.clone()).await;
    assert!(never_held.code == 409 && never_held.body.contains("neither holds"), "{never_held:?}");
    cluster.raw(1).try_lock("l", session).await.unwrap();
    assert_eq!(ask("DELETE", format!("/v1/sessions/{session:016x}")).await.code, 200);
    let late = ask("POST", release).await;
    assert!(late.code == 409 && late.body.contains("TOKEN_STALE") && late.body.contains("has ended"), "{late:?}");
}
