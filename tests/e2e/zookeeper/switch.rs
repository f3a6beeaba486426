//! `import zookeeper --switch`, with a second cluster as its source.

use ringfence_harness::{
    TestCluster,
    cli::{Cli, next},
    wait::within,
    zookeeper::{Zk, create},
};
use ringfence_zookeeper_wire::{
    Acl, Request, Response,
    flags::{EPHEMERAL, PERSISTENT},
    perms,
};

use super::{
    access::{acl, create_with},
    sessions::cluster,
};

#[tokio::test]
async fn a_switch_is_refused_while_a_client_of_the_source_holds_a_lock() {
    let (source, target) = tokio::join!(TestCluster::of(cluster(1)), TestCluster::of(cluster(1).name("target")));
    let mut old = Zk::open(&source, 1).await;
    let entries = [Acl::open(), acl(perms::ALL, "sasl", "kafka"), acl(perms::ALL, "x509", "CN=a,O=b")].concat();
    old.all([create_with("/app", entries.clone(), PERSISTENT), create("/app/lock", "", EPHEMERAL)]).await;
    let (cli, from) = (Cli::of(&target), format!("{}/app", source.node(1).zookeeper_address().unwrap()));
    let switch = ["import", "zookeeper", "--from", &from, "--switch", "--wait", "0s"];

    let refusal = cli.fails(1, &switch).await;
    assert_eq!(refusal["error"], "STILL_HELD");
    assert!(refusal.to_string().contains(&format!("/app/lock (session {:#x})", old.session.session)), "{refusal}");

    old.all([Request::CloseSession]).await;
    assert!(cli.text(&switch).await.contains("the import is complete"));
    let copied = Zk::open(&target, 1).await.call(Request::GetAcl { path: "/app".into() }).await;
    assert!(matches!(&copied, Ok(Response::Acl(acl, _)) if *acl == entries), "{copied:?}");
}

#[tokio::test]
async fn a_switch_ends_by_comparing_the_cluster_with_the_source() {
    let (source, target) = tokio::join!(TestCluster::of(cluster(1)), TestCluster::of(cluster(1).name("target")));
    let mut old = Zk::open(&source, 1).await;
    let persistent = ["/app", "/app/a", "/app/a/b"].map(|path| create(path, "data", PERSISTENT));
    old.all(persistent).await;
    old.all([create("/app/lock", "", EPHEMERAL)]).await;
    let (cli, from) = (Cli::of(&target), format!("{}/app", source.node(1).zookeeper_address().unwrap()));
    let (mut import, mut lines) = cli.start(&["import", "zookeeper", "--from", &from, "--switch"]);
    while next(&mut lines).await["event"] != "waiting" {}
    cli.text(&["kv", "delete", "zk/app/a/b"]).await;
    old.all([Request::CloseSession]).await;
    assert!(within("the import to end", import.wait()).await.unwrap().success());
    assert_eq!(cli.text(&["kv", "get", "zk/app/a/b", "--raw"]).await, "data");
}

#[tokio::test]
async fn a_whole_tree_switches_although_its_root_has_no_data() {
    let (source, target) = tokio::join!(TestCluster::of(cluster(1)), TestCluster::of(cluster(1).name("target")));
    Zk::open(&source, 1).await.all([create("/app", "data", PERSISTENT)]).await;
    let (cli, from) = (Cli::of(&target), source.node(1).zookeeper_address().unwrap().to_string());
    assert!(cli.text(&["import", "zookeeper", "--from", &from, "--switch"]).await.contains("the import is complete"));
    assert_eq!(cli.text(&["kv", "get", "zk/app", "--raw"]).await, "data");
}

#[tokio::test]
async fn a_switch_is_refused_if_a_digest_isnt_sha_1() {
    let (source, target) = tokio::join!(TestCluster::of(cluster(1)), TestCluster::of(cluster(1).name("target")));
    let entries = [Acl::open(), acl(perms::ALL, "digest", &format!("app:{}=", "A".repeat(43)))].concat();
    Zk::open(&source, 1).await.all([create_with("/app", entries, PERSISTENT)]).await;
    let from = source.node(1).zookeeper_address().unwrap().to_string();
    let refusal = Cli::of(&target).fails(1, &["import", "zookeeper", "--from", &from, "--switch"]).await;
    assert_eq!(refusal["error"], "INCOMPLETE");
}
