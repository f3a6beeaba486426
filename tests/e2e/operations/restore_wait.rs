//! A restored cluster waits out the locks that its backup lacks, in every protocol.

use std::{
    path::{Path, PathBuf},
    process::Output,
};

use ringfence_cluster::Builder;
use ringfence_etcd::proto::etcdserverpb::{PutRequest, kv_client::KvClient};
use ringfence_harness::{
    TestCluster, binaries,
    cli::Cli,
    http,
    raw::{refusal, release, text},
    wait::until,
    zookeeper::{Zk, create},
};
use ringfence_zookeeper_wire::flags::{EPHEMERAL, PERSISTENT};
use serde_json::Value;
use tonic::Code;

use crate::{
    common::{path, save_as_etcdctl},
    redis::client::{Redis, begins},
};

const LONG_TTL_MS: u64 = 600_000;

fn cluster(name: &str, nodes: usize) -> Builder {
    TestCluster::steady(nodes).name(name).redis().zookeeper().setting("zookeeper_timeout_ms_max", 120_000)
}

async fn back_up(source: &TestCluster) -> PathBuf {
    let file = source.directory().join("backup");
    Cli::of(source).text(&["backup", "--force", path(&file)]).await;
    file
}

/// Restores `file` on the first member of a new cluster, and returns that cluster and the output.
async fn restore(file: &Path, nodes: usize, flags: &[&str]) -> (TestCluster, Output) {
    let new = TestCluster::prepare(cluster("restored", nodes));
    let words = ["restore", path(file), "--json", "--config", path(new.node(1).config())];
    let output = binaries::ringfenced(&[&words, flags].concat()).await;
    (new, output)
}

async fn wait_ms(file: &Path) -> u64 {
    let (_, output) = restore(file, 1, &[]).await;
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice::<Value>(&output.stdout).unwrap()["lock_wait_ms"].as_u64().unwrap()
}

async fn take_and_release(source: &TestCluster, ttl_ms: u64) {
    let mut node = source.raw(1);
    let session = node.open(ttl_ms).await.unwrap();
    let token = node.try_lock("gone", session).await.unwrap().token;
    node.lock.release(release("gone", session, token)).await.unwrap();
}

#[tokio::test]
async fn the_wait_outlasts_the_longest_ttl_that_a_holder_has_had() {
    let source = TestCluster::of(cluster("old", 1)).await;
    source.raw(1).open(LONG_TTL_MS).await.unwrap();
    assert_eq!(wait_ms(&back_up(&source).await).await, 60_000, "that session holds nothing");

    let mut redis = Redis::open(&source, 1).await;
    assert_eq!(redis.all(["SET cache v EX 86400", "SET lock v NX PX 70000", "DEL lock"]).await, ["+OK", "+OK", ":1"]);
    assert_eq!(wait_ms(&back_up(&source).await).await, 75_000);

    take_and_release(&source, 200_000).await;
    assert_eq!(wait_ms(&back_up(&source).await).await, 205_000);
    let snapshot = source.directory().join("snapshot");
    save_as_etcdctl(&source, &snapshot).await;
    assert_eq!(wait_ms(&snapshot).await, 205_000);

    take_and_release(&source, LONG_TTL_MS).await;
    let file = back_up(&source).await;
    source.kill([1]).await;
    for source in [&*file, source.node(1).data()] {
        let (new, output) = restore(source, 1, &[]).await;
        assert!(output.status.code() == Some(3) && text(&output.stderr).contains("--lock-wait 605s"), "{output:?}");
        assert!(!new.node(1).data().exists(), "nothing is begun");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_protocol_gets_a_lock_during_the_wait_and_holders_keep_theirs() {
    let source = TestCluster::of(cluster("old", 1)).await;
    let session = source.raw(1).open(LONG_TTL_MS).await.unwrap();
    let token = source.raw(1).try_lock("known", session).await.unwrap().token;
    assert_eq!(Redis::open(&source, 1).await.ask("SET known v NX EX 3600").await, "+OK");
    let (new, _) = restore(&back_up(&source).await, 3, &["--lock-wait", "1h"]).await;
    new.spawn(new.ids());
    for id in [2, 3] {
        new.until_logged(1, &format!("is a voter now member={id}")).await;
    }
    // The wait outlasts a restart of all members, and the loss of the restored one.
    new.kill(new.ids()).await;
    new.spawn([2]);
    new.revive(3).await;

    let mut node = new.raw(3);
    let refused = node.try_lock("unknown", session).await;
    assert!(refused.as_ref().is_err_and(|status| status.message().contains("was restored")), "{refused:?}");
    assert_eq!(refusal(refused), (Code::ResourceExhausted, "OVERLOADED".to_owned()));
    let address = new.node(3).client_address();
    let mut etcd = KvClient::connect(format!("http://{address}")).await.unwrap();
    let refused = etcd.put(PutRequest { key: "k".into(), ..PutRequest::default() }).await.unwrap_err();
    assert!(refused.code() == Code::Unavailable && refused.message().contains("was restored"), "{refused:?}");
    let answer =
        http::ask(address, "POST", &format!("/v1/locks/unknown/acquire?session={session:016x}")).await.unwrap();
    assert!(answer.code == 429 && answer.body.contains("was restored"), "{}", answer.body);
    let mut redis = Redis::open(&new, 3).await;
    begins(&redis.ask("SET unknown v NX PX 9000").await, "-LOADING");
    let swap = "redis.call('del', 'known') return redis.call('set', 'unknown', 'v', 'NX', 'PX', 9000)";
    begins(&redis.ask(&format!("EVAL \"{swap}\" 0")).await, "-LOADING");
    assert!(node.status().await.unwrap().alarms.iter().any(|alarm| alarm.kind == "restored"));

    assert_eq!(redis.all(["PEXPIRE known 90000", "DEL known"]).await, [":1", ":1"]);
    assert!(node.owns("known", token).await.unwrap());
    node.lock.release(release("known", session, token)).await.unwrap();
    assert!(node.try_lock("known", session).await.is_err(), "the old cluster may have passed it on");
    Cli::of(&new).text(&["role", "put", "late", "--read", "app/*"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_clients_go_on_by_themselves() {
    let source = TestCluster::of(cluster("old", 1)).await;
    let (new, _) = restore(&back_up(&source).await, 1, &["--lock-wait", "4s"]).await;
    new.revive(1).await;
    let is_over = async || new.raw(1).status().await.unwrap().alarms.is_empty();
    let zookeeper = async {
        Zk::open(&new, 1).await.all([create("/locks", "", PERSISTENT), create("/locks/a", "", EPHEMERAL)]).await;
        is_over().await
    };
    let command = async {
        Cli::of(&new).text(&["lock", "run", "job", "--", "true"]).await;
        is_over().await
    };
    assert_eq!(tokio::join!(zookeeper, command), (true, true));
    until("a write", async || new.raw(1).put("k", "v").await).await;
}
