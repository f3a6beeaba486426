//! Tests of ZooKeeper nodes: how native clients see them, the order of requests and events, limits,
//! and bad input.

use std::iter::repeat_n;

use ringfence_client::{Compare, DeleteOptions, Op, Txn};
use ringfence_harness::{
    TestCluster,
    cli::{Cli, next},
    wait::{poll, until},
    zookeeper::{Zk, create, delete, get, new_session, set, word},
};
use ringfence_zookeeper_wire::{
    Acl, Create, FRAME_BYTES_MAX, Reply, Request, Response, code,
    flags::{EPHEMERAL, PERSISTENT, SEQUENTIAL, TTL},
    op, perms, watch_mode,
};
use tokio::io::AsyncWriteExt as _;

use super::sessions::cluster;

pub fn watch_all() -> Request {
    Request::AddWatch { path: "/".into(), mode: watch_mode::RECURSIVE }
}

pub async fn watches_are(cluster: &TestCluster, count: usize) {
    let read = async || word(cluster, 1, "wchs").await;
    poll("the number of watches", read, |answer| answer.ends_with(&format!("Total watches:{count}\n"))).await;
}

#[tokio::test]
async fn native_clients_read_watch_fence_and_delete_nodes() {
    let cluster = TestCluster::of(cluster(1)).await;
    let kv = cluster.client().await.kv();
    assert_eq!(kv.put("zk/mine", "").await.unwrap().revision, 2, "the open port alone changes nothing");
    assert!(Zk::try_connect(&cluster, 1, &new_session()).await.is_none());
    cluster.until_logged(1, "move those keys").await;
    kv.delete("zk/mine").await.unwrap();

    let mut zk = Zk::open(&cluster, 1).await;
    zk.all([create("/app", "", PERSISTENT), create("/app/lock", "first", EPHEMERAL)]).await;
    let token = zk.node("/app/lock").await.1.czxid.cast_unsigned();
    assert_eq!(kv.get("zk/app/lock").await.unwrap().unwrap().value, "first");
    assert_eq!(kv.put("zk/app/lock", "").await.unwrap_err().kind(), "INVALID_KEY");
    let fenced = || Txn::new().when(Compare::create_revision("zk/app/lock").equals(token)).then(Op::put("work", ""));
    assert!(kv.txn(fenced()).await.unwrap().succeeded);
    let (_watch, mut events) = Cli::of(&cluster).start(&["watch", "zk/app/lock", "--from", &token.to_string()]);
    assert_eq!(next(&mut events).await["value"], "first");
    zk.all([Request::Multi(vec![delete("/app/lock"), create("/app/lock", "second", EPHEMERAL)])]).await;
    assert_eq!(next(&mut events).await["value"], "second");
    assert!(!kv.txn(fenced()).await.unwrap().succeeded, "the first owner is fenced off");

    zk.all([get("/app/lock", true)]).await;
    assert_eq!(kv.delete("zk/app").await.unwrap_err().kind(), "INVALID_RANGE");
    kv.delete_with(DeleteOptions::prefix("zk/")).await.unwrap();
    assert_eq!(zk.take_events().await, ["2 /app/lock"]);
    assert_eq!(Zk::open(&cluster, 1).await.node("/zookeeper").await.1.children, 2, "system nodes come back");
}

#[tokio::test]
async fn events_follow_net_changes_and_acls() {
    let cluster = TestCluster::of(cluster(1)).await;
    let (mut zk, mut watcher) = (Zk::open(&cluster, 1).await, Zk::open(&cluster, 1).await);
    watcher.all([Request::MultiRead(vec![get("/", true)])]).await;
    watches_are(&cluster, 0).await;
    watcher.all([watch_all(), get("/", true)]).await;
    zk.all([
        set("/", "root"),
        Request::Multi(vec![create("/never", "", PERSISTENT), delete("/never"), create("/a", "", PERSISTENT)]),
        Request::Multi(vec![delete("/a"), create("/a", "", PERSISTENT)]),
    ])
    .await;
    assert_eq!(watcher.take_events().await, ["3 /", "1 /a", "2 /a", "1 /a"]);

    let acl = vec![Acl { perms: perms::ALL, scheme: "auth".into(), id: String::new() }];
    let secret = |path| Request::Create(Create { acl: acl.clone(), ..Create::new(path, "", PERSISTENT) });
    let login = Request::Auth { scheme: "digest".into(), credentials: "alice:wonderland".into() };
    zk.all([login, secret("/s"), secret("/s/t"), set("/s", "new"), delete("/s/t")]).await;
    zk.all([Request::Create(Create { ttl_ms: 50, ..Create::new("/brief", "", TTL) })]).await;
    until("the TTL to end", async || zk.call(get("/brief", false)).await.err().ok_or("it exists")).await;
    assert_eq!(watcher.take_events().await, ["1 /brief", "2 /brief"]);
    watches_are(&cluster, 1).await;
    drop(watcher);
    watches_are(&cluster, 0).await;
}

#[tokio::test]
async fn a_long_pipeline_keeps_its_order() {
    let (_cluster, mut zk) = Zk::with_cluster(cluster(1)).await;
    zk.all([create("/q", "", PERSISTENT), create("/big", &"x".repeat(1_000_000), PERSISTENT)]).await;
    // In a pipeline, a read of the parent node delays the writes that follow it. A read of an
    // unrelated node doesn't.
    let ten = || Request::Multi(vec![create("/q/", "", SEQUENTIAL); 10]);
    let list = Request::GetChildren { path: "/q".into(), watch: true };
    let round = || repeat_n([ten(), get("/", false)], 70).flatten().chain([list.clone()]);
    // The large replies fill the socket, and the requests behind them fill the server's queue.
    zk.send(repeat_n(get("/big", false), 20).chain((0..4).flat_map(|_| round()))).await;
    let mut listings = Vec::new();
    while listings.len() < 4 {
        if let Response::Children(names) = zk.reply().await.unwrap() {
            listings.push((names.len(), zk.events.len()));
        }
    }
    assert_eq!(listings, [(700, 0), (1400, 1), (2100, 2), (2800, 3)]);

    let Ok(Response::Multi(parts)) = zk.call(Request::MultiRead(vec![get("/big", false); 1000])).await else {
        panic!()
    };
    assert_eq!(parts.iter().position(|part| *part == Err(code::SYSTEM)), Some(17), "a reply is bounded");
}

#[tokio::test]
async fn limits_refuse_or_delay_single_requests() {
    let limits = cluster(1).setting("state_bytes_max", 1 << 20).setting("watches_each", 1);
    let (cluster, mut zk) = Zk::with_cluster(limits.setting("requests_per_second_each", 20)).await;
    let large = "x".repeat(450_000);
    zk.all(["/1", "/2"].map(|path| create(path, &large[..300_000], PERSISTENT))).await;
    // These writes are sent as one group. After the second is refused, the third must be resent
    // with a new sequence number.
    let writes = [create("/a", "", PERSISTENT), create("/b", &large, PERSISTENT), set("/a", "1")];
    assert_eq!(zk.codes(writes).await, [0, code::SYSTEM, 0]);
    cluster.until_logged(1, "refused a ZooKeeper client's write: the state is full").await;
    assert_eq!(
        zk.codes([get("/a", true), get("/", true), set("/a", "2"), get("/", true)]).await,
        [0, code::SYSTEM, 0, 0]
    );
    zk.all(repeat_n([set("/a", "3"), get("/a", false)], 15).flatten()).await;
    assert_eq!(zk.node("/a").await.1.version, 17);
}

#[tokio::test]
async fn a_client_that_reads_no_events_is_disconnected() {
    let cluster = TestCluster::of(cluster(1)).await;
    let (mut zk, mut stuck) = (Zk::open(&cluster, 1).await, Zk::open(&cluster, 1).await);
    let path = format!("/{}", "名".repeat(1360));
    zk.all([create("/big", &"x".repeat(1_000_000), PERSISTENT)]).await;
    stuck.all([watch_all()]).await;
    stuck.send(repeat_n(get("/big", false), 200)).await;
    zk.all([create(&path, "", PERSISTENT)]).await;
    for _ in 0..21 {
        zk.all(repeat_n(Request::Multi(vec![delete(&path), create(&path, "", PERSISTENT)]), 100)).await;
    }
    cluster.until_logged(1, "unread replies and events").await;
    watches_are(&cluster, 0).await;
    assert_eq!(Zk::connect(&cluster, 1, &stuck.resumption()).await.session, stuck.session);
}

#[tokio::test]
async fn a_quota_counts_and_warns() {
    let (cluster, mut zk) = Zk::with_cluster(cluster(1)).await;
    let nodes = [
        ("/zookeeper/quota/a", ""),
        ("/zookeeper/quota/a/zookeeper_limits", "count=1,bytes=-1"),
        ("/zookeeper/quota/a/zookeeper_stats", "count=0,bytes=0"),
        ("/a", "12"),
        ("/a/b", "345"),
    ];
    zk.all(nodes.map(|(path, data)| create(path, data, PERSISTENT))).await;
    assert_eq!(zk.node("/zookeeper/quota/a/zookeeper_stats").await.0, "count=2,bytes=5");
    cluster.until_logged(1, "ZooKeeper quota exceeded").await;
}

#[tokio::test]
async fn bad_input_changes_nothing() {
    let (cluster, mut zk) = Zk::with_cluster(cluster(1)).await;
    zk.node("/").await;
    let before = zk.zxid;
    let ints = |ints: &[i32]| ints.iter().flat_map(|int| int.to_be_bytes()).collect::<Vec<u8>>();
    for frame in [&[-1][..], &[FRAME_BYTES_MAX as i32 + 1], &[0], &[4, 1]] {
        let mut bad = Zk::open(&cluster, 1).await;
        bad.stream.write_all(&ints(frame)).await.unwrap();
        assert_eq!(bad.frame().await, None, "{frame:?}");
    }
    let mut cut = Zk::open(&cluster, 1).await;
    cut.stream.write_all(&ints(&[100, 1, op::CREATE])).await.unwrap();
    cut.stream.shutdown().await.unwrap();
    assert_eq!(cut.frame().await, None);
    assert_eq!(word(&cluster, 1, "GET / HTTP/1.1\r\n\r\n").await, "");

    for length in [i32::MAX, -2] {
        zk.stream.write_all(&ints(&[12, 7, op::CREATE, length])).await.unwrap();
        let reply = Reply::decode(&zk.frame().await.unwrap(), op::CREATE).unwrap();
        assert_eq!((reply.xid, reply.result), (7, Err(code::MARSHALLING)));
    }
    let long = format!("/{}", "n".repeat(65_533));
    let paths = ["", "a", "/a\0", "/..", "/\u{1}", &long].map(|path| create(path, "", PERSISTENT));
    assert_eq!(zk.codes(paths).await, [code::BAD_ARGUMENTS; 6]);
    assert_eq!(zk.call(Request::Exists { path: "/a\0".into(), watch: true }).await, Err(code::BAD_ARGUMENTS));
    let stale = Request::SetData { path: "/".into(), data: None, version: 5 };
    let codes =
        zk.codes([stale, create("/a", "", TTL), Request::Unknown { op: 16 }, set("/zookeeper/config", "")]).await;
    assert_eq!(codes, [code::BAD_VERSION, code::BAD_ARGUMENTS, code::UNIMPLEMENTED, code::NO_AUTH]);
    let multi = zk.call(Request::Multi(vec![delete("/missing"), create("/a", "", 99)])).await;
    assert_eq!(
        multi,
        Ok(Response::Multi(vec![Err(code::NO_NODE), Err(code::ROLLED_BACK)])),
        "the first failure counts"
    );
    assert_eq!(zk.zxid, before);
}
