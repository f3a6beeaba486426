//! The HTTP API and the operators' web page on the client port, as `curl` and a browser reach them.

use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster,
    http::{self, Answer},
    wait::{poll, within},
};
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

pub async fn one_member() -> (TestCluster, String) {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).setting("http_names", "ops.example.org")).await;
    cluster.leader().await;
    let address = cluster.node(1).client_address().to_owned();
    (cluster, address)
}

/// Sends one request. `request` has the method and the path, followed by any header lines.
pub async fn send(address: &str, request: &str, body: &str) -> Answer {
    let (line, head) = request.split_once('\n').unwrap_or((request, ""));
    let host = if head.to_lowercase().contains("host:") { String::new() } else { format!("Host: {address}\r\n") };
    let more: String = head.lines().map(|line| format!("{}\r\n", line.trim())).collect();
    let length = if body.is_empty() { String::new() } else { format!("Content-Length: {}\r\n", body.len()) };
    let request = format!("{line} HTTP/1.1\r\n{host}{more}{length}Connection: close\r\n\r\n{body}");
    http::exchange(address, request.as_bytes()).await.unwrap()
}

fn header(answer: &Answer, name: &str) -> String {
    let line = answer.head.iter().find_map(|line| line.strip_prefix(&format!("{name}: ")));
    line.unwrap_or_else(|| panic!("no {name} in {answer:?}")).to_owned()
}

fn json(answer: &Answer) -> Value {
    serde_json::from_str(&answer.body).unwrap_or_else(|error| panic!("{error}: {answer:?}"))
}

async fn get(address: &str, path: &str) -> Value {
    json(&send(address, &format!("GET {path}"), "").await)
}

#[tokio::test]
async fn keys_are_written_read_and_listed_over_http() {
    let (cluster, address) = one_member().await;
    let written = send(&address, "PUT /v1/kv/config/colour", "blue").await;
    let tag = header(&written, "etag");
    assert_eq!((written.code, json(&written)["key"].as_str()), (200, Some("config/colour")));
    let read = send(&address, "GET /v1/kv/config%2Fcolour", "").await;
    assert_eq!((read.code, read.body.as_str(), header(&read, "etag")), (200, "blue", tag.clone()));
    assert_eq!(send(&address, &format!("GET /v1/kv/config/colour\nIf-None-Match: {tag}"), "").await.code, 304);
    // A value written over HTTP is visible through the other APIs.
    let client = cluster.client().await;
    assert_eq!(client.kv().get("config/colour").await.unwrap().unwrap().value, "blue");

    assert_eq!(send(&address, &format!("PUT /v1/kv/config/colour\nIf-Match: {tag}"), "red").await.code, 200);
    let late = send(&address, &format!("PUT /v1/kv/config/colour\nIf-Match: {tag}"), "green").await;
    assert_eq!((late.code, json(&late)["reason"].as_str()), (412, Some("PRECONDITION_FAILED")));
    assert_eq!(send(&address, "PUT /v1/kv/config/colour\nIf-None-Match: *", "green").await.code, 412);
    assert_eq!(send(&address, "GET /v1/kv/config/colour", "").await.body, "red");

    send(&address, "PUT /v1/kv/config/gr%C3%B6%C3%9Fe%201", "x").await;
    let page = get(&address, "/v1/kv/config/?limit=1").await;
    assert_eq!((page["keys"].as_array().unwrap().len(), page["keys"][0]["value"].as_str()), (1, Some("red")));
    let next = page["next"].as_str().unwrap();
    let page = json(&send(&address, &format!("GET {next}"), "").await);
    assert_eq!((page["keys"][0]["key"].as_str(), page["next"].is_null()), (Some("config/größe 1"), true));
    let versions = get(&address, "/v1/kv/config/colour?history").await;
    assert_eq!(versions["versions"].as_array().unwrap().len(), 2);

    assert_eq!(send(&address, "DELETE /v1/kv/config/", "").await.code, 400, "all at once must be meant");
    assert_eq!(json(&send(&address, "DELETE /v1/kv/config/?all", "").await)["deleted"], 2);
    assert_eq!(send(&address, "GET /v1/kv/config/colour", "").await.code, 404);
}

/// Sends a request and returns a reader for its streaming response.
pub async fn open(address: &str, request: &str) -> BufReader<TcpStream> {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("{request} HTTP/1.1\r\nHost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    BufReader::new(stream)
}

/// Returns the next line that `wanted` accepts, or `None` at the end.
pub async fn line(answer: &mut BufReader<TcpStream>, wanted: impl Fn(&str) -> bool) -> Option<String> {
    loop {
        let mut line = String::new();
        if within("a line", answer.read_line(&mut line)).await.unwrap_or(0) == 0 {
            return None;
        }
        if wanted(line.trim_end()) {
            return Some(line.trim_end().to_owned());
        }
    }
}

#[tokio::test]
async fn a_lock_lasts_as_long_as_its_request() {
    let (cluster, address) = one_member().await;
    // The body is chunked. The first line of digits is a chunk's length, and the second is the
    // token.
    let is_token = |line: &str| !line.is_empty() && line.bytes().all(|byte| byte.is_ascii_digit());
    let mut holder = open(&address, "POST /v1/locks/jobs/nightly/hold?ttl=3s").await;
    line(&mut holder, |line| line.is_empty()).await.expect("an answer");
    line(&mut holder, is_token).await.expect("a chunk");
    let token: u64 = line(&mut holder, is_token).await.unwrap().parse().unwrap();
    let shown = get(&address, "/v1/locks/jobs%2Fnightly").await;
    assert_eq!((shown["owners"][0]["token"].as_u64(), shown["owning"].as_u64()), (Some(token), Some(1)));
    let refused = send(&address, "POST /v1/locks/jobs/nightly/hold?wait=0", "").await;
    assert_eq!((refused.code, json(&refused)["reason"].as_str()), (409, Some("LOCK_HELD")));
    // The server repeats the token every third of the TTL, so after four repeats the lock has
    // outlived its TTL.
    for _ in 0..4 {
        assert!(line(&mut holder, |line| line == token.to_string()).await.is_some());
    }
    drop(holder);
    poll("the lock to be free", async || get(&address, "/v1/locks/jobs/nightly").await, |it| it["owning"] == 0).await;

    // If the claim is taken away, the server aborts the response.
    let mut holder = open(&address, "POST /v1/elections/leader/hold").await;
    poll("a leader", async || get(&address, "/v1/elections/leader").await, |it| it["leader"].is_object()).await;
    let election = get(&address, "/v1/elections/leader").await;
    let release = format!("DELETE /v1/locks/leader?token={}&reason=test", election["leader"]["token"]);
    assert_eq!(send(&address, &release, "").await.code, 200);
    assert!(line(&mut holder, |line| line.starts_with("lost:")).await.is_some());
    assert_eq!(line(&mut holder, |line| line == "0").await, None, "the response is aborted, without a final chunk");
    let read = async || get(&address, "/v1/sessions").await;
    poll("no session", read, |sessions| sessions["sessions"] == serde_json::json!([])).await;
    drop(cluster);
}

#[tokio::test]
async fn a_watch_resumes_after_the_last_message() {
    let (_cluster, address) = one_member().await;
    let mut events = open(&address, "GET /v1/kv/w/?watch").await;
    line(&mut events, |line| line.is_empty()).await.expect("an answer");
    send(&address, "PUT /v1/kv/w/a", "1").await;
    let id = line(&mut events, |line| line.starts_with("id: ")).await.unwrap();
    let data = line(&mut events, |line| line.starts_with("data: ")).await.unwrap();
    let event: Value = serde_json::from_str(&data["data: ".len()..]).unwrap();
    assert_eq!(
        (event["event"].as_str(), event["key"].as_str(), event["value"].as_str()),
        (Some("put"), Some("w/a"), Some("1"))
    );
    drop(events);
    send(&address, "PUT /v1/kv/w/a", "2").await;
    send(&address, "DELETE /v1/kv/w/?all", "").await;
    let id = id.replace("id: ", "Last-Event-ID: ");
    let mut events = open(&address, &format!("GET /v1/kv/w/?watch HTTP/1.1\r\n{id}\r\nX: ")).await;
    for expected in ["\"put\"", "\"delete\""] {
        let data = line(&mut events, |line| line.starts_with("data: ")).await.unwrap();
        assert!(data.contains(expected), "{data}");
    }
}

/// Invalid requests, each with its body and the expected status and reason.
const REFUSED: &[(&str, &str, u16, &str)] = &[
    ("GET /v1/kv/a/../b", "", 400, "INVALID_ARGUMENT"),
    ("PUT /v1/kv/%2e%2e/b", "x", 400, "INVALID_ARGUMENT"),
    ("PUT /v1/kv/100%", "x", 400, "INVALID_ARGUMENT"),
    ("PUT /v1/kv/dir/", "x", 405, "METHOD_NOT_ALLOWED"),
    ("PATCH /v1/kv/a", "x", 405, "METHOD_NOT_ALLOWED"),
    ("PUT /v1/kv/a?ttl=10s", "x", 400, "INVALID_ARGUMENT"),
    ("PUT /v1/kv/a\nIf-Match: blue", "x", 400, "INVALID_ARGUMENT"),
    ("PUT /v1/kv/a?session=1f", "x", 409, "SESSION_UNKNOWN"),
    ("PUT /v1/kv/a?holds=l=7", "x", 412, "PRECONDITION_FAILED"),
    ("GET /v1/nothing", "", 404, "NO_SUCH_PATH"),
    ("GET /nothing", "", 404, "NO_SUCH_PATH"),
    ("POST /v1/locks/l/hold?ttl=1ms", "", 400, "TTL_OUT_OF_RANGE"),
    ("POST /v1/sessions?ttl=soon", "", 400, "INVALID_ARGUMENT"),
    ("DELETE /v1/sessions/000000000000001f", "", 404, "SESSION_UNKNOWN"),
    ("DELETE /v1/sessions/blue", "", 400, "INVALID_ARGUMENT"),
    // Cross-origin pages, and DNS rebinding.
    ("PUT /v1/kv/a\nOrigin: http://evil.example", "x", 403, "FOREIGN_ORIGIN"),
    ("PUT /v1/kv/a\nOrigin: null", "x", 403, "FOREIGN_ORIGIN"),
    ("PUT /v1/kv/a\nSec-Fetch-Site: same-site", "x", 403, "FOREIGN_ORIGIN"),
    ("OPTIONS /v1/kv/a\nOrigin: http://evil.example\nAccess-Control-Request-Method: PUT", "", 403, "FOREIGN_ORIGIN"),
    ("GET /v1/kv/a\nHost: evil.example:7601\nAccept-Language: en", "", 421, "WRONG_HOST"),
    ("GET /v1/kv/a\nHost: evil.example\nUser-Agent: Mozilla/5.0 (X11) like Gecko", "", 421, "WRONG_HOST"),
    ("PUT /v1/kv/a\nHost: evil.example\nOrigin: http://evil.example", "x", 421, "WRONG_HOST"),
    ("GET /v1/kv/a\nHost:\nAccept-Language: en", "", 421, "WRONG_HOST"),
    ("PUT /v1/kv/a\nHost: ops.example.org\nHost: evil.example", "x", 400, "INVALID_ARGUMENT"),
    (
        "POST /v1/sessions\nUser-Agent: Mozilla/5.0 Gecko/20100101\nReferer: http://evil.example/",
        "",
        403,
        "FOREIGN_ORIGIN",
    ),
];

#[tokio::test]
async fn invalid_requests_are_refused_and_change_nothing() {
    let (cluster, address) = one_member().await;
    let revision = async || cluster.raw(1).status().await.unwrap().revision;
    let before = revision().await;
    for (request, body, code, reason) in REFUSED {
        let answer = send(&address, request, body).await;
        assert_eq!(answer.code, *code, "{request}: {answer:?}");
        assert_eq!(json(&answer)["reason"], *reason, "{request}: {answer:?}");
        assert_eq!(header(&answer, "content-type"), "application/problem+json");
    }
    let too_large = send(&address, "PUT /v1/kv/a\nContent-Length: 99999999999", "").await;
    assert_eq!(too_large.code, 413);
    let endless = format!("100000\r\n{}\r\n", "x".repeat(1 << 20)).repeat(3);
    let endless = format!("PUT /v1/kv/a HTTP/1.1\r\nHost: {address}\r\nTransfer-Encoding: chunked\r\n\r\n{endless}");
    let answer = http::exchange(&address, endless.as_bytes()).await;
    // The server may close the connection while the body is still being sent, so the 413 may be
    // lost.
    assert!(answer.is_err() || answer.is_ok_and(|answer| answer.code == 413));
    assert_eq!(revision().await, before);
    assert_eq!(send(&address, "GET /v1/kv\nHost: ops.example.org", "").await.code, 200);
    assert_eq!(send(&address, "GET /v1/kv\nHost: LOCALHOST.:1\nAccept-Language: en", "").await.code, 200);
}

#[tokio::test]
async fn programs_may_use_any_host_name_or_none() {
    let (_cluster, address) = one_member().await;
    for host in ["ringfence.default:7601", "ringfence_members", "", "http://ringfence:7601", "a,b"] {
        assert_eq!(send(&address, &format!("PUT /v1/kv/a\nHost: {host}"), "x").await.code, 200, "{host}");
        assert_eq!(send(&address, &format!("GET /health\nHost: {host}"), "").await.code, 200, "{host}");
    }
    for version in ["1.0", "1.1"] {
        let request = format!("GET /health HTTP/{version}\r\nConnection: close\r\n\r\n");
        assert_eq!(http::exchange(&address, request.as_bytes()).await.unwrap().code, 200, "{version}");
    }
}

#[tokio::test]
async fn a_value_comes_in_the_format_that_the_client_accepts() {
    let (_cluster, address) = one_member().await;
    let tag = header(&send(&address, "PUT /v1/kv/a", "blue").await, "etag");
    let read = async |accept: &str| send(&address, &format!("GET /v1/kv/a\n{accept}"), "").await;
    for accept in
        ["", "Accept: */*", "Accept: text/plain, application/json, */*", "Accept: application/json, text/plain, */*"]
    {
        let answer = read(accept).await;
        assert_eq!((answer.body.as_str(), header(&answer, "etag")), ("blue", tag.clone()), "{accept}");
        assert_eq!(header(&answer, "vary"), "accept");
    }
    let answer = read("Accept: application/json").await;
    let tag_of_json = header(&answer, "etag");
    assert_eq!((json(&answer)["value"].as_str(), header(&answer, "vary").as_str()), (Some("blue"), "accept"));
    // Each format has its own ETag, so a cache never confuses the two formats.
    assert_ne!(tag, tag_of_json);
    assert_eq!(read(&format!("Accept: application/json\nIf-None-Match: {tag}")).await.code, 200);
    assert_eq!(read(&format!("Accept: application/json\nIf-None-Match: W/{tag_of_json}")).await.code, 304);

    // Either ETag works as a write's precondition, unless it is sent as a weak ETag (`W/`).
    let write = async |tag: &str| send(&address, &format!("PUT /v1/kv/a\nIf-Match: {tag}"), "red").await;
    let weak = write(&format!("W/{tag}")).await;
    assert_eq!((weak.code, json(&weak)["reason"].as_str()), (412, Some("PRECONDITION_FAILED")));
    assert_eq!(write(&tag_of_json).await.code, 200);
    assert_eq!(write(&tag).await.code, 412);
}

#[tokio::test]
async fn old_versions_of_etcds_api_say_what_to_use() {
    let (_cluster, address) = one_member().await;
    let served = send(&address, "POST /v3beta/kv/range", r#"{"key": "aw=="}"#).await;
    assert!(served.code == 200 && json(&served)["header"].is_object(), "etcd still serves it: {served:?}");
    for version in ["v2", "v3alpha"] {
        let answer = send(&address, &format!("POST /{version}/kv/range"), "{}").await;
        let reported = json(&answer)["message"].as_str().unwrap().contains("/v3/kv/range");
        assert!(answer.code == 404 && reported, "{answer:?}");
    }
}

#[tokio::test]
async fn the_page_is_served_and_allows_only_its_own_scripts() {
    let (_cluster, address) = one_member().await;
    let page = send(&address, "GET /", "").await;
    assert_eq!((page.code, header(&page, "content-type").as_str()), (200, "text/html; charset=utf-8"));
    assert!(header(&page, "content-security-policy").contains("script-src 'self'"));
    let files = page.body.split('"').filter(|part| part.starts_with("/page/"));
    let mut found = 0;
    for file in files {
        assert_eq!(send(&address, &format!("GET {file}"), "").await.code, 200, "{file}");
        found += 1;
    }
    assert_eq!(found, 3, "{page:?}");
    let overview = get(&address, "/v1/overview").await;
    assert_eq!((overview["cluster"]["leader"].as_u64(), overview["waits"].as_array().unwrap().len()), (Some(1), 0));
    let description = get(&address, "/v1/openapi.json").await;
    assert!(description["paths"]["/v1/kv/{key}"]["put"].is_object());
}
