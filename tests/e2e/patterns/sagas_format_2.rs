//! `ringfence saga` with `format = 2`: ordinary HTTP, signals, and the operator's view.

use std::{process::Stdio, sync::Arc, time::Duration};

use opentelemetry_proto::tonic::trace::v1::Span;
use ringfence_harness::{
    cli, http,
    wait::{poll, until, within},
};
use serde_json::{Value, json};
use tokio::process::Child;

use super::{
    sagas_over_http::{NAME, Shop},
    step_service::{HELD, StepService},
};
use crate::{common::terminate, operations::traces::Collector};

/// Sets up a `Shop` whose saga has these steps. In the steps, `${AT}` stands for the service's
/// address.
pub async fn open(steps: &str) -> (Shop, Arc<StepService>) {
    let file = format!("format = 2\nname = '{NAME}'\nversion = 1\nstep = [{steps}]");
    (Shop::with(&file).await, StepService::start(None).await)
}

pub fn work(shop: &Shop, service: &StepService) -> Child {
    shop.worker(&format!("http://{}", service.address), "5m").spawn().unwrap()
}

fn events(run: &Value) -> String {
    let event = |entry: &Value| format!("{} {}", entry["step"], entry["event"]).replace('"', "");
    run["history"].as_array().unwrap().iter().map(event).collect::<Vec<_>>().join(", ")
}

async fn post(shop: &Shop, path: &str, body: &str) -> (u16, Value) {
    let request = format!("POST /v1/signals/{NAME}/{path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let answer = http::exchange(shop.cluster.node(1).client_address(), request.as_bytes()).await.unwrap();
    (answer.code, serde_json::from_str(&answer.body).unwrap())
}

#[tokio::test]
async fn steps_get_the_input_and_results_and_a_status_refuses() {
    let (shop, service) = open(
        "{ name = 'charge', run = '${AT}/charge', undo = '${AT}/charges/{result.id}', undo_method = 'DELETE', refused = [402] },
         { name = 'stock', run = '${AT}/stock/{input.item}', method = 'PUT', body = { n = '{input.n}' }, undo = '${AT}/release' },
         { name = 'ship', run = '${AT}/ship', refused = [409] }",
    )
    .await;
    let _worker = work(&shop, &service);
    let receipt = format!(r#"{{"id":"ch 17","receipt":"{}"}}"#, "x".repeat(2500)).leak();
    service.answer("/charge", "201 Created", receipt);
    service.answer("/stock/a%2F..%3Fb", "200 OK", r#"{"ok":true}"#);
    service.answer("/ship", "409 Conflict", "sold out");
    let input = r#"{"item":"a/..?b","n":12345678901234567890123}"#;
    let failure = shop.cli.fails(3, &["saga", "start", NAME, "1", input, "--wait"]).await;
    assert!(failure["message"].to_string().contains("409 Conflict: sold out"), "{failure}");
    let calls = service.calls("1");
    let lines: Vec<_> = calls.iter().map(|call| format!("{} {}", call.method, call.path)).collect();
    assert_eq!(
        lines,
        ["POST /charge", "PUT /stock/a%2F..%3Fb", "POST /ship", "POST /release", "DELETE /charges/ch%2017"]
    );
    let all = format!(r#"{{"input":{input},"results":{{"charge":{receipt},"stock":{{"ok":true}}}}"#);
    assert_eq!([&calls[1].body, &calls[4].body], [r#"{"n":12345678901234567890123}"#, ""]);
    assert_eq!([&calls[2].body, &calls[3].body], [&format!("{all}}}"), &format!(r#"{all},"result":{{"ok":true}}}}"#)]);
    assert_eq!(events(&shop.saga("show", "1").await), "charge done, stock done, ship refused, stock done, charge done");

    // A declined charge has no id, so the undo has nothing to delete.
    service.answer("/charge", "402 Payment Required", "");
    shop.cli.fails(3, &["saga", "start", NAME, "2", input, "--wait"]).await;
    assert_eq!(service.paths("2"), ["/charge"]);
}

#[tokio::test]
async fn the_next_worker_follows_accepted_work_and_obeys_retry_after() {
    let (shop, service) =
        open("{ name = 'render', run = '${AT}/render' }, { name = 'ship', run = '${AT}/ship/{results.render.id}' }")
            .await;
    let mut first = work(&shop, &service);
    service.answer("/render", "429 Too Many Requests\r\nRetry-After: 3600", "");
    shop.saga("start", "limited").await;
    let limited = shop.shows("limited", "waits_for", "retry").await;
    assert!(limited["until_wall_ms"].as_u64().unwrap() > limited["started_wall_ms"].as_u64().unwrap() + 3_000_000);
    service.answer("/render", "202 Accepted\r\nLocation: jobs/1\r\nRetry-After: 0", "");
    service.answer("/jobs/1", "202 Accepted\r\nRetry-After: 0", "");
    shop.saga("start", "1").await;
    until("a poll", async || (service.calls("1").len() > 1).then_some(()).ok_or(())).await;
    assert_eq!(shop.shows("1", "waits_for", "service").await["stuck"], Value::Null);

    terminate(&first);
    assert!(within("the worker to end", first.wait()).await.unwrap().success());
    service.answer("/jobs/1", "303 See Other\r\nLocation: /films/1", "");
    service.answer("/films/1", "200 OK", r#"{"id":7}"#);
    let _second = work(&shop, &service);
    shop.ends("1", "done").await;
    assert_eq!(service.paths("1"), ["/render", "/jobs/1", "/films/1", "/ship/7"]);
    assert_eq!(service.calls("1").iter().filter(|call| call.method == "POST").count(), 2);
    assert_eq!(events(&shop.saga("show", "1").await), "render pending, render done, ship done");
    assert_eq!(service.calls("limited").len(), 1);
}

#[tokio::test]
async fn a_signal_arrives_early_or_late_and_each_refusal_says_why() {
    let (shop, service) = open(
        "{ name = 'paid', wait = 'signal' }, { name = 'approval', wait = 'signal', timeout = '1d' },
         { name = 'ship', run = '${AT}/ship', body = ['{results.paid}', '{results.approval.by}'] }",
    )
    .await;
    shop.saga("start", "early").await;
    assert_eq!(post(&shop, "early/approval", "\u{feff}{\"by\":\"ada\"}\r\n").await, (200, json!({"new": true})));
    assert_eq!(post(&shop, "early/approval", r#"{"by":"eve"}"#).await, (200, json!({"new": false})));
    assert_eq!(shop.cli.object(&["saga", "signal", NAME, "early", "paid", "1"]).await["new"], true);
    let mut worker = work(&shop, &service);
    shop.ends("early", "done").await;
    assert_eq!(service.calls("early")[0].body, r#"[1,"ada"]"#);

    shop.saga("start", "late").await;
    shop.shows("late", "waits_for", "signal").await;
    assert_eq!(post(&shop, "late/paid", "").await.0, 200);
    shop.shows("late", "step", "approval").await;
    for (id, step, status, code, cause) in [
        ("nobody", "paid", 404, 3, "has no run"),
        ("early", "paid", 409, 1, "has ended"),
        ("late", "paid", 409, 1, "has passed"),
        ("late", "ship", 404, 3, "it has: paid, approval"),
    ] {
        let (answered, problem) = post(&shop, &format!("{id}/{step}"), "").await;
        assert!(answered == status && problem["detail"].to_string().contains(cause), "{problem}");
        let failure = shop.cli.fails(code, &["saga", "signal", NAME, id, step]).await;
        assert!(failure["message"].to_string().contains(cause), "{failure}");
    }
    assert_eq!(post(&shop, "late/approval", "by=ada").await.0, 400);

    // While there is no worker, a run that waits for a signal doesn't count as stuck. It counts as
    // stuck once the signal has arrived, since only the missing worker then holds it up.
    terminate(&worker);
    within("the worker to end", worker.wait()).await.unwrap();
    assert_eq!(shop.saga("show", "late").await["stuck"], Value::Null);
    shop.cli.text(&["saga", "signal", NAME, "late", "approval", r#"{"by":"bob"}"#]).await;
    assert_eq!(shop.saga("show", "late").await["stuck"], "version");
    let _worker = work(&shop, &service);
    shop.ends("late", "done").await;
    assert_eq!(service.calls("late")[0].body, r#"[null,"bob"]"#);
    let kv = shop.cluster.client().await.kv();
    kv.put("shop/order~saga/signal/nobody/paid", "1").await.unwrap();
    let signals = ringfence_client::GetOptions::prefix("shop/order~saga/signal/");
    until("all signals to go", async || kv.get_with(signals.clone()).await.unwrap().kvs.pop().map_or(Ok(()), Err))
        .await;
}

#[tokio::test]
async fn timeouts_and_deadlines_end_a_wait() {
    let (shop, service) = open(
        "{ name = 'reserve', run = '${AT}/reserve', undo = '${AT}/release' }, { name = 'rest', wait = '100ms' },
         { name = 'veto', wait = 'signal', timeout = '100ms', on_timeout = 'continue' },
         { name = 'charge', run = '${AT}/charge', deadline = '200ms' }",
    )
    .await;
    service.answer("/charge", "503 Busy\r\nRetry-After: 3600", "");
    let _worker = work(&shop, &service);
    let failure = shop.cli.fails(3, &["saga", "start", NAME, "1", "--wait"]).await;
    assert!(failure["message"].to_string().contains("`charge`: the step was not done by its deadline"), "{failure}");
    let events = events(&shop.saga("show", "1").await);
    assert!(events.starts_with("reserve done, rest waits, rest done, veto waits, veto timeout, charge"), "{events}");
    assert!(events.ends_with("charge timeout, reserve done"), "{events}");
}

#[tokio::test]
async fn a_worker_that_stops_finishes_its_call() {
    let (shop, service) = open("{ name = 'render', run = '${AT}/render', within = '1h' }").await;
    service.answer("/render", HELD, "");
    let mut worker = work(&shop, &service);
    shop.saga("start", "1").await;
    until("the call", async || service.calls("1").pop().ok_or(())).await;
    terminate(&worker);
    let runs = ringfence_patterns::Runs::of(&shop.cluster.client().await, NAME).unwrap();
    until("the worker to leave", async || runs.workers().await.unwrap().pop_first().map_or(Ok(()), Err)).await;
    // The call takes longer than the library's default grace period.
    tokio::time::sleep(Duration::from_secs(6)).await;
    service.answer("/render", "200 OK", "");
    assert!(within("the worker to end", worker.wait()).await.unwrap().success());
    assert_eq!((shop.saga("show", "1").await["state"].as_str(), service.calls("1").len()), (Some("done"), 1));
}

#[tokio::test]
async fn waiting_runs_move_to_a_new_version_without_disturbing_its_calls() {
    let (shop, service) = open("{ name = 'go', wait = 'signal' }, { name = 'ship', run = '${AT}/ship' }").await;
    let mut old = work(&shop, &service);
    shop.saga("start", "old").await;
    shop.shows("old", "waits_for", "signal").await;
    terminate(&old);
    within("the worker to end", old.wait()).await.unwrap();
    let steps = "{ name = 'check', run = '${AT}/check' }, { name = 'go', wait = 'signal' }, { name = 'ship', run = '${AT}/ship' }";
    shop.save(&format!("format = 2\nname = '{NAME}'\nversion = 2\nstep = [{steps}]"));
    service.answer("/check", HELD, "");
    let _new = work(&shop, &service);
    shop.saga("start", "new").await;
    until("the call", async || service.calls("new").pop().ok_or(())).await;

    assert_eq!(shop.cli.object(&["saga", "retry", NAME, "--all"]).await["id"], "old");
    assert_eq!(shop.shows("old", "version", "2").await["waits_for"], "signal");
    shop.cli.text(&["saga", "signal", NAME, "old", "go"]).await;
    shop.ends("old", "done").await;
    assert_eq!(service.paths("old"), ["/ship"]);
}

#[tokio::test]
async fn stuck_runs_are_visible_everywhere_and_can_be_handled_in_bulk() {
    let service = StepService::start(None).await;
    let steps = format!("step = [{{ name = 'charge', run = 'http://{}/charge' }}]", service.address);
    let shop = Shop::with(&format!("format = 2\nname = '{NAME}'\nversion = 1\n{steps}")).await;
    let collector = Collector::default();
    let endpoint = collector.start().await.replace("http://", "");
    let mut command = shop.worker("", "5m");
    command.args(["--json", "--admin=127.0.0.1:0", &format!("--otlp-endpoint={endpoint}")]);
    let mut worker = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut printed = cli::printed(&mut worker);
    let admin = cli::next(&mut printed).await["admin"].as_str().unwrap().to_owned();
    let serves = async |address: &str, path: &str, text: &str| {
        poll(text, async || http::ask(address, "GET", path).await.unwrap().body, |body| body.contains(text)).await;
    };

    service.answer("/charge", "500 Broken", "");
    shop.cluster.client().await.kv().put("shop/order~saga/new/typo", "{tea").await.unwrap();
    for id in ["a", "b", "c"] {
        shop.saga("start", id).await;
    }
    serves(&admin, "/metrics", r#"ringfence_saga_runs_stuck{saga="shop/order",cause="failing"} 3"#).await;
    serves(&admin, "/metrics", r#"ringfence_saga_runs_stuck{saga="shop/order",cause="input"} 1"#).await;
    serves(shop.cluster.node(1).client_address(), "/v1/overview", "4 runs of shop/order are stuck").await;

    assert_eq!(shop.cli.objects(&["saga", "undo", NAME, "--stuck", "--dry-run"]).await.len(), 4);
    shop.cli.text(&["saga", "skip", NAME, "a", "--reason=by hand"]).await;
    shop.ends("a", "done").await;
    assert!(shop.cli.text(&["saga", "show", NAME, "a"]).await.contains("charge  skipped\n"));
    assert_eq!(shop.cli.run(&["saga", "undo", NAME, "a", "b"]).await.status.code(), Some(1));
    shop.ends("b", "undone").await;
    service.answer("/charge", "200 OK", "");
    shop.cli.text(&["saga", "retry", NAME, "--stuck"]).await;
    shop.ends("c", "done").await;
    assert_eq!(shop.cli.object(&["saga", "undo", NAME, "--all"]).await["id"], "typo");
    serves(&admin, "/metrics", r#"ringfence_saga_runs_ended_total{saga="shop/order",outcome="undone"} 2"#).await;
    serves(&admin, "/metrics", r#"cause="failing"} 0"#).await;

    let sent = service.calls("c").pop().unwrap().headers["traceparent"].clone();
    let hex = |id: &[u8]| id.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    until("the spans of a run and its step", async || {
        let spans = collector.spans();
        let step = spans.iter().find(|span| sent == format!("00-{}-{}-01", hex(&span.trace_id), hex(&span.span_id)));
        let is_parent = |run: &Span| step.is_some_and(|step| step.parent_span_id == run.span_id) && run.name == NAME;
        spans.iter().any(is_parent).then_some(()).ok_or(spans.len())
    })
    .await;
    terminate(&worker);
    let log = String::from_utf8(within("the worker to end", worker.wait_with_output()).await.unwrap().stderr).unwrap();
    assert!(log.lines().any(|line| line.contains("a run is stuck") && line.contains("typo")), "{log}");
}
