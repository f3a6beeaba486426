//! Programs that leak connections, to a process that may open only a few files.

use std::{process::Stdio, time::Duration};

use ringfence_harness::{
    TestCluster,
    cli::{Cli, next, printed},
    http::ask,
    wait::{until, within},
};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use crate::{
    common::words,
    patterns::gateway::{echo, read_to, route},
};

/// Runs its arguments with a low limit on open files.
const WITH_FEW_FILES: [&str; 4] = ["sh", "-c", "ulimit -n 300 && exec \"$@\"", "sh"];
const LEAKED: usize = 310;
const READINESS: &str = "GET /readyz HTTP/1.1\r\nhost: a\r\n\r\n";

/// Opens more connections than the other process may have files, and sends `request` on each.
async fn leak(address: &str, request: &str) -> Vec<TcpStream> {
    // The tests of this program share one limit.
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.current.map(|files| files.max(4096)), ..limit }).unwrap();
    let mut leaked = Vec::new();
    for _ in 0..LEAKED {
        let mut stream = within("a connection", TcpStream::connect(address)).await.unwrap();
        // A full port may have closed the connection already.
        let _ = stream.write_all(request.as_bytes()).await;
        leaked.push(stream);
    }
    leaked
}

#[tokio::test]
async fn leaks_on_all_ports_leave_files_for_the_disk_and_room_for_members_and_monitors() {
    let builder = TestCluster::steady(2).http().setting("snapshot_entries", 100);
    let cluster = TestCluster::of(builder.through(1, WITH_FEW_FILES.map(str::to_owned).into())).await;
    let mut writer = cluster.raw(1);
    writer.put("k", "v").await.unwrap();
    let node = cluster.node(1);
    let metrics = node.http_address().unwrap();
    let _monitor = leak(metrics, READINESS).await;
    let _scanner = leak(node.peer_address(), "").await;
    assert_eq!(ask(metrics, "GET", "/livez").await.unwrap().code, 200);

    cluster.kill([2]).await;
    cluster.node(2).spawn().unwrap();
    until("the other member to return", async || cluster.raw(2).put("k", "w").await).await;

    let _client = leak(node.client_address(), READINESS).await;
    until("a snapshot", async || {
        for _ in 0..25 {
            writer.put("k", "x").await?;
        }
        let has_snapshot = writer.status().await?.snapshot_index > 0;
        has_snapshot.then_some(()).ok_or(tonic::Status::not_found("no snapshot"))
    })
    .await;
}

#[tokio::test]
async fn each_health_check_of_a_burst_gets_its_answer() {
    let builder = TestCluster::steady(1).http().through(1, WITH_FEW_FILES.map(str::to_owned).into());
    let cluster = TestCluster::of(builder).await;
    let node = cluster.node(1);
    node.pause().await.unwrap();
    let mut checks = Vec::new();
    // The port takes 32 connections.
    for _ in 0..100 {
        let mut check = TcpStream::connect(node.http_address().unwrap()).await.unwrap();
        check.write_all(b"GET /livez HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
        checks.push(check);
    }
    node.resume().await.unwrap();
    for mut check in checks {
        let mut answer = [0; 12];
        within("an answer", check.read_exact(&mut answer)).await.unwrap();
        assert_eq!(&answer, b"HTTP/1.1 200");
    }
}

/// Takes ten seconds, which is the time until the session's first renewal.
#[tokio::test]
async fn a_connected_client_numbers_its_writes_although_the_port_is_full() {
    let cluster = TestCluster::of(TestCluster::steady(1).through(1, WITH_FEW_FILES.map(str::to_owned).into())).await;
    let observer = cluster.client().await;
    let sessions = async || observer.sessions().list(0, 0).await.unwrap().items;
    assert!(sessions().await.is_empty());
    let client = cluster.client().await;
    let address = cluster.node(1).client_address();
    let _leaked = leak(address, READINESS).await;
    let mut refused = TcpStream::connect(address).await.unwrap();
    assert_eq!(within("the port to be full", refused.read(&mut [0])).await.unwrap_or(0), 0);

    client.kv().put("k", "v").await.unwrap();
    let opened = sessions().await.remove(0);
    let mut left = opened.remaining;
    until("a renewal", async || {
        let before = std::mem::replace(&mut left, sessions().await[0].remaining);
        (left > before + Duration::from_secs(1)).then_some(()).ok_or(left)
    })
    .await;
    client.kv().put("k", "w").await.unwrap();
    assert_eq!(sessions().await.iter().map(|session| session.id).collect::<Vec<_>>(), [opened.id]);
    client.flush().await;
    until("the close", async || sessions().await.is_empty().then_some(()).ok_or("it is open")).await;
}

#[tokio::test]
async fn leaks_leave_a_gateway_files_for_its_services() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    route(&cli, &format!("all --path / --to shop --at {}", echo().await)).await;
    let program = ringfence_harness::binaries::cli().to_str().unwrap();
    let gateway = words("--json gateway shop/front --listen 127.0.0.1:0 --admin 127.0.0.1:0 --ttl 1m");
    let mut process = cli
        .program("sh", &[&WITH_FEW_FILES[1..], &[program], &gateway].concat())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = printed(&mut process);
    let started = next(&mut lines).await;
    let [address, admin] = ["listen", "admin"].map(|field| started[field].as_str().unwrap());
    until("the route", async || match ask(address, "GET", "/").await {
        Ok(answer) if answer.code == 200 => Ok(()),
        other => Err(other.map(|answer| answer.code)),
    })
    .await;

    let mut early = TcpStream::connect(address).await.unwrap();
    let _clients = leak(address, "").await;
    let _monitor = leak(admin, "GET /health HTTP/1.1\r\nhost: a\r\n\r\n").await;
    assert_eq!(ask(admin, "GET", "/health").await.unwrap().code, 200);
    early.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
    let answer = read_to(&mut early, "\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}

/// Takes a minute, which is the limit on a body.
#[tokio::test]
async fn a_client_that_stalls_in_a_body_loses_its_connection() {
    let cluster = TestCluster::of(TestCluster::steady(1)).await;
    let stall = async |call: &str, code: &str| {
        let mut stream = TcpStream::connect(cluster.node(1).client_address()).await.unwrap();
        let head = "host: localhost\r\ncontent-type: application/json\r\ncontent-length: 9";
        stream.write_all(format!("{call} HTTP/1.1\r\n{head}\r\n\r\n{{").as_bytes()).await.unwrap();
        let mut answer = String::new();
        timeout(Duration::from_secs(300), stream.read_to_string(&mut answer)).await.expect(call).unwrap();
        assert!(answer.starts_with(&format!("HTTP/1.1 {code}")) && answer.contains("nothing was done"), "{answer}");
    };
    tokio::join!(stall("PUT /v1/kv/a", "408"), stall("POST /v3/kv/put", "504"), stall("POST /v3/watch", "504"));
}
