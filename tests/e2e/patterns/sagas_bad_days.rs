//! How sagas cope with a state that has reached its size limit, missing rights, quotas, an outage
//! and a restored backup.

use std::time::Duration;

use ringfence_client::{Client, DeleteOptions, GetOptions, Keys, Rights, Role, Rule};
use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster,
    cli::Cli,
    wait::{poll, until, within},
};
use ringfence_patterns::{RunState, Runs, Worker};

use super::shop::{Fault, Order, STEPS, Scene, done, saga, undone};
use crate::common::new_user;

pub async fn troubled_by(worker: &Worker, cause: &str) {
    poll(cause, async || worker.trouble(), |error| error.as_ref().is_some_and(|it| it.to_string().contains(cause)))
        .await;
}

/// Fills the state with keys below `filler/`.
pub async fn fill(scene: &Scene) {
    let (kv, mut keys) = (scene.client.kv(), 0..);
    scene.cluster.until_status(1, "the limit to be known", |status| status.state_bytes_max > 0).await;
    for bytes in [1 << 19, 1 << 16, 1 << 13, 1 << 10, 1] {
        while kv.put(format!("filler/{:?}", keys.next()), vec![0; bytes]).await.is_ok() {}
    }
}

#[tokio::test]
async fn in_a_full_state_begun_runs_end_and_new_ones_wait() {
    let scene = Scene::of(TestCluster::of(Cluster::builder().nodes(1).setting("state_bytes_max", 4 << 20)).await).await;
    let worker = scene.work(saga(1, &STEPS)).await;
    for id in ["1", "2"] {
        scene.start_into(id, "reserve", Fault::Fail).await;
    }
    worker.stop().await;
    scene.start("new").await;
    fill(&scene).await;
    scene.mend();
    scene.fault("2", "ship", Fault::Refuse);

    let worker = scene.work(saga(1, &STEPS).room(60_000)).await;
    assert_eq!([scene.outcome("1").await, scene.outcome("2").await], [done(&STEPS), undone("ship", "no money")]);
    troubled_by(&worker, "STATE_FULL").await;
    assert_eq!((scene.runs.get("new").await.unwrap().state, scene.calls("new").len()), (RunState::Waiting, 0));
    scene.client.kv().delete_with(DeleteOptions::prefix("filler/")).await.unwrap();
    assert_eq!(scene.outcome("new").await, done(&STEPS));
}

const WORKER: &str = "--read shop/* --write shop/* --lock shop/*";

/// Switches roles on, and returns a client for each set of rights.
async fn users<const N: usize>(scene: &Scene, rights: [&str; N]) -> [Client; N] {
    let (cli, access, mut clients) = (Cli::of(&scene.cluster), scene.client.access(), Vec::new());
    for (number, rights) in rights.iter().enumerate() {
        let name = format!("user{number}");
        cli.text(&["role", "put", &name].into_iter().chain(rights.split(' ')).collect::<Vec<_>>()).await;
        clients.push(new_user(&scene.cluster, &name).await);
    }
    let rules = vec![Rule { keys: Keys::Prefix("".into()), rights: Rights::ALL }];
    access.put_role(Role { name: "admin".to_owned(), rules }).await.unwrap();
    new_user(&scene.cluster, "admin").await.access().enforce(true).await.unwrap();
    clients.try_into().unwrap()
}

#[tokio::test]
async fn the_documented_rights_and_quotas_suffice_and_a_missing_right_is_named() {
    let builder = Cluster::builder().nodes(1).setting("watches_each", 3).setting("requests_per_second_each", 50);
    let scene = Scene::of(TestCluster::of(builder).await).await;
    let starter = "--read shop/order~saga/* --write shop/order~saga/new/*";
    let no_records = "--read shop/* --lock shop/* --write shop/order~saga/v*";
    let [worker, starter, no_records] = users(&scene, [WORKER, starter, no_records]).await;
    let error = saga(1, &STEPS).work(&no_records, scene.shop.clone()).await.unwrap_err();
    assert!(error.to_string().contains("may not write"), "{error}");

    let _worker = saga(1, &STEPS).work(&worker, scene.shop.clone()).await.unwrap();
    let run = saga(1, &STEPS).start(&starter, "1", &Order::default()).await.unwrap();
    assert_eq!(within("the outcome", run.outcome()).await, Ok(done(&STEPS)));
}

#[tokio::test]
async fn a_worker_with_too_few_watches_says_so_and_still_works() {
    let scene = Scene::of(TestCluster::of(Cluster::builder().nodes(1).setting("watches_each", 1)).await).await;
    let [client] = users(&scene, [WORKER]).await;
    let worker = saga(1, &STEPS).work(&client, scene.shop.clone()).await.unwrap();
    Runs::of(&client, "shop/order").unwrap().start("1", &Order::default()).await.unwrap();
    troubled_by(&worker, "1 watches").await;
    let ended = GetOptions::prefix("shop/order~saga/done/");
    until("the run to end", async || client.kv().get_with(ended.clone()).await.unwrap().kvs.pop().ok_or("open")).await;
}

#[tokio::test]
async fn runs_continue_after_an_outage_and_after_a_restore() {
    let scene = Scene::new().await;
    let worker = scene.work(saga(1, &STEPS).ttl(Duration::from_secs(5))).await;
    scene.start_into("1", "charge", Fault::Hang).await;
    let file = scene.cluster.directory().join("backup");
    Cli::of(&scene.cluster).text(&["backup", file.to_str().unwrap()]).await;
    let restored = TestCluster::prepare(Cluster::builder().name("restored").nodes(1));
    restored.restore(1, &file).await;
    restored.revive(1).await;

    scene.cluster.node(1).pause().await.unwrap();
    until("the lease to end", async || worker.shares().is_empty().then_some(()).ok_or("it has shares")).await;
    scene.mend();
    scene.cluster.node(1).resume().await.unwrap();
    assert_eq!((scene.outcome("1").await, scene.path("1")), (done(&STEPS), STEPS.join(" ")));

    let again = Scene::of(restored).await;
    let _worker = again.work(saga(1, &STEPS)).await;
    assert_eq!((again.outcome("1").await, again.path("1").as_str()), (done(&STEPS), "charge ship"));
    let [before, after] = [&scene, &again].map(|scene| scene.calls("1").pop().unwrap());
    assert!(after.key() == before.key() && after.token() > before.token());
}
