//! JSON, in etcd's gateway, in the HTTP API and in tokens.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use ringfence_harness::http::{Answer, exchange};
use serde_json::json;

use super::{Capped, together};
use crate::common::roles_on;

/// Under this key, `serde_json::Value` parses a string as further JSON.
const RAW_VALUE: &str = "$serde_json::private::RawValue";

async fn post(member: &Capped, path: &str, body: &str) -> Answer {
    let address = member.cluster.node(1).client_address();
    let head =
        format!("POST {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\nContent-Length: {}", body.len());
    exchange(address, format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap()
}

async fn is_refused(member: &Capped, path: &str, body: &str, why: &str) {
    together(async || {
        let Answer { code, body: said, .. } = post(member, path, body).await;
        assert!(code == 400 && said.contains(why) && said.len() < 4096, "{path} {body:.60}: {code} {said:.300}");
    })
    .await;
}

/// Sends a JWT whose header has this value. The member parses the header before the signature.
async fn token_is_refused(member: &Capped, value: &str) {
    let header = BASE64_URL_SAFE_NO_PAD.encode(format!(r#"{{"alg":"EdDSA","unknown":{value}}}"#));
    let address = member.cluster.node(1).client_address();
    let head = format!("GET /v1/kv/k HTTP/1.1\r\nHost: {address}\r\nConnection: close");
    let request = format!("{head}\r\nAuthorization: Bearer {header}.e30.AA\r\n\r\n");
    together(async || assert_eq!(exchange(address, request.as_bytes()).await.unwrap().code, 401)).await;
}

/// JSON whose strings hold further JSON, each with almost the greatest depth.
fn nested_in_strings(strings: usize) -> String {
    (0..strings).fold("1".to_owned(), |inner, _| {
        let inner = format!("{}{inner}{}", "[".repeat(120), "]".repeat(120));
        format!(r#"{{"{RAW_VALUE}":"{}"}}"#, inner.replace('\\', "\\u005c").replace('"', "\\u0022"))
    })
}

fn nested_txn(depth: usize) -> String {
    format!("{}{{}}{}", r#"{"success":[{"request_txn":"#.repeat(depth), "}]}".repeat(depth))
}

#[tokio::test]
async fn depth() {
    let Some(member) = Capped::start().await else { return };
    assert_eq!(post(&member, "/v3/kv/txn", &nested_txn(15)).await.code, 200);
    is_refused(&member, "/v3/kv/txn", &nested_txn(42), "").await;
    is_refused(&member, "/v3/kv/txn", &nested_txn(10_000), "nested more than 128 deep").await;
    let arrays = format!(r#"{{"unknown":{}{}}}"#, "[".repeat(30_000), "]".repeat(30_000));
    is_refused(&member, "/v3/kv/range", &arrays, "nested more than 128 deep").await;
    is_refused(&member, "/v3/watch", &arrays, "nested more than 128 deep").await;
    is_refused(&member, "/v1/login", &arrays, "must be JSON").await;

    // The parsers run before any login.
    roles_on(&member.cluster, &[]).await;
    token_is_refused(&member, &"[".repeat(40_000)).await;
    token_is_refused(&member, &nested_in_strings(45)).await;
    let in_strings = nested_in_strings(190);
    is_refused(&member, "/v3/kv/range", &in_strings, "").await;
    is_refused(&member, "/v1/login", &in_strings, "must be JSON").await;
    let address = member.cluster.node(1).client_address();
    assert_eq!(ringfence_harness::http::ask(address, "GET", "/readyz").await.unwrap().code, 200);
}

#[tokio::test]
async fn width() {
    let Some(member) = Capped::start().await else { return };
    let list = |item: &str, bytes: usize| format!("[{}{item}]", format!("{item},").repeat(bytes / (item.len() + 1)));
    let operations = format!(r#"{{"success":{}}}"#, list(r#"{"":0}"#, 8_000_000));
    is_refused(&member, "/v3/kv/txn", &operations, "too many operations").await;
    let numbers = format!(r#"{{"unknown":{}}}"#, list("0", 8_000_000));
    is_refused(&member, "/v3/kv/range", &numbers, "request is too large").await;
    let in_a_string = json!({ RAW_VALUE: list(r#"{"":0}"#, 2_000_000) }).to_string();
    is_refused(&member, "/v3/kv/range", &in_a_string, "key is not provided").await;
    let quoted = json!({ "limit": "x".repeat(100_000), "success": "x".repeat(100_000) }).to_string();
    is_refused(&member, "/v3/kv/txn", &quoted, "invalid type").await;
    is_refused(&member, "/v1/login", &format!(r#"{{"unknown":{}}}"#, list(r#"{"":0}"#, 1_000_000)), "JSON").await;

    // The widest valid transaction has 4096 operations, with all their fields.
    let range = json!({ "request_range": {
        "key": "aw==", "range_end": "", "limit": 0, "revision": 0, "sort_order": 0, "sort_target": 0,
        "serializable": false, "keys_only": false, "count_only": false, "min_mod_revision": 0,
        "max_mod_revision": 0, "min_create_revision": 0, "max_create_revision": 0,
    }});
    let inner = json!({ "request_txn": { "success": vec![range; 63] } });
    let answer = post(&member, "/v3/kv/txn", &json!({ "success": vec![inner; 64] }).to_string()).await;
    assert_eq!(answer.code, 200, "{:.300}", answer.body);
    member.is_unharmed().await;

    roles_on(&member.cluster, &[]).await;
    token_is_refused(&member, &list(r#"{"":0}"#, 40_000)).await;
}
