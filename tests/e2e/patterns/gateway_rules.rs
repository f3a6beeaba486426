//! The rules of a route: methods, tokens that are verified with keys from a JWKS URL, limits for
//! consumers, headers, and the cache.

use std::sync::{Arc, Mutex};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use futures::future::join_all;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use ringfence_harness::{TestCluster, cli::Cli, http::ask, wait::until};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;

use super::gateway::{Gateway, echo, listen, read_to, route, words};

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

    let lines = until("seven lines in the log", async || {
        let text = std::fs::read_to_string(&log).unwrap();
        if text.matches('\n').count() == 7 { Ok(text) } else { Err(text) }
    });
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
