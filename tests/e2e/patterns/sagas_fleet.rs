//! Deployments, waiting runs and finished runs must not disturb a fleet of workers.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use ringfence_client::{DeleteOptions, GetOptions};
use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster,
    wait::{poll, until, within},
};
use ringfence_patterns::{Error, OnTimeout, Outcome, Saga, Worker, share_of};
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::{
    sagas_bad_days::{fill, troubled_by},
    shop::{Fault, STEPS, Scene, done, saga},
};

async fn has_shares(worker: &Worker, count: usize) {
    until("the shares", async || (worker.shares().len() == count).then_some(()).ok_or(worker.shares())).await;
}

async fn ended_are(scene: &Scene, holds: impl Fn(u64) -> bool) {
    let all = GetOptions::prefix("shop/order~saga/done/").count_only();
    let read = async || scene.client.kv().get_with(all.clone()).await.unwrap().count;
    poll("the ended runs to be trimmed", read, |count| holds(*count)).await;
}

#[tokio::test]
async fn a_new_worker_gets_only_idle_shares() {
    let (scene, patient) = (Scene::new().await, || saga(1, &["ship"]).within(Duration::from_secs(3600)));
    let (old, ids) = (scene.work(patient()).await, (0..20).map(|id| id.to_string()));
    for id in ids.clone() {
        scene.start_into(&id, "ship", Fault::Hang).await;
    }
    let new = scene.work(patient()).await;
    has_shares(&new, 32).await;
    assert!(ids.clone().all(|id| scene.calls(&id).len() == 1 && old.shares().contains(&share_of(&id, 64))));
    assert_eq!(old.load().calls, 20);
}

#[tokio::test]
async fn only_a_death_counts_as_a_takeover() {
    let scene = Scene::new().await;
    let takeovers = async |calls: usize| {
        until("the next call", async || (scene.calls("1").len() == calls).then_some(()).ok_or(())).await;
        scene.runs.get("1").await.unwrap().history.iter().filter(|entry| entry.event == "takeover").count()
    };
    let hasty = || saga(1, &["ship"]).within(Duration::from_secs(3600)).grace(Duration::ZERO);
    let worker = scene.work(hasty()).await;
    scene.start_into("1", "ship", Fault::Hang).await;
    worker.stop().await;
    let worker = scene.work(hasty()).await;
    assert_eq!(takeovers(2).await, 0);
    drop(worker);
    let _worker = scene.work(hasty()).await;
    assert_eq!(takeovers(3).await, 1);
}

#[tokio::test]
async fn waiting_runs_hold_no_slot_and_move_without_a_write() {
    let scene = Scene::new().await;
    let timeout = Some((Duration::from_secs(3600), OnTimeout::Undo));
    let waits = Saga::<(), Value>::with_results("shop/order", 1).wait_for_signal("go", timeout).at_once(1);
    let waiting = async |worker: &Worker| {
        until("all to wait", async || (worker.load().waiting == 200).then_some(()).ok_or(worker.load())).await;
        scene.client.kv().get_with(GetOptions::prefix("shop/order~saga/run/")).await.unwrap().kvs
    };
    let worker = waits.work(&scene.client, Arc::new(())).await.unwrap();
    join_all((0..200).map(async |id| scene.runs.start(&id.to_string(), &id).await.unwrap())).await;
    let before = waiting(&worker).await;
    drop(worker);
    let worker = waits.work(&scene.client, Arc::new(())).await.unwrap();
    assert!(waiting(&worker).await == before && scene.runs.open().await.unwrap().iter().all(|run| run.stuck.is_none()));
    assert_eq!(scene.runs.signal("7", "go", &"now").await, Ok(true));
    let outcome = within("the end", scene.runs.run("7").outcome()).await;
    assert_eq!(outcome, Ok(Outcome::Done(json!({"input": 7, "results": {"go": "now"}}))));
}

#[tokio::test]
async fn a_signal_that_does_not_come_undoes_the_run_and_a_version_keeps_its_format() {
    let scene = Scene::new().await;
    let timeout = Some((Duration::from_millis(1), OnTimeout::Undo));
    let waits = |version| Saga::<(), Value>::with_results("shop/order", version).wait_for_signal("go", timeout);
    let old = scene.work(saga(1, &STEPS)).await;
    assert!(matches!(waits(1).work(&scene.client, Arc::new(())).await, Err(Error::Conflict { .. })));
    old.stop().await;
    let _new = waits(2).work(&scene.client, Arc::new(())).await.unwrap();
    assert!(matches!(saga(2, &STEPS).work(&scene.client, scene.shop.clone()).await, Err(Error::Conflict { .. })));
    scene.start("1").await;
    assert_eq!(scene.outcome("1").await, super::shop::undone("go", "no signal came in time"));
}

#[tokio::test]
async fn a_result_that_a_full_state_refuses_is_kept_and_its_step_is_not_repeated() {
    let scene = Scene::of(TestCluster::of(Cluster::builder().nodes(1).setting("state_bytes_max", 4 << 20)).await).await;
    let large = async |permits: Arc<Semaphore>, _, _| {
        permits.acquire().await.unwrap().forget();
        Ok(json!("x".repeat(60_000)))
    };
    let (permits, large) = (Arc::new(Semaphore::new(0)), Saga::with_results("shop/order", 1).last("render", large));
    let worker = large.work(&scene.client, permits.clone()).await.unwrap();
    let run = scene.runs.start("1", &Value::Null).await.unwrap();
    until("the call", async || (worker.load().calls == 1).then_some(()).ok_or(())).await;
    fill(&scene).await;
    permits.add_permits(1);
    troubled_by(&worker, "STATE_FULL").await;
    scene.client.kv().delete_with(DeleteOptions::prefix("filler/")).await.unwrap();
    assert!(matches!(within("the end", run.outcome()).await, Ok(Outcome::Done(_))));
}

#[tokio::test]
async fn ended_runs_are_trimmed_by_bytes_and_by_age() {
    let scene = Scene::of(TestCluster::of(Cluster::builder().nodes(1).setting("state_bytes_max", 4 << 20)).await).await;
    let worker = scene.work(saga(1, &["ship"]).keep_bytes(4 << 20)).await;
    let notes = "x".repeat(50_000);
    for id in (0..25).map(|id| id.to_string()) {
        scene.put(&format!("new/{id}"), json!({ "notes": [notes] }).to_string()).await;
        assert_eq!(scene.outcome(&id).await, done(&[&notes, "ship"]));
    }
    worker.stop().await;
    // By default, ended runs may take a quarter of the state's memory limit.
    for (limited, left) in [(saga(1, &["ship"]), 20), (saga(1, &["ship"]).keep_bytes(120_000), 2)] {
        let worker = scene.work(limited).await;
        ended_are(&scene, |count| count == left).await;
        worker.stop().await;
    }
    assert_eq!(scene.runs.ended(9).await.unwrap().iter().map(|run| &run.id).collect::<Vec<_>>(), ["24", "23"]);
    let _worker = scene.work(saga(1, &["ship"]).keep_for(Duration::from_millis(1))).await;
    ended_are(&scene, |count| count == 0).await;
}
