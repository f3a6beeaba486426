//! The rules of a route: methods, tokens that are verified with keys from a JWKS URL, limits for
//! consumers, headers, and the cache.

use std::sync::{Arc, Mutex};

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use futures::future::join_all;
use ring::hmac;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use ringfence_harness::{
    TestCluster,
    cli::Cli,
    http::ask,
    wait::{poll, until},
};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;

use super::gateway::{Gateway, echo, read_to, relay, route};
use crate::common::{listen, words};

fn key(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

fn jwks(seed: u8) -> String {
    json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(key(seed).public_key())}]}).to_string()
}

fn bearer(seed: u8, subject: &str, scope: &str) -> String {
    let claims = json!({"iss": "us", "aud": "shop", "sub": subject, "exp": 1_u64 << 40, "scope": scope, "paid": true});
    let signed = [json!({"alg": "EdDSA"}), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    format!("Authorization: Bearer {signed}.{}", URL_SAFE_NO_PAD.encode(key(seed).sign(signed.as_bytes())))
}

/// Starts a service that answers with a cacheable text. The test can change the text.
async fn document(text: &str) -> (String, Arc<Mutex<String>>) {
    let ((listener, address), text) = (listen().await, Arc::new(Mutex::new(text.to_owned())));
    let served = text.clone();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            read_to(&mut stream, "\r\n\r\n").await;
            let text = served.lock().unwrap().clone();
            let head = "HTTP/1.1 200 OK\r\nconnection: close\r\ncache-control: public, max-age=3600";
            let _ =
                stream.write_all(format!("{head}\r\ncontent-length: {}\r\n\r\n{text}", text.len()).as_bytes()).await;
        }
    });
    (address, text)
}

async fn with_keys(cli: &Cli, address: &str) -> Gateway {
    Gateway::start(cli, &words(&format!("--jwt-keys http://{address}/keys --jwt-issuer us --jwt-audience shop"))).await
}

#[tokio::test]
async fn one_record_limits_each_consumer_across_three_gateways() {
    let (cluster, file) = (TestCluster::start(1).await, tempfile::NamedTempFile::new().unwrap());
    let (cli, address, (keys, _)) = (Cli::of(&cluster), echo().await, document(&jwks(1)).await);
    let put = ["gateway", "route", "put", "shop/front", "users", "--file", file.path().to_str().unwrap()];
    let mut record = json!({
        "path": "/api/users", "methods": ["GET", "POST"], "to": "shop/users", "at": [address],
        "jwt": true, "cors": ["*"], "consumer_per_minute": 10, "breaker": 50,
    });
    std::fs::write(&file, format!("{record:#}")).unwrap();
    let refusal = cli.fails(2, &put).await["message"].to_string();
    assert!(refusal.contains("line ") && refusal.contains("at most 1"), "{refusal}");
    record["breaker"] = Value::Null;
    std::fs::write(&file, format!("\u{feff}{record:#}").replace('\n', "\r\n")).unwrap();
    cli.text(&put).await;
    route(&cli, &format!("all --path / --to shop/web --at {address}")).await;
    let gateways = join_all([(); 3].map(|()| with_keys(&cli, &keys))).await;

    let (ann, bob) = (bearer(1, "ann", ""), bearer(1, "bob", ""));
    let ann = [ann.as_str()];
    let answers = join_all(gateways.iter().cycle().take(30).map(|gateway| gateway.ask("GET /api/users", &ann))).await;
    let count = |code| answers.iter().filter(|answer| answer.code == code).count();
    assert_eq!((count(200), count(429)), (10, 20), "{answers:?}");
    let answer = gateways[0].ask("POST /api/users", &[&bob]).await;
    assert!(answer.code == 200 && answer.head.contains(&"ratelimit-remaining: 9".to_owned()), "{answer:?}");

    let answer = gateways[0].ask("DELETE /api/users/7", &[]).await;
    assert!(answer.code == 405 && answer.head.contains(&"allow: get, post".to_owned()), "{answer:?}");
    assert_eq!(gateways[0].ask("POST /api/users/7", &[&bob, "X-HTTP-Method-Override: DELETE"]).await.code, 400);
    for (method, code) in [("POST", 204), ("DELETE", 405)] {
        let preflight = ["Origin: https://a.example", &format!("Access-Control-Request-Method: {method}")];
        assert_eq!(gateways[0].ask("OPTIONS /api/users", &preflight).await.code, code);
    }
}

#[tokio::test]
async fn keys_rotate_and_outlast_a_broken_url() {
    let cluster = TestCluster::start(1).await;
    let (cli, (keys, served)) = (Cli::of(&cluster), document(&jwks(1)).await);
    route(&cli, &format!("all --path / --to shop/web --at {} --jwt --scope read --claim paid=true", echo().await))
        .await;
    let gateway = with_keys(&cli, &keys).await;
    let code = async |seed, scope| gateway.ask("GET /", &[&bearer(seed, "ann", scope)]).await.code;
    assert_eq!([code(1, "write read").await, code(1, "write").await], [200, 403]);

    *served.lock().unwrap() = jwks(2);
    until("the new key", async || (code(2, "read").await == 200).then_some(()).ok_or(())).await;
    *served.lock().unwrap() = "<html>".to_owned();
    until("the broken document to be reported", async || {
        assert_eq!(code(1, "read").await, 401);
        let problems = gateway.admin("/health").await["problems"].to_string();
        if problems.contains("the last known JWT keys") { Ok(()) } else { Err(problems) }
    })
    .await;
    assert_eq!(code(2, "read").await, 200);
}

#[tokio::test]
async fn headers_are_edited_responses_cached_and_requests_logged() {
    let (cluster, log) = (TestCluster::start(1).await, tempfile::NamedTempFile::new().unwrap());
    let (cli, (pages, page)) = (Cli::of(&cluster), document("one").await);
    let edits = "--keep-host --set-request-header X-Tenant:shop --remove-request-header cookie \
                 --set-response-header X-Frame-Options:DENY --remove-response-header Access-Control-Allow-Origin";
    route(&cli, &format!("api --path /api --to shop/api --at {} {edits}", echo().await)).await;
    route(&cli, &format!("pages --path /pages --to shop/pages --at {pages} --cache")).await;
    let gateway = Gateway::start(&cli, &["--access-log", log.path().to_str().unwrap()]).await;

    let answer = gateway.ask("GET /api", &["X_Tenant: forged", "Cookie: forged", "X-Original-URL: /forged"]).await;
    assert!(answer.body.contains("x-tenant: shop\r\n") && answer.body.contains("\nhost: Shop.example:80\r\n"));
    assert!(!answer.body.contains("forged") && !answer.head.concat().contains("access-control"), "{answer:?}");
    assert!(answer.head.contains(&"x-frame-options: deny".to_owned()));

    let get = async |cookie| gateway.ask("GET /pages?secret", &[cookie]).await.body;
    assert_eq!(get("Cookie: ann").await, "one");
    *page.lock().unwrap() = "two".to_owned();
    assert_eq!([get("Cookie: ann").await, get("Cookie: bob").await], ["one", "two"]);
    gateway.ask("PUT /pages?secret", &[]).await;
    assert_eq!(get("Cookie: ann").await, "two");
    gateway.ask("GET /nowhere", &[]).await;

    let read = async || std::fs::read_to_string(&log).unwrap();
    let lines = poll("seven lines in the log", read, |text| text.matches('\n').count() == 7);
    let lines: Vec<Value> = lines.await.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let hit = lines.iter().find(|line| line["cached"] == true).unwrap();
    assert_eq!(json!([hit["route"], hit["path"], hit["status"], hit["bytes"]]), json!(["pages", "/pages", 200, 3]));
    let metrics = ask(&gateway.admin, "GET", "/metrics").await.unwrap().body;
    for sample in [
        r#"ringfence_gateway_requests_total{route="pages",status="200",error=""} 5"#,
        r#"ringfence_gateway_requests_total{route="",status="404",error="NO_ROUTE"} 1"#,
        r#"ringfence_gateway_cache_hits_total{route="pages"} 1"#,
    ] {
        assert!(metrics.lines().any(|line| line == sample), "{sample} in {metrics}");
    }
}

#[tokio::test]
async fn a_shared_secret_verifies_hs256_and_a_public_key_never_does() {
    const SECRET: &str = "thirty-two bytes or more of secret text";
    let (cluster, place) = (TestCluster::start(1).await, tempfile::tempdir().unwrap());
    let (cli, [keys, secret]) = (Cli::of(&cluster), ["keys", "secret"].map(|name| place.path().join(name)));
    route(&cli, &format!("all --path / --to shop/web --at {} --jwt", echo().await)).await;
    std::fs::write(&keys, jwks(1)).unwrap();
    let alone = format!("--jwt-secret {} --jwt-issuer us --jwt-audience shop", secret.display());
    let both = format!("{alone} --jwt-keys {}", keys.display());
    let public = key(1).public_key().as_ref().to_vec();
    let der = [b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00", &public[..]].concat();
    let pem = format!("-----BEGIN PUBLIC KEY-----\n{}\n-----END PUBLIC KEY-----\n", STANDARD.encode(&der));
    let forms =
        [pem.into(), jwks(1).into(), STANDARD.encode(&der).into(), URL_SAFE_NO_PAD.encode(&public).into(), der, public];
    for (contents, cause) in forms.iter().map(|form| (&form[..], "public key")).chain([(&b"short"[..], "at least 32")])
    {
        std::fs::write(&secret, contents).unwrap();
        let refusal = cli.fails(2, &words(&format!("gateway shop/front --listen 127.0.0.1:0 {both}"))).await;
        assert!(refusal["message"].to_string().contains(cause), "{refusal}");
    }

    std::fs::write(&secret, format!("\u{feff}{SECRET}\r\n")).unwrap();
    let (alone, both) = (Gateway::start(&cli, &words(&alone)).await, Gateway::start(&cli, &words(&both)).await);
    let code = async |gateway: &Gateway, secret: &[u8]| {
        let claims = json!({"iss": "us", "aud": "shop", "sub": "ann", "exp": 1_u64 << 40});
        let signed = [json!({"alg": "HS256"}), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let tag = URL_SAFE_NO_PAD.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), signed.as_bytes()));
        gateway.ask("GET /", &[&format!("Authorization: Bearer {signed}.{tag}")]).await.code
    };
    assert_eq!([code(&alone, SECRET.as_bytes()).await, code(&both, SECRET.as_bytes()).await], [200; 2]);
    assert_eq!(both.ask("GET /", &[&bearer(1, "ann", "")]).await.code, 200);
    for form in &forms {
        assert_eq!(code(&both, form).await, 401);
    }
    std::fs::write(&secret, json!({"keys": [{"kty": "oct", "k": URL_SAFE_NO_PAD.encode([7; 32])}]}).to_string())
        .unwrap();
    until("the new secret", async || (code(&alone, &[7; 32]).await == 200).then_some(()).ok_or(())).await;
    assert_eq!(code(&alone, SECRET.as_bytes()).await, 401);
}

#[tokio::test]
async fn neither_a_replaced_response_nor_an_own_error_is_cached() {
    let cluster = TestCluster::start(1).await;
    let (cli, (service, address)) = (Cli::of(&cluster), listen().await);
    let rules = "--set-response-header Cache-Control:max-age=99 --set-response-header CDN-Cache-Control:max-age=99";
    route(&cli, &format!("all --path / --to shop/web --at {address} --cache {rules}")).await;
    let gateway = Gateway::start(&cli, &[]).await;
    // This returns only if the request reaches the service.
    let forwarded = async |method: &str| {
        let request = format!("{method} /tea HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n\r\n");
        let (client, mut served) = gateway.connect(&request, &service).await;
        read_to(&mut served, "\r\n\r\n").await;
        (client, served)
    };
    let finish = async |(mut client, mut served)| {
        let answer =
            "HTTP/1.1 200 OK\r\nconnection: close\r\ncache-control: max-age=3600\r\ncontent-length: 2\r\n\r\n{}";
        relay(&mut served, answer, &mut client, "{}").await;
    };
    let early = forwarded("GET").await;
    finish(forwarded("PUT").await).await;
    finish(early).await;
    finish(forwarded("GET").await).await;

    let (mut client, served) = forwarded("PUT").await;
    drop(served);
    let error = read_to(&mut client, "}").await;
    assert!(error.contains("502") && error.contains("no-store") && !error.contains("max-age"), "{error}");
    finish(forwarded("GET").await).await;
}

#[tokio::test]
async fn a_consumers_limit_holds_through_a_change_of_leader() {
    let (cluster, cli) = Cli::with_cluster(3).await;
    route(&cli, &format!("all --path / --to shop/web --at {} --consumer-per-minute 1", echo().await)).await;
    let gateways = join_all([(); 2].map(|()| Gateway::start(&cli, &["--behind-proxy"]))).await;
    let code = async |gateway: usize, consumer: u8| {
        gateways[gateway].ask("GET /", &[&format!("X-Forwarded-For: 127.0.1.{consumer}")]).await.code
    };
    assert_eq!([code(0, 1).await, code(1, 2).await], [200; 2]);
    let leader = cluster.node(cluster.leader().await);
    leader.pause().await.unwrap();
    let (during, ()) = tokio::join!(code(1, 1), async {
        // Let the count reach the leader before it dies.
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        leader.kill().await.unwrap();
    });
    assert_eq!(during, 429);
}
