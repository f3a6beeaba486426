//! Sagas under operators' requests, cancellations, deadlines and deploys.

use std::{process::Stdio, time::Duration};

use ringfence_harness::wait::{until, within};
use ringfence_patterns::{Error, Health, Runs, Service, Stuck, share_of};
use serde_json::json;

use super::{
    sagas_format_2::{open, work},
    sagas_over_http::{NAME, Shop},
    shop::{Fault, STEPS, Scene, done, saga, undone},
    step_service::{HELD, SILENCE, StepService},
};
use crate::common::{terminate, words};

const CHARGE: &str = "name = 'charge', run = '${AT}/charge', undo = '${AT}/refund/{result.id}'";
const SHIP: &str = "name = 'ship', run = '${AT}/ship'";
const RECEIPT: &str = r#"{"id":17}"#;

async fn start_into(shop: &Shop, service: &StepService, id: &str, path: &str) {
    shop.saga("start", id).await;
    until(path, async || service.paths(id).into_iter().find(|called| called == path).ok_or(id)).await;
}

#[tokio::test]
async fn a_request_applies_only_to_what_it_selected() {
    let (shop, service) = open(&format!("{{ {CHARGE} }}, {{ name = 'paid', wait = 'signal' }}")).await;
    let (_worker, runs) = (work(&shop, &service), Runs::of(&shop.cluster.client().await, NAME).unwrap());
    service.answer("/charge", "500 Broken", "");
    shop.saga("start", "back").await;
    shop.shows("back", "stuck", "failing").await;
    let seen = runs.get("back").await.unwrap();
    service.answer("/charge", "200 OK", RECEIPT);
    shop.shows("back", "step", "paid").await;
    for late in [runs.skip_at(&seen).await, runs.undo_at(&seen).await, runs.retry_at(&seen).await] {
        assert!(matches!(&late, Err(Error::Conflict { message }) if message.contains("moved on")), "{late:?}");
    }

    service.answer("/charge", "500 Broken", "");
    service.answer("/refund/17", "500 Broken", "");
    shop.saga("undo", "back").await;
    shop.saga("start", "forth").await;
    for id in ["back", "forth"] {
        shop.shows(id, "stuck", "failing").await;
    }
    let skip = "saga skip shop/order --stuck --step charge";
    let tried = shop.cli.text(&words(&format!("{skip} --undoing --dry-run"))).await;
    assert_eq!(tried.trim(), "would skip back at the undo of charge");
    let skipped = shop.cli.object(&words(skip)).await;
    assert_eq!(json!([skipped["id"], skipped["applied"]]), json!(["forth", true]));
    assert_eq!(shop.saga("show", "back").await["state"], "undoing");
}

#[tokio::test]
async fn a_stored_cancellation_outlasts_later_requests() {
    let scene = Scene::new().await;
    let worker = scene.work(saga(1, &STEPS)).await;
    scene.start_into("1", "ship", Fault::Fail).await;
    worker.stop().await;
    scene.mend();
    scene.put("ask/1", r#"{"do":"undo","reason":"unwanted"}"#).await;
    for later in [scene.runs.retry("1").await, scene.runs.skip("1").await] {
        assert!(matches!(later, Err(Error::Conflict { .. })), "{later:?}");
    }
    scene.put("ask/1", r#"{"do":"retry"}"#).await;
    let _worker = scene.work(saga(1, &STEPS)).await;
    assert_eq!(scene.outcome("1").await, undone("ship", "unwanted"));
}

#[tokio::test]
async fn an_undo_follows_its_call_or_job_and_gets_the_result() {
    let (shop, service) = open(&format!("{{ {CHARGE} }}, {{ {SHIP} }}")).await;
    let _worker = work(&shop, &service);
    service.answer("/job", "202 Accepted\r\nRetry-After: 0", "");
    let accepted = "202 Accepted\r\nLocation: /job";
    for (id, status, ends) in [("call", HELD, "/charge"), ("job", accepted, "/job"), ("proxy", "504 Late", "/charge")] {
        service.answer("/charge", status, "");
        start_into(&shop, &service, id, ends).await;
        assert_eq!(shop.saga("undo", id).await["applied"], true);
        assert_eq!(shop.saga("show", id).await["awaits_outcome"], true);
        service.answer(ends, "200 OK", RECEIPT);
        shop.ends(id, "undone").await;
        assert!(service.paths(id).ends_with(&[ends.to_owned(), "/refund/17".to_owned()]), "{id}");
    }
    assert_eq!(service.calls("call").len(), 2);

    service.answer("/ship", HELD, "");
    start_into(&shop, &service, "late", "/ship").await;
    tokio::join!(shop.cli.run(&["saga", "undo", NAME, "late"]), async {
        shop.shows("late", "state", "undoing").await;
        service.answer("/ship", "200 OK", "");
    });
    shop.ends("late", "done").await;
    assert_eq!(service.paths("late"), ["/charge", "/ship"]);

    service.answer("/charge", "401 Unauthorized", "");
    start_into(&shop, &service, "rejected", "/charge").await;
    shop.saga("undo", "rejected").await;
    shop.ends("rejected", "undone").await;
    assert_eq!(service.paths("rejected"), ["/charge"]);
}

#[tokio::test]
async fn a_deadline_polls_once_more_and_admits_what_it_does_not_know() {
    let charge = "name = 'charge', run = '${AT}/charge', undo = '${AT}/refund', undo_done = [404], deadline = '4s'";
    let (shop, service) = open(&format!("{{ {SHIP} }}, {{ {charge}, within = '5s' }}")).await;
    let _worker = work(&shop, &service);
    service.answer("/endless", "202 Accepted", "");
    service.answer("/refund", "404 Not Found", "");
    for (id, status) in [
        ("finished", "202 Accepted\r\nLocation: /finished\r\nRetry-After: 3600"),
        ("endless", "202 Accepted\r\nLocation: /endless"),
        ("silent", SILENCE),
    ] {
        service.answer("/charge", status, "");
        start_into(&shop, &service, id, "/charge").await;
    }
    shop.ends("finished", "done").await;
    for id in ["endless", "silent"] {
        assert_eq!(shop.shows(id, "error", "outcome is unknown").await["stuck"], "failing");
    }
    assert_eq!(service.paths("silent"), ["/ship", "/charge"]);
    service.answer("/refund", "200 OK", "");
    shop.ends("endless", "undone").await;
    assert!(shop.cli.text(&["saga", "show", NAME, "endless"]).await.contains("no undo, so its effect stays"));
}

#[tokio::test]
async fn a_deploy_holds_up_no_run_and_its_time_does_not_count() {
    let steps = format!("{{ name = 'pack', run = '${{AT}}/pack/{{input?large}}' }}, {{ {SHIP}, deadline = '1ms' }}");
    let (shop, service) = open(&steps).await;
    service.answer("/pack/large", HELD, "");
    let mut old = work(&shop, &service);
    start_into(&shop, &service, "long", "/pack/large").await;
    terminate(&old);
    shop.shows("long", "error", "no living worker").await;
    let mut new = work(&shop, &service);
    let neighbour = (0..10_000).map(|id| id.to_string()).find(|id| share_of(id, 64) == share_of("long", 64)).unwrap();
    shop.cli.text(&["saga", "start", NAME, &neighbour, "1", "--wait"]).await;
    terminate(&new);
    within("the new worker to end", new.wait()).await.unwrap();
    assert!(shop.saga("show", "long").await["stuck"].is_null());

    service.answer("/pack/large", "200 OK", "");
    assert!(within("the old worker to end", old.wait()).await.unwrap().success());
    shop.save(&format!("format = 2\nname = '{NAME}'\nversion = 2\nstep = [{steps}]"));
    let _newest = work(&shop, &service);
    shop.cli.text(&["saga", "start", NAME, "first", "--wait"]).await;
    shop.cli.text(&["saga", "retry", NAME, "--all"]).await;
    shop.ends("long", "done").await;
    assert_eq!(service.calls("long").len(), 2);
}

#[tokio::test]
async fn a_busy_worker_shares_its_runs_and_its_calls_are_repeated_only_if_it_dies() {
    let (scene, patient) = (Scene::new().await, || saga(1, &["ship"]).within(Duration::from_secs(3600)).at_once(64));
    let id_in = |share| (0..10_000).map(|id| id.to_string()).find(|id| share_of(id, 64) == share).unwrap();
    let (old, ids) = (scene.work(patient()).await, (0..64).map(id_in).collect::<Vec<_>>());
    futures::future::join_all(ids.iter().map(|id| scene.start_into(id, "ship", Fault::Hang))).await;
    scene.mend();
    let new = scene.work(patient()).await;
    until("half of the shares", async || (new.shares().len() == 32).then_some(()).ok_or(new.shares())).await;
    assert!(old.load().calls == 64 && ids.iter().all(|id| scene.calls(id).len() == 1));
    assert!(scene.runs.open().await.unwrap().iter().all(|run| run.stuck != Some(Stuck::Version)));
    drop(old);
    for id in &ids {
        assert_eq!(scene.outcome(id).await, done(&["ship"]));
    }
}

#[tokio::test]
async fn polls_go_to_the_accepting_instance_while_it_is_registered() {
    let (shop, first) = open("{ name = 'label', run = 'labels:/label', refused = [404] }").await;
    let (second, client) = (StepService::start(None).await, shop.cluster.client().await);
    let [one, other] = [&first, &second].map(|it| Service::new(&client, "labels", &it.address).register());
    one.set(Health::Ready);
    first.answer("/label", "202 Accepted\r\nLocation: /job", "");
    first.answer("/job", "202 Accepted\r\nRetry-After: 0", "");
    second.answer("/job", "404 Not Found", "");
    let _worker = work(&shop, &first);
    start_into(&shop, &first, "1", "/job").await;
    other.set(Health::Ready);
    one.set(Health::Draining);
    tokio::try_join!(one.published(), other.published()).unwrap();
    let polls = first.calls("1").len();
    until("more polls", async || (first.calls("1").len() > polls + 3).then_some(()).ok_or(())).await;
    assert!(second.calls("1").is_empty());
    one.close().await;
    assert_eq!(shop.shows("1", "error", "has left").await["state"], "running");
    second.answer("/job", "200 OK", "");
    shop.ends("1", "done").await;
}

#[tokio::test]
async fn a_variable_reaches_no_record_and_no_log_even_if_the_service_repeats_it() {
    let (shop, service) = open("{ name = 'chat', run = '${AT}/send' }").await;
    service.answer("/t0p-s3cret/send", "202 Accepted\r\nLocation: job\r\nRetry-After: 0", "");
    service.answer("/t0p-s3cret/job", "503 Busy", "Cannot GET /t0p-s3cret/job");
    let mut command = shop.worker(&format!("http://{}/t0p-s3cret", service.address), "5m");
    let worker = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    shop.saga("start", "1").await;
    shop.shows("1", "error", "503").await;
    terminate(&worker);
    let log = format!("{:?}", within("the worker to end", worker.wait_with_output()).await.unwrap());
    for text in [log, shop.cli.text(&words("--json kv list shop/order~saga/run/")).await] {
        assert!(text.contains("Cannot GET /${AT}/job") && !text.contains("s3cret"), "{text}");
    }
}

#[tokio::test]
async fn a_variable_in_a_result_reaches_later_calls_but_no_record() {
    let (shop, service) = open(&format!("{{ {CHARGE} }}, {{ name = 'paid', wait = 'signal' }}")).await;
    service.answer("/t0p-s3cret/charge", "200 OK", r#"{"id":"t0p-s3cret.17"}"#);
    let work = |key: &str| shop.worker(&format!("http://{}/{key}", service.address), "5m").spawn().unwrap();
    let mut worker = work("t0p-s3cret");
    for id in ["same", "rotated"] {
        shop.saga("start", id).await;
        shop.shows(id, "step", "paid").await;
    }
    shop.saga("undo", "same").await;
    shop.ends("same", "undone").await;
    assert_eq!(service.paths("same")[1], "/t0p-s3cret/refund/t0p-s3cret.17");
    terminate(&worker);
    within("the worker to end", worker.wait()).await.unwrap();

    shop.saga("undo", "rotated").await;
    let _worker = work("n3w-s3cret");
    shop.shows("rotated", "error", "an earlier value of ${AT}").await;
    assert_eq!(service.paths("rotated").len(), 1);
    let stored = shop.cli.text(&words("--json kv list shop/order~saga/")).await;
    assert!(stored.contains("${AT#") && !stored.contains("s3cret"), "{stored}");
}

#[tokio::test]
async fn the_undo_of_a_skipped_call_waits_for_its_outcome() {
    let others = "{ name = 'mail', run = '${AT}/mail' }, { name = 'pack', run = '${AT}/pack' }";
    let (shop, service) = open(&format!("{{ {CHARGE} }}, {others}, {{ name = 'paid', wait = 'signal' }}")).await;
    let _worker = work(&shop, &service);
    service.answer("/charge", HELD, "");
    service.answer("/mail", SILENCE, "");
    for path in ["/charge", "/mail"] {
        start_into(&shop, &service, "1", path).await;
        shop.saga("skip", "1").await;
    }
    shop.shows("1", "step", "paid").await;
    assert_eq!(shop.saga("undo", "1").await["applied"], true);
    assert_eq!(shop.shows("1", "step", "charge").await["awaits_outcome"], true);
    service.answer("/charge", "200 OK", RECEIPT);
    shop.ends("1", "undone").await;
    assert_eq!(service.paths("1"), ["/charge", "/mail", "/pack", "/charge", "/refund/17"]);
    assert_eq!(service.calls("1")[3].body, service.calls("1")[0].body);
}
