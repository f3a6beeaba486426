//! The client beside runtimes that block, hang, shut down or pause their clock.

use std::time::{Duration, Instant};

use ringfence_client::{CampaignState, Error, Loss, WatchOptions};
use ringfence_client_fake::{builder, cluster, connected};
use tokio::runtime::{Builder, Runtime};

use crate::patience::{block_until, within};

/// Short enough to outwait, and long enough for a busy machine.
const TTL: Duration = Duration::from_secs(6);
const LONG_TTL: Duration = Duration::from_secs(600);

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

#[tokio::test]
async fn a_blocked_runtime_keeps_its_lock_and_still_releases_it() {
    let (fake, _nodes, client) = connected().await;
    let guard = client.lock("l").ttl(TTL).acquire().await.unwrap();
    let began = Instant::now();
    block_until(|| began.elapsed() > TTL);
    assert!(guard.is_valid());
    drop(guard);
    block_until(|| fake.queue(b"l").is_empty());
}

#[tokio::test]
async fn a_hung_runtime_loses_its_lock() {
    let (_fake, nodes) = cluster();
    let client = builder(&nodes).max_blocking(Duration::from_millis(1)).build().unwrap();
    let guard = client.lock("l").ttl(TTL / 2).acquire().await.unwrap();
    block_until(|| !guard.is_valid());
    assert_eq!(guard.lost().await, Loss::Lapsed);
}

#[test]
fn a_client_works_beside_an_idle_runtime_and_after_its_shutdown() {
    let (fake, nodes) = cluster();
    let first = runtime();
    let client = first.block_on(async { builder(&nodes).build().unwrap() });
    let guard = first.block_on(client.lock("l").ttl(LONG_TTL).acquire()).unwrap();
    let mut watcher = first.block_on(client.watch(WatchOptions::key("k"))).unwrap();
    runtime().block_on(client.kv().put("k", "v")).unwrap();
    drop(first);
    runtime().block_on(within(async {
        guard.session().renew().await.unwrap();
        guard.release().await.unwrap();
        assert!(watcher.next().await.unwrap().unwrap_err().to_string().contains("has shut down"));
        assert!(watcher.next().await.is_none());
    }));
    assert!(fake.queue(b"l").is_empty());
}

#[test]
fn without_the_thread_a_client_refuses_sessions_after_the_shutdown() {
    let (_fake, nodes) = cluster();
    let client = runtime().block_on(async { builder(&nodes).without_lease_thread().build().unwrap() });
    let error = runtime().block_on(within(client.lock("l").acquire())).unwrap_err();
    assert!(error.to_string().contains("has shut down"), "{error}");
}

#[tokio::test]
async fn a_lease_ignores_the_paused_clock_of_a_test() {
    let (_fake, _nodes, client) = connected().await;
    let guard = client.lock("l").ttl(LONG_TTL).acquire().await.unwrap();
    tokio::time::pause();
    tokio::time::advance(LONG_TTL * 2).await;
    tokio::time::resume();
    guard.session().renew().await.unwrap();
    assert!(guard.is_valid());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hung_work_loses_its_lock_beside_idle_workers() {
    let (_fake, nodes) = cluster();
    let client = builder(&nodes).max_blocking(Duration::from_millis(1)).build().unwrap();
    let hung = client.lock("l").ttl(TTL / 2).run(|lock| async move {
        block_until(|| !lock.is_valid());
        Ok(())
    });
    assert!(matches!(hung.await, Err(Error::NotHeld { .. })));
}

#[tokio::test]
async fn a_hung_leader_does_not_pass_for_a_standby() {
    let (_fake, nodes) = cluster();
    let client = builder(&nodes).max_blocking(Duration::from_millis(1)).build().unwrap();
    let (report, mut reported) = tokio::sync::mpsc::unbounded_channel();
    let candidate = client.election("e").candidate().ttl(TTL / 2).until(async move { reported.recv().await });
    let status = candidate.status();
    let campaign = candidate.while_leading(|_| async {
        block_until(|| status.state() == CampaignState::Hung);
        Ok(report.send(())?)
    });
    within(campaign).await.unwrap();
}

#[test]
fn a_latch_resigns_when_its_runtime_shuts_down() {
    let (fake, nodes) = cluster();
    let client = builder(&nodes).build().unwrap();
    let first = runtime();
    let latch = first.block_on(async { client.latch("e").ttl(LONG_TTL).start() });
    first.block_on(latch.wait_for_leadership()).unwrap();
    drop(first);
    assert!(runtime().block_on(latch.wait_for_leadership()).unwrap_err().to_string().contains("has shut down"));
    block_until(|| fake.queue(b"e").is_empty());
}
