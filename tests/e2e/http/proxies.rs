//! Requests as old clients, proxies and load balancers send them, and the responses that these
//! senders need.

use std::{
    path::Path,
    process::{Command, Stdio},
};

use ringfence_cluster::ports;
use ringfence_harness::{
    TestCluster, http,
    wait::{poll, until, within},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    process::Child,
};

use crate::http::api::{line, open, send};

/// Values that real clients have sent as `:authority`.
const AUTHORITIES: &[&str] = &[
    "127.0.0.1:7601",
    "",
    // Sent by etcd's Go clients 3.4 and 3.5.0.
    "http://127.0.0.1:7601",
    "#initially=[http://127.0.0.1:7601;http://127.0.0.1:7602]",
    "127.0.0.1:7601,127.0.0.1:7602",
    // Sent by gRPC over a Unix socket, and by Envoy in a service mesh.
    "/run/ringfence.sock",
    "outbound|7601||ringfence.default.svc.cluster.local",
    "größe:7601",
];

/// Encodes an HTTP/2 frame.
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Encodes an HPACK header field that the receiver adds to its dynamic table.
fn field(name: &str, value: &str) -> Vec<u8> {
    let text = |text: &str| [&[u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
    [vec![0x40], text(name), text(value)].concat()
}

/// Types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
/// Flags of frames.
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

#[tokio::test]
async fn a_call_is_answered_whatever_its_authority_is() {
    let cluster = TestCluster::start(1).await;
    for authority in AUTHORITIES {
        let mut stream = TcpStream::connect(cluster.node(1).client_address()).await.unwrap();
        let fields = [
            (":method", "POST"),
            (":scheme", "http"),
            (":authority", *authority),
            (":path", "/etcdserverpb.Maintenance/Status"),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ];
        let first: Vec<u8> = fields.iter().flat_map(|(name, value)| field(name, value)).collect();
        // The second request refers to all its header fields by their index in HPACK's dynamic
        // table, oldest first.
        let second: Vec<u8> = (0..6).map(|number| 0x80 | (62 + 5 - number)).collect();
        let mut sent = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, b"")].concat();
        for (id, fields) in [(1, first), (3, second)] {
            sent.extend(frame(HEADERS, END_HEADERS, id, &fields));
            sent.extend(frame(DATA, END_STREAM, id, b"\0\0\0\0\0"));
        }
        stream.write_all(&sent).await.unwrap();
        let mut answered = Vec::new();
        while answered.len() < 2 {
            let mut head = [0; 9];
            within("a frame", stream.read_exact(&mut head)).await.unwrap();
            let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
            stream.read_exact(&mut payload).await.unwrap();
            let id = u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
            assert_ne!(head[3], RESET, "{authority}: stream {id} is reset: {payload:?}");
            if head[3] == HEADERS && !answered.contains(&id) {
                answered.push(id);
            }
        }
    }
}

/// Starts a proxy in the foreground with this configuration. If the proxy isn't installed, reports
/// the test as skipped.
fn proxy(program: &str, directory: &Path, configuration: &str, arguments: &[&str]) -> Option<Child> {
    if Command::new(program).arg("-v").stdin(Stdio::null()).output().is_err() {
        ringfence_harness::skip(&format!("needs {program}"));
        return None;
    }
    let file = directory.join(program);
    std::fs::write(&file, configuration).unwrap();
    let mut command = tokio::process::Command::new(program);
    command.args(arguments).arg(file).current_dir(directory).kill_on_drop(true);
    Some(command.spawn().unwrap())
}

/// Waits until a member answers at this address.
async fn reached(address: &str) {
    let code = async || http::ask(address, "GET", "/v1/kv").await.ok().map(|answer| answer.code);
    poll("the proxy to find a member", code, |code| *code == Some(200)).await;
}

#[tokio::test]
async fn nginx_forwards_tokens_and_changes_without_delay() {
    let (cluster, port) = (TestCluster::start(1).await, ports::reserve_one().unwrap());
    let (member, address) = (cluster.node(1).client_address(), format!("127.0.0.1:{}", port.number()));
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|of| format!("{of}_temp_path .;")).concat();
    // As in nginx's introductory example, the members are addressed by an upstream name that only
    // the proxy knows.
    let configuration = format!(
        "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
         http {{ access_log off; {paths} upstream ringfence_members {{ server {member}; }}
                 server {{ listen {address}; location / {{ proxy_pass http://ringfence_members; }} }} }}"
    );
    let prefix = format!("{}/", cluster.directory().display());
    let Some(_nginx) = proxy("nginx", cluster.directory(), &configuration, &["-p", &prefix, "-c"]) else { return };
    reached(&address).await;
    let is_token = |line: &str| !line.is_empty() && line.bytes().all(|byte| byte.is_ascii_digit());
    let mut lock = open(&address, "POST /v1/locks/l/hold").await;
    assert!(line(&mut lock, is_token).await.is_some());
    let mut watch = open(&address, "GET /v1/kv/w/?watch").await;
    line(&mut watch, |line| line.starts_with("id:")).await.expect("a beginning");
    send(&address, "PUT /v1/kv/w/a", "1").await;
    assert!(line(&mut watch, |line| line.contains("\"w/a\"")).await.is_some());
    let create = "{\"create_request\":{\"key\":\"YQ==\"}}";
    let mut watch =
        open(&address, &format!("POST /v3/watch HTTP/1.1\r\nContent-Length: {}\r\nX: ", create.len())).await;
    watch.write_all(create.as_bytes()).await.unwrap();
    assert!(line(&mut watch, |line| line.contains("created")).await.is_some());
}

#[tokio::test]
async fn haproxy_finds_members_healthy_and_asks_them_by_any_name() {
    let (cluster, port) = (TestCluster::start(1).await, ports::reserve_one().unwrap());
    let (member, address) = (cluster.node(1).client_address(), format!("127.0.0.1:{}", port.number()));
    // HAProxy's health check uses HTTP/1.0 without a `Host` header. The test sends the second half
    // of its own requests over HTTP/2.
    let configuration = format!(
        "defaults\n mode http\n timeout connect 5s\n timeout client 60s\n timeout server 60s\n timeout check 60s\n\
         listen members\n bind {address}\n option httpchk GET /health\n http-request set-header Host ringfence.internal\n \
         server one {member} check\n server two {member} proto h2 check\n"
    );
    let Some(_haproxy) = proxy("haproxy", cluster.directory(), &configuration, &["-db", "-f"]) else { return };
    reached(&address).await;
    for number in 0..8 {
        let written = send(&address, &format!("PUT /v1/kv/{number}"), "x").await;
        assert_eq!(written.code, 200, "{written:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_outlives_a_time_without_a_leader() {
    let cluster = TestCluster::start(3).await;
    let leader = cluster.leader().await;
    let left = cluster.follower().await;
    let address = cluster.node(left).client_address().to_owned();
    let mut events = open(&address, "GET /v1/kv/w/?watch").await;
    // The stream breaks before anything has changed.
    let id = line(&mut events, |line| line.starts_with("id:")).await.unwrap().replace("id:", "Last-Event-ID: ");
    drop(events);
    send(&address, "PUT /v1/kv/w/a", "1").await;
    cluster.kill(cluster.others(left)).await;
    let again = async |path: &str| send(&address, &format!("GET {path}\n{id}\nAccept: text/event-stream"), "").await;
    until("the member to have no leader", async || {
        let answer = send(&address, "GET /v1/kv/w/?watch", "").await;
        assert_eq!(answer.code, 200, "an EventSource never comes back after anything else");
        if answer.body.contains("no leader") { Ok(()) } else { Err(answer) }
    })
    .await;
    let election = send(&address, "GET /v1/elections/e?watch", "").await;
    assert_eq!((election.code, election.body.contains("retry: ")), (200, true), "{election:?}");
    assert_eq!(again("/v1/kv/w/?watch").await.code, 200);
    cluster.revive(leader).await;
    let mut events = open(&address, &format!("GET /v1/kv/w/?watch HTTP/1.1\r\n{id}\r\nX: ")).await;
    assert!(line(&mut events, |line| line.contains("\"w/a\"")).await.is_some());
}
