//! Taking a lock and opening its session costs only one log entry, in every protocol.

use std::time::Duration;

use ringfence_cluster::Cluster;
use ringfence_etcd::proto::v3lockpb::{LockRequest, lock_client::LockClient};
use ringfence_harness::{
    TestCluster,
    cli::{Cli, next},
    http,
    raw::bytes,
    wait::{until, within},
};
use tokio::io::AsyncReadExt;

use super::lock_sets::queue_has;
use crate::http::api::open;

/// A TTL so long that no renewal enters the log during the test.
const TTL: Duration = Duration::from_secs(3600);

/// Counts the log entries that have carried requests so far. The leader's clock ticks don't count.
pub async fn entries(cluster: &TestCluster) -> u64 {
    let metrics = http::ask(cluster.node(1).http_address().unwrap(), "GET", "/metrics").await.unwrap().body;
    metrics.lines().find_map(|line| line.strip_prefix("ringfence_entry_requests_count ")).unwrap().parse().unwrap()
}

/// Returns how many log entries one call of `take` costs. On a busy machine, a late answer makes
/// the client retry, which costs extra entries. So this returns the minimum of several rounds, each
/// with a new lock name.
async fn cost<T>(cluster: &TestCluster, kind: &str, take: impl AsyncFn(&str) -> T) -> u64 {
    let (mut least, mut held) = (u64::MAX, Vec::new());
    let names = Vec::from_iter((0..5).map(|round| format!("{kind}-{round}")));
    for name in &names {
        let before = entries(cluster).await;
        held.push(within("the lock", take(name)).await);
        least = least.min(entries(cluster).await - before);
        queue_has(cluster, name, 1, 0).await;
    }
    // Never release the locks, because the releases' log entries would count towards the next
    // measurement.
    std::mem::forget(held);
    least
}

#[tokio::test]
async fn a_lock_with_a_session_of_its_own_costs_one_entry() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).http()).await;
    let (client, address) = (cluster.client().await, cluster.node(1).client_address().to_string());

    let etcd = async |name: &str| {
        LockClient::new(cluster.raw(1).channel).lock(LockRequest { name: bytes(name), lease: 0 }).await.unwrap()
    };
    assert_eq!(cost(&cluster, "etcd", etcd).await, 1);

    let curl = async |name: &str| {
        let (mut stream, mut status) = (open(&address, &format!("POST /v1/locks/{name}/hold?ttl=1h")).await, [0; 12]);
        stream.read_exact(&mut status).await.unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");
        stream
    };
    assert_eq!(cost(&cluster, "http", curl).await, 1);

    let acquire = async |name: &str| client.lock(name).ttl(TTL).acquire().await.unwrap();
    assert_eq!(cost(&cluster, "free", &acquire).await, 1);
    assert_eq!(cost(&cluster, "try", async |name| client.lock(name).ttl(TTL).try_acquire().await.unwrap()).await, 1);

    let eight = async |name: &str| {
        let others = (1..8).map(|number| format!("{name}.{number}"));
        client.lock_all([name.to_owned()].into_iter().chain(others)).ttl(TTL).acquire().await.unwrap()
    };
    assert_eq!(cost(&cluster, "set", eight).await, 1, "a set of eight free locks");

    let cli = Cli::of(&cluster);
    for verb in ["acquire", "try"] {
        let command = async |name: &str| cli.text(&["lock", verb, name, "--ttl", "1h", "--detach"]).await;
        assert_eq!(cost(&cluster, &format!("cli-{verb}"), command).await, 1);
    }

    let contended = async |name: &str| {
        let owner = acquire(name).await;
        let release = async {
            queue_has(&cluster, name, 1, 1).await;
            owner.release().await.unwrap();
        };
        tokio::join!(acquire(name), release).0
    };
    assert_eq!(cost(&cluster, "contended", contended).await, 3, "two claims and a release");

    let contended = async |name: &str| {
        let owner = acquire(name).await;
        let release = async {
            queue_has(&cluster, name, 1, 1).await;
            owner.release().await.unwrap();
        };
        tokio::join!(curl(name), release).0
    };
    assert_eq!(cost(&cluster, "contended-http", contended).await, 3, "two claims and a release");
}

#[tokio::test]
async fn a_command_that_gets_no_lock_leaves_no_session() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let (_owner, mut lines) = cli.start(&["lock", "acquire", "l", "--ttl", "1h"]);
    next(&mut lines).await;
    // On a busy machine a session may be left to expire, so retry until an attempt leaves no
    // session behind.
    for (wait, reason) in [("0s", "LOCK_HELD"), ("100ms", "WAIT_TIMEOUT")] {
        until("a refusal that leaves no session", async || {
            let before = cli.objects(&["session", "list"]).await.len();
            assert_eq!(cli.fails(74, &["lock", "acquire", "l", "--ttl", "1h", "--wait", wait]).await["error"], reason);
            let after = cli.objects(&["session", "list"]).await.len();
            if after == before { Ok(()) } else { Err(after) }
        })
        .await;
    }
}
