//! An operator finds the holder of a ZooKeeper lock, ends its session, and later sees why it ended.

use ringfence_harness::{
    TestCluster,
    cli::Cli,
    wait::poll,
    zookeeper::{Zk, create, new_session},
};
use ringfence_zookeeper_wire::{
    ConnectRequest, Request,
    flags::{EPHEMERAL, PERSISTENT},
};
use serde_json::{Value, json};

use super::sessions::cluster;
use crate::common::{roles_on, write_file};

fn column(list: &Value, field: &str) -> Value {
    list.as_array().unwrap().iter().map(|item| item[field].clone()).collect()
}

fn id(zk: &Zk) -> String {
    format!("{:#x}", zk.session.session)
}

#[tokio::test]
async fn the_history_says_how_each_session_ended_also_after_a_restart() {
    let (cluster, mut hung) = Zk::with_cluster(cluster(1).setting("snapshot_entries", 100)).await;
    let cli = Cli::of(&cluster);
    let mut next = Zk::open(&cluster, 1).await;
    hung.all([create("/job", "", PERSISTENT), create("/job/z", "web-3", EPHEMERAL), create("/jobs", "", EPHEMERAL)])
        .await;
    next.all([create("/job/a", "", EPHEMERAL)]).await;
    for name in ["zk/job", "zk/job/", "/job"] {
        let keys = &cli.object(&["lock", "show", name]).await["keys"];
        assert_eq!(column(keys, "key"), json!(["zk/job/z", "zk/job/a"]));
        assert_eq!(keys[0]["session"], id(&hung)[2..]);
    }

    assert_eq!(cli.object(&["session", "close", &id(&hung)]).await["deleted"], 2);
    assert_eq!(hung.frame().await, None);
    assert_eq!(Zk::connect(&cluster, 1, &hung.resumption()).await.session.timeout_ms, 0, "it hears of its expiry");
    next.all([Request::CloseSession]).await;
    let mut silent = Zk::connect(&cluster, 1, &ConnectRequest { timeout_ms: 1, ..new_session() }).await;
    silent.all([create("/job/s", "", EPHEMERAL)]).await;
    let log = cluster.until_logged(1, "its session expired").await;
    assert!(log.contains(&id(&silent)) && log.contains("zk/job/z zk/jobs"), "{log}");
    assert_eq!(cli.text(&["lock", "show", "zk/job"]).await, "zk/job is free\n");
    let holds = &cli.object(&["lock", "history", "zk/job"]).await["holds"];
    assert_eq!(column(holds, "ended"), json!(["closed", "closed", "expired"]));
    assert_eq!(column(holds, "lost"), json!([true, false, true]));
    assert!(holds[0]["holder"].as_str().unwrap().ends_with(&format!("session {}, value \"web-3\"", id(&hung))));

    // After a snapshot, only the file has the losses.
    let mut node = cluster.raw(1);
    let applied = node.status().await.unwrap().applied_index;
    while node.status().await.unwrap().snapshot_index < applied {
        node.put("k", "v").await.unwrap();
    }
    let file = cluster.node(1).data().join(".lock-history");
    let read = async || String::from_utf8_lossy(&std::fs::read(&file).unwrap_or_default()).into_owned();
    poll("the last loss in the file", read, |text| text.contains("zk/job/s")).await;
    cluster.kill([1]).await;
    cluster.revive(1).await;
    let holds = &cli.object(&["lock", "history"]).await["holds"];
    assert_eq!(column(holds, "name"), json!(["zk/job/z", "zk/jobs", "zk/job/s"]));
}

#[tokio::test]
async fn only_an_admin_closes_a_session_and_only_a_reader_sees_its_nodes() {
    let cluster = TestCluster::of(cluster(1)).await;
    let alice = roles_on(&cluster, &[("bob", &["--lock", "zk/*"])]).await;
    alice.text(&["role", "put", "zookeeper", "--read", "zk/*", "--write", "zk/*"]).await;
    alice.text(&["user", "add", "(anonymous)", "--role", "zookeeper", "--no-password"]).await;
    let mut holder = Zk::open(&cluster, 1).await;
    holder.all([create("/job", "", EPHEMERAL)]).await;
    let home = tempfile::tempdir().unwrap();
    let other = Cli::of(&cluster).at_home(home.path());
    let close = ["session", "close", &id(&holder)];
    assert_eq!(other.fails(1, &close).await["error"], "FORBIDDEN");
    other.text(&["login", "bob", "--password-file", &write_file(home.path(), "password", "secret")]).await;
    assert_eq!(other.fails(1, &close).await["error"], "FORBIDDEN");
    assert_eq!(holder.node("/job").await.1.owner, holder.session.session, "its connection stays");
    assert!(other.text(&["lock", "show", "zk/job"]).await.starts_with("It may have holders"));

    alice.text(&close).await;
    assert!(alice.text(&["lock", "history"]).await.contains("lost: alice closed its session"));
    assert_eq!(other.object(&["lock", "history"]).await["holds"], json!([]));
}

#[tokio::test]
async fn the_history_quotes_a_nodes_value_only_to_a_caller_who_may_read_past_acls() {
    let cluster = TestCluster::of(cluster(1)).await;
    let alice = roles_on(&cluster, &[("bob", &["--read", "zk/*"])]).await;
    alice.text(&["role", "put", "zookeeper", "--read", "zk/*", "--write", "zk/*"]).await;
    alice.text(&["user", "add", "(anonymous)", "--role", "zookeeper", "--no-password"]).await;
    let mut holder = Zk::open(&cluster, 1).await;
    holder.all([create("/job", "private", EPHEMERAL)]).await;
    alice.text(&["session", "close", &id(&holder)]).await;
    let home = tempfile::tempdir().unwrap();
    let bob = Cli::of(&cluster).at_home(home.path());
    bob.text(&["login", "bob", "--password-file", &write_file(home.path(), "password", "secret")]).await;

    for command in [&["lock", "history"][..], &["lock", "history", "zk/job"]] {
        assert!(alice.text(command).await.contains("private"));
        let answer = bob.object(command).await;
        assert_eq!(column(&answer["holds"], "name"), json!(["zk/job"]));
        assert!(!answer.to_string().contains("private"), "{answer}");
    }
}
