//! A saga's run does its steps in order and, if it must undo them, does so in reverse order. There
//! is only one run for each id.

use std::time::Duration;

use futures::future::join_all;
use ringfence_harness::{TestCluster, apart::Apart, wait::poll};
use ringfence_patterns::{Error, RunState};

use super::shop::{Fault, Order, STEPS, Scene, done, saga, undone};

#[tokio::test]
async fn steps_run_in_order_and_are_undone_in_reverse() {
    let scene = Scene::new().await;
    scene.start("cancelled").await;
    scene.runs.clone().because("a test order").undo("cancelled").await.unwrap();
    let _worker = scene.work(saga(1, &STEPS)).await;
    assert_eq!(scene.outcome("cancelled").await, undone("", "a test order"));
    scene.start("tee-für-2").await;
    assert_eq!(scene.outcome("tee-für-2").await, done(&STEPS));
    assert_eq!(scene.calls("tee-für-2")[1].key(), "shop/order/tee-f%C3%BCr-2/charge");
    for (step, path) in [("charge", "reserve charge"), ("ship", "reserve charge ship")] {
        scene.start_into(step, step, Fault::Refuse).await;
        assert_eq!(scene.outcome(step).await, undone(step, "no money"));
        assert_eq!(scene.path(step), format!("{path} charge~undo reserve~undo"));
    }
    assert_eq!(scene.path("cancelled"), "");
    let ended = scene.runs.ended(3).await.unwrap();
    let ended: Vec<_> = ended.iter().map(|run| (run.id.as_str(), run.state)).collect();
    assert_eq!(ended, [("ship", RunState::Undone), ("charge", RunState::Undone), ("tee-für-2", RunState::Done)]);
    assert!(matches!(scene.runs.undo("ship").await, Err(Error::Conflict { .. })));
    assert!(matches!(scene.runs.retry("unknown").await, Err(Error::NotFound { .. })));
}

#[tokio::test]
async fn the_same_id_is_the_same_run() {
    let (scene, order) = (Scene::new().await, Order::default());
    let _worker = scene.work(saga(1, &STEPS)).await;
    let starts = join_all((0..8).map(|_| scene.runs.start("1", &order))).await;
    assert_eq!(starts.into_iter().filter(|run| run.as_ref().unwrap().is_new()).count(), 1);
    scene.outcome("1").await;
    scene.start_into("2", "charge", Fault::Fail).await;
    for id in ["1", "2"] {
        scene.put(&format!("new/{id}"), r#"{"notes":["again"]}"#).await;
    }
    scene.mend();
    scene.none_open().await;
    for id in ["1", "2"] {
        assert_eq!((scene.outcome(id).await, scene.path(id)), (done(&STEPS), STEPS.join(" ")));
    }
}

#[tokio::test]
async fn a_run_continues_in_one_trace_after_its_worker_and_the_leader_died() {
    let scene = Scene::of(TestCluster::start(3).await).await;
    let (shop, mortal) = (scene.shop.clone(), saga(1, &STEPS));
    let first =
        Apart::start(scene.cluster.client_builder(), async move |client| mortal.work(&client, shop).await.unwrap());
    let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
    scene.fault("1", "charge", Fault::Hang);
    scene.put("new/1", format!(r#"{{"notes":[],"traceparent":"00-{trace}-00f067aa0ba902b7-01"}}"#)).await;
    scene.start_into("1", "charge", Fault::Hang).await;
    drop(first);
    let dead = scene.client.locks().describe("shop/order~saga/v1~shards/members", 1).await.unwrap().owners[0].session;
    scene.mend();
    let _second = scene.work(saga(1, &STEPS)).await;
    scene.cluster.node(scene.cluster.leader().await).kill().await.unwrap();
    scene.cluster.leader().await;
    // Close the dead worker's session rather than wait for its TTL. The tests of shards cover
    // expiry.
    let _ = scene.client.sessions().close(dead).await;

    assert_eq!((scene.outcome("1").await, scene.path("1")), (done(&STEPS), STEPS.join(" ")));
    let calls = scene.calls("1");
    assert!(calls.len() > 3 && calls[0].token() < calls[calls.len() - 1].token(), "{calls:?}");
    assert!(calls.iter().all(|call| call.traceparent().starts_with(&format!("00-{trace}-"))), "{calls:?}");
}

#[tokio::test]
async fn the_newest_version_takes_new_runs_while_an_older_one_drains() {
    let scene = Scene::new().await;
    let old = scene.work(saga(1, &STEPS)).await;
    scene.start_into("old", "charge", Fault::Fail).await;
    old.stop().await;
    scene.mend();
    let _workers = (scene.work(saga(2, &["pack"])).await, scene.work(saga(1, &STEPS)).await);
    assert_eq!(scene.outcome("old").await, done(&STEPS));
    for id in (0..10).map(|id| id.to_string()) {
        scene.start(&id).await;
        assert_eq!(scene.outcome(&id).await, done(&["pack"]));
    }
}

#[tokio::test]
async fn only_the_last_ended_runs_are_kept() {
    let scene = Scene::new().await;
    let worker = scene.work(saga(1, &STEPS)).await;
    for id in ["d", "a", "c", "b"] {
        scene.start(id).await;
        scene.outcome(id).await;
    }
    worker.stop().await;
    let _worker = scene.work(saga(1, &STEPS).keep(2)).await;
    let read = async || scene.runs.ended(10).await.unwrap().into_iter().map(|run| run.id).collect::<Vec<_>>();
    poll("the oldest to be forgotten", read, |ids| *ids == ["b", "c"]).await;
}

#[test]
fn bad_definitions_are_refused() {
    let cases = [
        (saga(1, &[]), "1 to 64 steps"),
        (saga(1, &["a"; 65]), "not 65"),
        (saga(1, &["a", "a"]), "two steps"),
        (saga(1, &["ship", "a"]), "can't be undone"),
        (saga(1, &["a~undo"]), "contains ~"),
        (saga(1, &STEPS).at_once(0), "at_once"),
        (saga(1, &STEPS).within(Duration::ZERO), "within"),
    ];
    for (saga, cause) in cases {
        assert!(saga.check().unwrap_err().to_string().contains(cause), "{cause}");
    }
}
