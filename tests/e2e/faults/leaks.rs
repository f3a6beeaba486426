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
