//! Large requests, paths and sessions, quotas on subtrees, and what probes report.

use ringfence_harness::{
    TestCluster,
    cli::Cli,
    wait::{poll, until},
    zookeeper::{Zk, create, delete, get, set, word},
};
use ringfence_zookeeper_wire::{
    FRAME_BYTES_MAX, Request, Response, code,
    flags::{CONTAINER, EPHEMERAL, PERSISTENT},
    perms,
};
use tokio::io::AsyncWriteExt as _;

use super::{
    access::{acl, create_with},
    sessions::cluster,
};

async fn multi(zk: &mut Zk, parts: impl IntoIterator<Item = Request>) -> Vec<i32> {
    let Ok(Response::Multi(parts)) = zk.call(Request::Multi(parts.into_iter().collect())).await else { panic!() };
    parts.into_iter().map(|part| part.err().unwrap_or(0)).collect()
}

#[tokio::test]
async fn a_large_session_is_gone_when_its_close_is_answered() {
    let cluster = TestCluster::of(cluster(1)).await;
    let (mut zk, mut other) = (Zk::open(&cluster, 1).await, Zk::open(&cluster, 1).await);
    zk.all([create("/p", "", PERSISTENT)]).await;
    let codes = multi(&mut zk, (0..12_000).map(|nth| create(&format!("/p/{nth}"), "", EPHEMERAL))).await;
    assert!(codes.len() == 12_000 && codes.iter().all(|code| *code == 0));
    zk.all([Request::CloseSession]).await;
    assert_eq!(other.node("/p").await.1.children, 0);
}

#[tokio::test]
async fn other_protocols_read_and_delete_long_paths_and_large_nodes() {
    let (cluster, mut zk) = Zk::with_cluster(cluster(1).setting("zookeeper_request_bytes_max", 4 << 20)).await;
    let (long, data) = (format!("/d/{}", "n".repeat(65_529)), "x".repeat(2_090_000));
    zk.all([create("/d", "", PERSISTENT)]).await;
    let paths = [&long[..5000], &long, &format!("{long}n")];
    assert_eq!(multi(&mut zk, [create(paths[0], &data, PERSISTENT), create("/d/z", &data, PERSISTENT)]).await, [0; 2]);
    zk.all([create(paths[1], &data, PERSISTENT), create(paths[2], &data, PERSISTENT)]).await;
    assert_eq!(zk.codes([create(&format!("{long}nn"), "", PERSISTENT)]).await, [code::BAD_ARGUMENTS]);
    cluster.until_logged(1, "limit of 65533 bytes in a path").await;

    cluster.node(1).kill().await.unwrap();
    cluster.revive(1).await;
    assert!(Zk::open(&cluster, 1).await.node(paths[2]).await.0 == data);
    let (kv, key) = (cluster.client().await.kv(), format!("zk{}", paths[2]));
    assert_eq!(kv.get(&key).await.unwrap().unwrap().value.len(), data.len());
    // Each node fills a whole page of the listing, so the CLI must fetch four pages.
    assert_eq!(Cli::of(&cluster).text(&["kv", "list", "zk/d/"]).await.matches("zk/d/").count(), 4);
    kv.delete(&key).await.unwrap();
    assert_eq!(kv.get(&key).await.unwrap(), None);
}

#[tokio::test]
async fn the_log_names_each_limit_and_its_setting() {
    let (cluster, mut zk) = Zk::with_cluster(cluster(1).setting("watches_each", 1)).await;
    let many = (0..257).flat_map(|user| acl(perms::READ, "sasl", &user.to_string())).collect();
    let requests = [
        create_with("/a", many, PERSISTENT),
        create_with("/a", acl(perms::READ, "sasl", &"x".repeat(1025)), PERSISTENT),
        get("/", true),
        get("/zookeeper", true),
    ];
    assert_eq!(zk.codes(requests).await, [code::INVALID_ACL, code::INVALID_ACL, 0, code::SYSTEM]);
    zk.stream.write_all(&(FRAME_BYTES_MAX as i32 + 1).to_be_bytes()).await.unwrap();
    assert_eq!(zk.frame().await, None);
    for words in ["256 entries in an ACL", "1024 bytes in an ACL's id", "raise watches_each", "raise zookeeper_request"]
    {
        cluster.until_logged(1, words).await;
    }
}

fn quota(path: &str, limits: &str) -> [Request; 3] {
    let node = |name, data| create(&format!("/zookeeper/quota{path}{name}"), data, PERSISTENT);
    [node("", ""), node("/zookeeper_limits", limits), node("/zookeeper_stats", "count=0,bytes=0")]
}

#[tokio::test]
async fn a_hard_quota_refuses_writes_however_they_are_sent() {
    const OVER: i32 = code::QUOTA_EXCEEDED;
    let (cluster, mut zk) = Zk::with_cluster(cluster(1)).await;
    let new = |path| create(path, "", PERSISTENT);
    zk.all([create("/a", "12345", PERSISTENT), new("/a-"), new("/a/1")]).await;
    let limits = quota("/a", "count=-1,bytes=-1=;byteHardLimit=8;countHardLimit=3");
    let codes = zk.codes(limits.into_iter().chain([new("/a/2"), new("/a/3"), new("/a/2"), new("/a-/1")])).await;
    assert_eq!(codes, [0, 0, 0, 0, OVER, code::NODE_EXISTS, 0]);
    cluster.until_logged(1, "hard quota of 3 nodes").await;

    let codes = zk.codes([delete("/a/none"), new("/a/3"), delete("/a/2"), new("/a/3")]).await;
    assert_eq!(codes, [code::NO_NODE, OVER, 0, 0]);
    assert_eq!(zk.codes([set("/a/1", "12"), set("/a/3", "12"), set("/a", "123456")]).await, [0, OVER, 0]);
    assert_eq!(multi(&mut zk, [delete("/a/1"), new("/a/4"), new("/a/5"), new("/b")]).await, [0, 0, OVER, -2]);
    assert_eq!(multi(&mut zk, [delete("/a/1"), create("/a/4", "12", PERSISTENT)]).await, [0, 0]);

    cluster.node(1).kill().await.unwrap();
    cluster.revive(1).await;
    let mut zk = Zk::open(&cluster, 1).await;
    assert_eq!(zk.codes([new("/a/5"), delete("/zookeeper/quota/a/zookeeper_limits"), new("/a/5")]).await, [OVER, 0, 0]);
}

#[tokio::test]
async fn settings_soften_quotas_and_shorten_the_life_of_containers() {
    let cluster =
        TestCluster::of(cluster(1).setting("zookeeper_hard_quotas", false).setting("zookeeper_container_ms", 1)).await;
    let mut zk = Zk::open(&cluster, 1).await;
    zk.all(quota("/c", "countHardLimit=1")).await;
    zk.all([create("/c", "", CONTAINER), create("/c/1", "", PERSISTENT), delete("/c/1")]).await;
    cluster.until_logged(1, "ZooKeeper quota exceeded").await;
    until("the container to end", async || zk.call(get("/c", false)).await.err().ok_or("it exists")).await;
}

#[tokio::test]
async fn probes_have_zookeepers_fields() {
    let (cluster, mut zk) = Zk::with_cluster(cluster(1)).await;
    zk.all([create("/a", "", EPHEMERAL)]).await;
    let says =
        async |probe, words: &str| poll(words, async || word(&cluster, 1, probe).await, |it| it.contains(words)).await;
    let line = says("cons", "lop=CREA").await;
    let names: Vec<_> = line.split(['(', ',']).filter_map(|field| Some(field.split_once('=')?.0)).collect();
    assert_eq!(names.join(" "), "queued recved sent sid lop est to lcxid lzxid lresp llat minlat avglat maxlat");
    assert!(line.contains(&format!("lcxid=0x1,lzxid={:#x},", zk.zxid)), "{line}");
    assert!(says("mntr", "zk_peer_state\tleading - broadcast\n").await.contains("zk_ephemerals_count\t1\n"));
}
