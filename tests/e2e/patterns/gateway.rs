//! `ringfence gateway`, `service` and `upstream` as processes. The tests act as both the client and
//! the service, over raw sockets.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use ringfence_harness::{
    TestCluster,
    cli::{Cli, next},
    http::{Answer, ask, exchange},
    wait::{poll, until, within},
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    process::Child,
};

use crate::common::{listen, terminate, utf16, words};

/// Reads until the text `end` has arrived, or until the stream closes.
pub async fn read_to(stream: &mut TcpStream, end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        let Ok(byte) = within(end, stream.read_u8()).await else { break };
        text.push(byte.into());
    }
    text
}

/// Writes `text` to the socket `from`, and returns what the socket `to` reads, up to the text
/// `end`.
pub async fn relay(from: &mut TcpStream, text: &str, to: &mut TcpStream, end: &str) -> String {
    from.write_all(text.as_bytes()).await.unwrap();
    let read = read_to(to, end).await;
    assert!(read.ends_with(end), "{read:?}");
    read
}

/// Starts a service that answers with the head of each request, and with 500 for `/fail`.
pub async fn echo() -> String {
    let (listener, address) = listen().await;
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let head = read_to(&mut stream, "\r\n\r\n").await;
                let (code, length) = (if head.contains("/fail ") { 500 } else { 200 }, head.len());
                let own = "connection: close, x-private\r\nx-private: 1\r\naccess-control-allow-origin: *";
                let response = format!("HTTP/1.1 {code} X\r\n{own}\r\ncontent-length: {length}\r\n\r\n{head}");
                let _ = stream.write_all(response.as_bytes()).await;
                // Closing with an unread body would reset the connection.
                let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
            });
        }
    });
    address
}

pub async fn route(cli: &Cli, line: &str) {
    cli.text(&words(&format!("gateway route put shop/front {line}"))).await;
}

pub struct Gateway {
    pub process: Child,
    pub address: String,
    pub admin: String,
}

impl Gateway {
    pub async fn start(cli: &Cli, options: &[&str]) -> Self {
        let command = words("gateway shop/front --listen 127.0.0.1:0 --admin 127.0.0.1:0 --ttl 1m --grace 1m");
        let (process, mut lines) = cli.start(&[&command, options].concat());
        let started = next(&mut lines).await;
        let [address, admin] = ["listen", "admin"].map(|field| started[field].as_str().unwrap().to_owned());
        Self { process, address, admin }
    }

    pub async fn ask(&self, line: &str, headers: &[&str]) -> Answer {
        let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
        let request = format!("{line} HTTP/1.1\r\nHost: Shop.example:80\r\nConnection: close\r\n{headers}\r\n");
        exchange(&self.address, request.as_bytes()).await.unwrap()
    }

    pub async fn until(&self, line: &str, code: u16, text: &str) {
        let is_wanted = |answer: &Answer| answer.code == code && answer.body.contains(text);
        poll(&format!("{code} {text} for {line}"), async || self.ask(line, &[]).await, is_wanted).await;
    }

    pub async fn admin(&self, path: &str) -> Value {
        serde_json::from_str(&ask(&self.admin, "GET", path).await.unwrap().body).unwrap()
    }

    /// Waits until `/health` lists a problem with this text.
    pub async fn reports(&self, text: &str) {
        poll(text, async || self.admin("/health").await["problems"].to_string(), |it| it.contains(text)).await;
    }

    /// Sends the start of a request, and returns the client's socket and the service's socket.
    pub async fn connect(&self, request: &str, service: &TcpListener) -> (TcpStream, TcpStream) {
        let attempt = async || {
            let mut client = TcpStream::connect(&self.address).await.unwrap();
            client.write_all(request.as_bytes()).await.unwrap();
            tokio::select! {
                accepted = service.accept() => Ok((client, accepted.unwrap().0)),
                refused = read_to(&mut client, "}") => Err(refused),
            }
        };
        until("a free slot", attempt).await
    }
}

#[tokio::test]
async fn a_registered_program_gets_requests_until_it_drains() {
    let cluster = TestCluster::start(1).await;
    let (cli, address) = (Cli::of(&cluster), echo().await);
    let gateway = Gateway::start(&cli, &[]).await;
    gateway.until("GET /bank", 404, "NO_ROUTE").await;
    route(&cli, "bank --path /bank --to shop/bank --strip").await;
    gateway.until("GET /bank", 503, "NO_INSTANCE").await;
    let run = |options: String| cli.start(&words(&format!("service run shop/bank {options} -- sleep 600"))).0;
    let _sick = run(format!("--address {} --ready /fail", echo().await));
    let mut program = run(format!("--address {address} --ready /health --drain 10m"));
    gateway.until("GET /bank/a%20b?c=d", 200, "GET /a%20b?c=d HTTP/1.1").await;
    assert_eq!(gateway.ask("GET /banker", &[]).await.code, 404);
    let target = json!([{"targets": [address], "labels": {"service": "shop/bank", "__scheme__": "http"}}]);
    assert_eq!(gateway.admin("/prometheus").await, target);
    let servers = json!({"loadBalancer": {"servers": [{"url": format!("http://{address}")}]}});
    assert_eq!(gateway.admin("/traefik").await["http"]["services"]["shop_bank"], servers);

    assert_eq!(cli.object(&words("upstream shop/bank open --reason drill")).await["reason"], "drill");
    gateway.until("GET /bank", 503, "BREAKER_OPEN").await;
    assert_eq!(cli.object(&words("upstream shop/bank auto")).await["breaker"], "closed");
    gateway.until("GET /bank", 200, "GET / ").await;

    terminate(&program);
    gateway.until("GET /bank", 503, "NO_INSTANCE").await;
    let draining = json!({"service": "shop/bank", "address": address, "zone": null, "health": "draining"});
    assert!(cli.objects(&words("service list")).await.contains(&draining));
    terminate(&program);
    assert_eq!(within("the program to end", program.wait()).await.unwrap().code(), Some(143));
    cli.text(&words("gateway route delete shop/front bank")).await;
    gateway.until("GET /bank", 404, "NO_ROUTE").await;
}

#[tokio::test]
async fn headers_are_rewritten_dead_instances_skipped_and_routes_kept_in_an_outage() {
    let cluster = TestCluster::start(1).await;
    let (cli, address, dead) = (Cli::of(&cluster), echo().await, ringfence_cluster::ports::reserve_one().unwrap());
    let at = format!("--at 127.0.0.1:{},{address}", dead.number());
    route(&cli, &format!("shop --path / --host shop.example --to shop/web {at} --breaker 50%")).await;
    route(&cli, "others --path / --to shop/nobody").await;
    let (edge, inner) = tokio::join!(Gateway::start(&cli, &[]), Gateway::start(&cli, &["--behind-proxy"]));
    assert_eq!(ask(&edge.address, "GET", "/").await.unwrap().code, 503);
    let sent = [
        "Connection: x-hop",
        "X-Hop: forged",
        "X-Forwarded-For: forged",
        "Ringfence_Subject: forged",
        "Ringfence.Subject: forged",
        "X.Original.URL: forged",
        "A: b",
    ];
    let answer = edge.ask("POST /", &sent).await;
    for header in
        ["x-forwarded-for: 127.0.0.1", "x-forwarded-host: Shop.example:80", "a: b", &format!("host: {address}")]
    {
        assert!(answer.body.lines().any(|line| line == header), "{header} in {answer:?}");
    }
    assert!(!answer.body.contains("forged") && !answer.head.concat().contains("x-private"), "{answer:?}");
    assert!(inner.ask("GET /", &sent).await.body.contains("x-forwarded-for: forged, 127.0.0.1"));
    until("the only caller's breaker to show", async || {
        inner.until("GET /fail", 503, "BREAKER_OPEN").await;
        let state = cli.object(&words("upstream shop/web")).await;
        if state["breaker"] == "open" { Ok(()) } else { Err(state) }
    })
    .await;
    route(&cli, &format!("loop --path /loop --to shop/loop --at {}", edge.address)).await;
    edge.until("GET /loop", 508, "LOOP").await;

    cluster.node(1).kill().await.unwrap();
    edge.reports("the last known routes stay in use").await;
    assert_eq!(edge.ask("GET /", &[]).await.code, 200);
}

#[tokio::test]
async fn tokens_and_origins_are_checked_and_mistakes_open_nothing() {
    let cluster = TestCluster::start(1).await;
    let (cli, address, keys) = (Cli::of(&cluster), echo().await, tempfile::NamedTempFile::new().unwrap());
    let key = |seed| Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap();
    let jwks = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(key(1).public_key())}]});
    std::fs::write(&keys, utf16(&jwks.to_string())).unwrap();
    let bearer = |seed, expiry: u64| {
        let parts = [json!({"alg": "EdDSA"}), json!({"iss": "us", "aud": "shop", "sub": "ann\n", "exp": expiry})];
        let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        format!("Authorization: bearer {signed}.{}", URL_SAFE_NO_PAD.encode(key(seed).sign(signed.as_bytes())))
    };
    route(&cli, &format!("all --path / --to shop/web --at {address}")).await;
    route(&cli, &format!("api --path /api --to shop/web --at {address} --jwt --cors https://Shop.example/")).await;
    cli.text(&["kv", "put", "shop/front~routes/typo", r#"{"path":"/typo","to":"shop/web","jtw":true}"#]).await;
    let options = ["--jwt-keys", keys.path().to_str().unwrap(), "--jwt-issuer", "us", "--jwt-audience", "shop"];
    let (gateway, keyless) = tokio::join!(Gateway::start(&cli, &options), Gateway::start(&cli, &[]));

    let (good, origin) = (bearer(1, 1 << 40), "Origin: https://shop.example");
    let allows = |answer: &Answer| answer.head.iter().any(|line| line.starts_with("access-control-allow-origin"));
    let answer = gateway.ask("GET /api", &[&good, "Origin: https://other.example"]).await;
    assert!(answer.body.contains("ringfence-subject: ann%0A\r\n") && !allows(&answer), "{answer:?}");
    for (header, why) in [("A: b", "Bearer TOKEN"), (&bearer(1, 1), "expired"), (&bearer(2, 1 << 40), "no key")] {
        let answer = gateway.ask("GET /%61pi/x", &[header, origin]).await;
        assert!(answer.code == 401 && answer.body.contains(why) && allows(&answer), "{answer:?}");
    }
    for (origin, code) in [(origin, 204), ("Origin: https://other.example", 403)] {
        let answer = gateway.ask("OPTIONS /api", &[origin, "Access-Control-Request-Method: PUT"]).await;
        assert_eq!((answer.code, allows(&answer)), (code, code == 204));
    }
    for path in ["//api", "/API", "/x/../api", "/x/%2e%2e/api", "/api%2fx", "/api;x"] {
        assert_eq!(gateway.ask(&format!("GET {path}"), &[]).await.code, 400, "{path}");
    }
    assert!(keyless.ask("GET /api", &[&good]).await.body.contains("NO_JWT_KEYS"));
    assert!(gateway.ask("GET /typo", &[]).await.body.contains("BAD_ROUTE"));
    assert!(cli.text(&words("gateway route list shop/front")).await.contains("unknown field `jtw`"));
    for (code, options, cause) in [
        (2, "--path /x/*", "plain prefix"),
        (2, "--path /x --breaker 50", "at most 1"),
        (2, "--path /x --at nowhere", "host:port"),
        (2, "--path /x --cors * --cors-credentials", "named origins"),
        (1, "--path /api/", "same host and path"),
    ] {
        let failure = cli.fails(code, &words(&format!("gateway route put shop/front x --to shop/web {options}"))).await;
        assert!(failure["message"].as_str().unwrap().contains(cause), "{failure}");
    }
}

#[tokio::test]
async fn bodies_stream_both_ways_and_hold_a_slot_of_all_gateways() {
    const CHUNKED: &str = "HTTP/1.1 200 OK\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n4\r\npong\r\n";
    const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
    let cluster = TestCluster::start(1).await;
    let (cli, (listener, address), (_silent, silent)) = (Cli::of(&cluster), listen().await, listen().await);
    route(&cli, &format!("all --path / --to shop/web --at {address} --at-once 1")).await;
    route(&cli, &format!("more --path /more --to shop/web --at {address}")).await;
    route(&cli, &format!("slow --path /slow --to shop/slow --at {silent} --within 50ms")).await;
    let (mut one, other) = tokio::join!(Gateway::start(&cli, &[]), Gateway::start(&cli, &[]));
    assert_eq!(one.ask("GET /slow", &[]).await.code, 504);

    let upload = "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n";
    let (mut client, mut service) = one.connect(upload, &listener).await;
    relay(&mut client, "4\r\nping\r\n", &mut service, "ping").await;
    relay(&mut client, "0\r\n\r\n", &mut service, "0\r\n\r\n").await;
    relay(&mut service, CHUNKED, &mut client, "pong").await;
    terminate(&one.process);
    assert_eq!(other.ask("GET /more", &[]).await.code, 429);
    relay(&mut service, "0\r\n\r\n", &mut client, "0\r\n\r\n").await;
    assert!(within("the gateway to end", one.process.wait()).await.unwrap().success());

    let (mut client, mut service) = other.connect("GET / HTTP/1.1\r\nHost: a\r\n\r\n", &listener).await;
    read_to(&mut service, "\r\n\r\n").await;
    relay(&mut service, CHUNKED, &mut client, "pong\r\n").await;
    drop(service);
    assert_eq!(read_to(&mut client, "0\r\n\r\n").await, "", "a broken body must not look complete");

    let (mut client, mut service) = other.connect(&format!("GET / HTTP/1.1\r\nHost: a\r\n{UPGRADE}"), &listener).await;
    assert!(read_to(&mut service, "\r\n\r\n").await.contains("upgrade: websocket"));
    let head = relay(&mut service, &format!("HTTP/1.1 101 Switching\r\n{UPGRADE}"), &mut client, "\r\n\r\n").await;
    assert!(head.starts_with("HTTP/1.1 101"), "{head}");
    relay(&mut client, "ping", &mut service, "ping").await;
    relay(&mut service, "pong", &mut client, "pong").await;
}
