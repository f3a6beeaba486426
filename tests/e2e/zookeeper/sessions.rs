//! How ZooKeeper sessions behave when members fail, after restores, with TLS and with roles.

use ringfence_cluster::{Builder, Cluster};
use ringfence_harness::{
    TestCluster,
    cli::Cli,
    http,
    wait::until,
    zookeeper::{Zk, create, delete, get, new_session, set, word},
};
use ringfence_zookeeper_wire::{
    Acl, ConnectRequest, Request, Response, SetWatches, code,
    flags::{EPHEMERAL, PERSISTENT},
    perms, watch_mode,
};

use crate::common::roles_on;

/// The test client sends no pings, so its sessions need a long timeout.
pub fn cluster(nodes: usize) -> Builder {
    Cluster::builder().nodes(nodes).zookeeper().setting("zookeeper_timeout_ms_max", 120_000)
}

#[tokio::test]
async fn a_session_survives_its_member_and_learns_what_it_missed() {
    let cluster = TestCluster::of(cluster(3).setting("zookeeper_reads", "Linearizable")).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let mut first = Zk::open(&cluster, leader).await;
    first.all(["/lock", "/changed", "/gone", "/same"].map(|path| create(path, "", EPHEMERAL))).await;
    let mut reader = Zk::open(&cluster, follower).await;
    for round in (0..20).map(|round| round.to_string()) {
        first.all([set("/changed", &round)]).await;
        assert_eq!(reader.node("/changed").await.0, round, "a read needs no sync");
    }
    cluster.node(leader).kill().await.unwrap();
    let mut other = Zk::open(&cluster, follower).await;
    other.all([set("/changed", "new"), delete("/gone")]).await;

    let mut second = Zk::connect(&cluster, follower, &first.resumption()).await;
    assert_eq!(second.session, first.session);
    let (data, child) = (["/changed", "/gone", "/same"].map(String::from).into(), vec!["/gone".into()]);
    second
        .all([Request::SetWatches(Box::new(SetWatches { zxid: first.zxid, data, child, ..SetWatches::default() }))])
        .await;
    assert_eq!(second.events, ["3 /changed", "2 /gone"]);
    second.all([set("/same", "new")]).await;
    assert_eq!(second.events[2..], ["3 /same"], "the event precedes the reply");
    assert_eq!(second.node("/lock").await.1.owner, first.session.session);

    let guess = ConnectRequest { password: vec![1; 16].into(), ..second.resumption() };
    assert_eq!(Zk::connect(&cluster, follower, &guess).await.session.timeout_ms, 0);
    let mut third = Zk::connect(&cluster, 6 - leader - follower, &second.resumption()).await;
    assert_eq!(second.frame().await, None, "the former connection closes");
    other.all([get("/lock", true)]).await;
    third.all([Request::CloseSession]).await;
    assert_eq!(other.take_events().await, ["2 /lock"]);
}

#[tokio::test]
async fn a_silent_session_expires_and_no_other_client_can_renew_it() {
    let (cluster, mut watcher) = Zk::with_cluster(cluster(1)).await;
    let path = format!("/v1/sessions/{:016x}/renew", watcher.session.session);
    let refused = http::ask(cluster.node(1).client_address(), "POST", &path).await.unwrap();
    assert!(refused.body.contains("ATTACHED_ELSEWHERE"), "{refused:?}");

    watcher.all([Request::AddWatch { path: "/lock".into(), mode: watch_mode::PERSISTENT }]).await;
    let mut silent = Zk::connect(&cluster, 1, &ConnectRequest { timeout_ms: 1, ..new_session() }).await;
    assert_eq!(silent.session.timeout_ms, 4000);
    silent.all([create("/lock", "", EPHEMERAL)]).await;
    assert_eq!(silent.frame().await, None);
    until("the node to go", async || watcher.call(get("/lock", false)).await.err().ok_or("it exists")).await;
    assert_eq!(watcher.events, ["1 /lock", "2 /lock"]);
    assert_eq!(Zk::connect(&cluster, 1, &silent.resumption()).await.session.timeout_ms, 0);
}

#[tokio::test]
async fn a_member_without_a_majority_serves_only_read_only_clients() {
    let (cluster, mut writer) = Zk::with_cluster(cluster(2)).await;
    writer.all([create("/a", "known", EPHEMERAL)]).await;
    cluster.node(2).kill().await.unwrap();
    assert_eq!(writer.frame().await, None);
    let (ordinary, tolerant) = (new_session(), ConnectRequest { read_only: Some(true), ..writer.resumption() });
    let (refused, mut reader, mode) = tokio::join!(
        Zk::try_connect(&cluster, 1, &ordinary),
        Zk::connect(&cluster, 1, &tolerant),
        word(&cluster, 1, "isro")
    );
    assert_eq!((refused.is_none(), reader.session.read_only, &*mode), (true, Some(true), "ro"));
    assert_eq!(reader.call(set("/a", "new")).await, Err(code::READ_ONLY));
    let probes = futures::future::join_all(["srvr", "stat", "mntr"].map(|probe| word(&cluster, 1, probe))).await;
    assert_eq!(probes, ["This ZooKeeper instance is not currently serving requests\n"; 3]);
    assert_eq!(reader.node("/a").await.0, "known");

    cluster.revive(2).await;
    assert_eq!(reader.frame().await, None, "the client must reconnect to write");
    Zk::connect(&cluster, 1, &reader.resumption()).await.all([set("/a", "new")]).await;
}

#[tokio::test]
async fn a_restore_keeps_nodes_and_ends_sessions() {
    let source = TestCluster::of(cluster(1)).await;
    let mut old = Zk::open(&source, 1).await;
    old.all([create("/kept", "1", PERSISTENT), set("/kept", "2"), create("/lock", "", EPHEMERAL)]).await;
    let kept = old.node("/kept").await;
    let file = source.directory().join("backup");
    Cli::of(&source).text(&["backup", file.to_str().unwrap()]).await;
    old.all([delete("/lock"), create("/lock", "", EPHEMERAL)]).await;

    let restored = TestCluster::prepare(cluster(1).name("restored"));
    restored.restore(1, &file).await;
    restored.revive(1).await;
    assert_eq!(Zk::connect(&restored, 1, &old.resumption()).await.session.timeout_ms, 0);
    let mut new = Zk::open(&restored, 1).await;
    assert_eq!(new.node("/kept").await, kept);
    new.all([create("/lock", "", EPHEMERAL)]).await;
    assert!(new.node("/lock").await.1.czxid > old.node("/lock").await.1.czxid);
}

#[tokio::test]
async fn a_certificate_names_the_client() {
    let cluster = TestCluster::of(cluster(1).tls().http()).await;
    assert_eq!(word(&cluster, 1, "ruok\r\n").await, "imok");
    let mut zk = Zk::open(&cluster, 1).await;
    let only = |scheme: &str, id: &str| vec![Acl { perms: perms::ALL, scheme: scheme.into(), id: id.into() }];
    zk.all([create("/a", "", PERSISTENT), Request::SetAcl { path: "/a".into(), acl: only("auth", ""), version: 0 }])
        .await;
    let acl = zk.call(Request::GetAcl { path: "/a".into() }).await;
    assert!(matches!(&acl, Ok(Response::Acl(acl, _)) if *acl == only("x509", "CN=Ringfence client")), "{acl:?}");

    let metrics = http::ask(cluster.node(1).http_address().unwrap(), "GET", "/metrics").await.unwrap().body;
    for line in ["port=\"client\"", "\nringfence_zookeeper_connections 1", "method=\"setACL\",outcome=\"ok\"} 1"] {
        assert_eq!(metrics.matches(line).count(), 1, "{line} in {metrics}");
    }
}

#[tokio::test]
async fn roles_restrict_reads_writes_and_events() {
    let cluster = TestCluster::of(cluster(1)).await;
    // A client without a role can connect only while roles are off.
    let mut zk = Zk::open(&cluster, 1).await;
    let admin = roles_on(&cluster, &[]).await;
    assert_eq!(zk.codes([get("/", false), create("/a", "", PERSISTENT)]).await, [code::NO_AUTH; 2]);

    admin.text(&["role", "put", "zookeeper", "--read", "zk/*", "--write", "zk/*"]).await;
    admin.text(&["user", "add", "(anonymous)", "--role", "zookeeper", "--no-password"]).await;
    zk.all([get("/", false), Request::AddWatch { path: "/".into(), mode: watch_mode::RECURSIVE }]).await;
    let invalid = zk.call(Request::Multi(vec![create("/a", "", PERSISTENT), create("/b", "", 99)])).await;
    assert_eq!(invalid, Ok(Response::Multi(vec![Err(code::OK), Err(code::BAD_ARGUMENTS)])));

    admin.text(&["role", "put", "zookeeper", "--read", "zk/a*", "--write", "zk/a*", "--write", "zk/blind"]).await;
    let codes = zk.codes(["/a", "/b", "/blind", "/c", "/a/b"].map(|path| create(path, "", PERSISTENT))).await;
    assert_eq!(codes, [0, code::NO_AUTH, 0, code::NO_AUTH, 0], "a refusal doesn't stop the writes behind it");
    assert_eq!(zk.take_events().await, ["1 /a", "1 /a/b"]);
    assert_eq!(zk.call(get("/blind", false)).await, Err(code::NO_AUTH));
    assert_eq!(word(&cluster, 1, "cons").await, "\n");
}
