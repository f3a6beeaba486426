//! Shards: each share has exactly one live owner.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::SeqCst},
    },
    time::Duration,
};

use ringfence_client::Client;
use ringfence_harness::{
    TestCluster,
    apart::Apart,
    wait::{until, within},
};
use ringfence_patterns::{ShardWorker, Shards, ShardsInfo};
use tokio::sync::{Mutex, mpsc, oneshot};

/// Detects two owners that work on the same share at the same time.
#[derive(Default)]
struct Desks {
    busy: [Mutex<()>; 10],
    overlaps: AtomicU32,
}

fn worker(client: &Client, desks: &Arc<Desks>, ttl: u64) -> ShardWorker {
    let desks = desks.clone();
    Shards::of(client, "reports", 10).ttl(Duration::from_secs(ttl)).run(move |share| {
        let desks = desks.clone();
        async move {
            let desk = desks.busy[share.number() as usize].try_lock();
            desks.overlaps.fetch_add(desk.is_err().into(), SeqCst);
            share.leaving().await;
            // Stop slowly, to check that the next owner waits for this work to end.
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    })
}

async fn even(client: &Client, members: usize) -> ShardsInfo {
    until("even shares", async || match Shards::describe(client, "reports").await {
        Ok(info) if info.is_even() && info.members.len() == members => Ok(info),
        other => Err(other),
    })
    .await
}

#[tokio::test]
async fn shares_are_even_as_owners_come_leave_and_die() {
    let cluster = TestCluster::start(1).await;
    let (client, desks) = (cluster.client().await, Arc::new(Desks::default()));
    let first = worker(&client, &desks, 60);
    even(&client, 1).await;
    let (second, shared) = (worker(&client, &desks, 60), desks.clone());
    let third = Apart::start(cluster.client_builder(), async move |client| worker(&client, &shared, 2));
    even(&client, 3).await;
    drop(third);
    within("the first to leave", first.stop()).await;
    until("the survivor to have all", async || (second.shares().len() == 10).then_some(()).ok_or("not yet")).await;
    assert_eq!(desks.overlaps.load(SeqCst), 0);
}

#[tokio::test]
async fn work_is_dropped_with_its_lock_or_lease_and_restarts_after_a_panic() {
    let (cluster, client) = TestCluster::with_client(1).await;
    let ((begins, mut begun), calls) = (mpsc::unbounded_channel(), AtomicU32::new(0));
    let _worker = Shards::of(&client, "reports", 1).ttl(Duration::from_secs(3)).run(move |share| {
        assert!(calls.fetch_add(1, SeqCst) > 0, "the first call panics on purpose");
        let (alive, dropped) = oneshot::channel::<()>();
        begins.send((share, dropped)).unwrap();
        async move {
            let _alive = alive;
            pending().await
        }
    });
    let (first, dropped) = within("the restart", begun.recv()).await.unwrap();
    client.locks().force_release(first.lock(), first.token()).await.unwrap();
    within("the work to be dropped", dropped).await.unwrap_err();

    let (second, dropped) = within("the next owner", begun.recv()).await.unwrap();
    cluster.node(1).pause().await.unwrap();
    within("the lease to end", dropped).await.unwrap_err();
    cluster.node(1).resume().await.unwrap();
    let (third, _) = within("work after the outage", begun.recv()).await.unwrap();
    assert!(first.is_leaving() && second.is_leaving());
    assert!(first.token() < second.token() && second.token() < third.token());
}

#[tokio::test]
async fn bad_names_and_numbers_are_refused_and_stubborn_work_is_dropped() {
    let (_cluster, client) = TestCluster::with_client(1).await;
    let run = |name, count| Shards::of(&client, name, count).grace(Duration::from_millis(50)).run(|_| pending());
    let stubborn = run("reports", 4);
    even(&client, 1).await;
    client.kv().delete("reports~shards/count").await.unwrap();
    assert_eq!(even(&client, 1).await.count, 4, "a running process puts the number back");
    let other = ("reports", 8, "has 4 shares, and this process asks for 8");
    for (name, count, cause) in [other, ("a", 0, "not 0"), ("a", 1025, "1024"), ("a~b", 1, "~"), ("", 1, "empty")] {
        let worker = run(name, count);
        let error = within("the refusal", worker.failed()).await;
        assert!(error.to_string().contains(cause), "{error}");
        assert_eq!(worker.ready().await, Err(error));
    }
    within("the stop", stubborn.stop()).await;
    let info = Shards::describe(&client, "reports").await.unwrap();
    assert!(info.members.is_empty() && info.owners.is_empty(), "{info:?}");
}
