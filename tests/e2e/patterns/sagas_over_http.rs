//! `ringfence saga`: real workers that call services over HTTP and HTTPS.

use std::{fs, process::Stdio};

use ringfence_cluster::certs::{Authority, LOCAL_NAMES, Validity};
use ringfence_harness::{
    TestCluster,
    cli::Cli,
    http,
    wait::{poll, until, within},
};
use ringfence_patterns::{Health, Service};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

use super::step_service::{SILENCE, StepService};
use crate::common::{terminate, utf16};

pub const NAME: &str = "shop/order";
const ORDER: &str = r#"format = 1
name = "shop/order"
version = 1
step = [
  { name = "reserve", run = "${AT}/reserve", undo = "${AT}/release" },
  { name = "charge", run = "${AT}/charge", undo = "${AT}/refund", headers = { X-Key = "k" } },
  { name = "ship", run = "${AT}/ship", within = "2s" },
]
"#;

pub struct Shop {
    pub cluster: TestCluster,
    pub cli: Cli,
    place: TempDir,
}

impl Shop {
    async fn open() -> Self {
        Self::with(ORDER).await
    }

    pub async fn with(file: &str) -> Self {
        Self::of(TestCluster::start(1).await, file).await
    }

    pub async fn of(cluster: TestCluster, file: &str) -> Self {
        let place = tempfile::tempdir().unwrap();
        let shop = Self { cli: Cli::of(&cluster), cluster, place };
        shop.save(file);
        shop
    }

    /// Saves the saga's definition as PowerShell does: in UTF-16, with a byte order mark and CRLF.
    pub fn save(&self, file: &str) {
        fs::write(self.place.path().join("order.toml"), utf16(&file.replace('\n', "\r\n"))).unwrap();
    }

    pub fn worker(&self, at: &str, ttl: &str) -> Command {
        let mut command = self.cli.command(&["saga", "work", "order.toml", "--ttl", ttl]);
        command.current_dir(self.place.path()).env("AT", at).stdout(Stdio::null());
        command
    }

    pub async fn saga(&self, verb: &str, id: &str) -> Value {
        self.cli.object(&["saga", verb, NAME, id]).await
    }

    /// Waits until a field of the run contains this text.
    pub async fn shows(&self, id: &str, field: &str, text: &str) -> Value {
        poll(text, async || self.saga("show", id).await, |run| run[field].to_string().contains(text)).await
    }

    pub async fn ends(&self, id: &str, outcome: &str) {
        assert_eq!(self.shows(id, "state", "done").await["state"], outcome);
    }
}

#[tokio::test]
async fn one_request_starts_a_run_and_a_refusal_undoes_it_in_reverse() {
    const CHARGED: &str = r#"{"receipt":123456789012345678901234567890,"item":"tea"}"#;
    let (shop, service) = (Shop::open().await, StepService::start(None).await);
    let registration = Service::new(&shop.cluster.client().await, "shop/all", &service.address).register();
    registration.set(Health::Ready);
    service.answer("/charge", "200 OK", CHARGED);
    let _worker = shop.worker("shop/all:", "1m").spawn().unwrap();

    let put =
        "PUT /v1/kv/shop/order~saga/new/1 HTTP/1.0\r\nIf-None-Match: *\r\nContent-Length: 14\r\n\r\n{\"item\":\"tea\"}";
    let member = shop.cluster.node(1).client_address().to_string();
    assert_eq!(http::exchange(&member, put.as_bytes()).await.unwrap().code, 200);
    shop.ends("1", "done").await;
    assert_eq!(shop.saga("start", "1").await["new"], false);
    assert!(shop.cli.text(&["--json", "saga", "start", NAME, "1", "--wait"]).await.contains(CHARGED));
    assert_eq!(service.paths("1"), ["/reserve", "/charge", "/ship"]);
    let calls = service.calls("1");
    assert_eq!([&calls[1].body, &calls[2].body], [r#"{"item":"tea"}"#, CHARGED]);
    assert!(calls[1].headers["x-key"] == "k" && !calls[2].headers.contains_key("x-key"));
    let trace = shop.saga("show", "1").await["trace"].clone();
    assert!(calls.iter().all(|call| trace == call.headers["traceparent"][3..35]), "{calls:?}");

    service.answer("/charge", "402 Payment Required\r\nRingfence-Refused: no money", "");
    let failure = shop.cli.fails(3, &["saga", "start", NAME, "zwölf", "{}", "--wait"]).await;
    assert!(failure["message"].to_string().contains("`charge`: no money"), "{failure}");
    assert_eq!(service.paths("zw%C3%B6lf"), ["/reserve", "/charge", "/refund", "/release"]);
    let calls = service.calls("zw%C3%B6lf");
    assert_eq!(calls[2].headers["ringfence-undoes"], calls[1].headers["idempotency-key"]);
    assert_ne!(calls[2].headers["idempotency-key"], calls[1].headers["idempotency-key"]);
    let newest = shop.cli.object(&["saga", "list", NAME, "--ended", "--limit=1"]).await;
    assert_eq!(newest["refused"], json!({"step": "charge", "why": "no money"}));

    for (id, data) in [("a/b", "1"), ("a b", "1"), ("a~b", "1"), ("", "1"), ("3", "{item: tea}")] {
        shop.cli.fails(2, &["saga", "start", NAME, id, data]).await;
    }
    shop.cli.fails(3, &["saga", "show", NAME, "3"]).await;
    shop.cli.fails(1, &["saga", "undo", NAME, "1"]).await;
}

#[tokio::test]
async fn a_wrong_path_undoes_nothing_and_a_person_decides() {
    let (shop, service) = (Shop::open().await, StepService::start(None).await);
    service.answer("/charge", "404 Not Found", "no \x1b[2J route");
    let _worker = shop.worker(&format!("http://{}", service.address), "1m").spawn().unwrap();
    for id in ["a", "b", "c"] {
        shop.saga("start", id).await;
    }
    for id in ["a", "b", "c"] {
        shop.shows(id, "stuck", "failing").await;
        assert_eq!(service.paths(id), ["/reserve", "/charge"]);
    }
    let listed = shop.cli.text(&["saga", "list", NAME, "--stuck"]).await;
    assert!(listed.matches("/charge answered 404").count() == 3 && !listed.contains('\x1b'), "{listed}");

    shop.saga("skip", "a").await;
    shop.ends("a", "done").await;
    shop.cli.text(&["saga", "undo", NAME, "b", "--reason=cancelled"]).await;
    shop.shows("b", "refused", "cancelled").await;
    shop.ends("b", "undone").await;
    assert_eq!(service.paths("b"), ["/reserve", "/charge", "/refund", "/release"]);

    service.answer("/ship", SILENCE, "");
    service.answer("/charge", "200 OK", "");
    shop.saga("retry", "c").await;
    shop.shows("c", "error", "/ship did not answer within 2s").await;
    service.answer("/ship", "200 OK", "");
    shop.ends("c", "done").await;
}

#[tokio::test]
async fn the_next_worker_repeats_a_killed_workers_call_with_the_same_key() {
    let (shop, service) = (Shop::open().await, StepService::start(None).await);
    let at = format!("http://{}", service.address);
    service.answer("/charge", SILENCE, "");
    let mut first = shop.worker(&at, "4s").spawn().unwrap();
    shop.saga("start", "1").await;
    let charges = || service.calls("1").into_iter().filter(|call| call.path == "/charge");
    let before = until("the charge", async || charges().next().ok_or(())).await.headers;
    first.kill().await.unwrap();
    service.answer("/charge", "200 OK", "");
    let _second = shop.worker(&at, "1m").spawn().unwrap();
    shop.ends("1", "done").await;

    assert_eq!(service.paths("1"), ["/reserve", "/charge", "/ship"]);
    let after = charges().next_back().unwrap().headers;
    assert_eq!(before["idempotency-key"], after["idempotency-key"]);
    assert!(before["ringfence-token"].parse::<u64>().unwrap() < after["ringfence-token"].parse().unwrap());
}

#[tokio::test]
async fn https_needs_a_trusted_certificate() {
    let shop = Shop::open().await;
    let [ours, other] = ["ours", "other"].map(|name| Authority::open(&shop.place.path().join(name)).unwrap());
    ours.sign_all(1, &LOCAL_NAMES, Validity::Days(1)).unwrap();
    let service = StepService::start(Some(ours.certificate("node1"))).await;
    let mut worker = shop.worker(&format!("https://{}", service.address), "5m");
    let mut wary = worker.env("SSL_CERT_FILE", other.ca()).spawn().unwrap();
    shop.saga("start", "1").await;
    shop.shows("1", "error", "certificate").await;
    assert!(service.calls("1").is_empty());

    // The TTL is longer than this test waits, so the next worker gets the runs only if this worker
    // releases them.
    terminate(&wary);
    assert!(within("the worker to end", wary.wait()).await.unwrap().success());
    let _trusting = worker.env("SSL_CERT_FILE", ours.ca()).spawn().unwrap();
    shop.ends("1", "done").await;
}
