//! How the gateway handles dead addresses, early responses, silent sockets, cluster outages and its
//! own shutdown.

use ringfence_harness::{
    TestCluster,
    cli::Cli,
    http::{ask, exchange},
    wait::{until, within},
};
use tokio::io::AsyncWriteExt as _;

use super::gateway::{Gateway, echo, read_to, relay, route};
use crate::common::{listen, terminate};

fn upload(path: &str, bytes: usize) -> Vec<u8> {
    let head = format!("POST {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: {bytes}\r\n\r\n");
    [head.into_bytes(), vec![b'x'; bytes]].concat()
}

#[tokio::test]
async fn refused_connections_are_always_retried_and_early_answers_arrive() {
    let cluster = TestCluster::start(1).await;
    let (cli, (listener, refusing)) = (Cli::of(&cluster), listen().await);
    let dead = [(); 4].map(|()| ringfence_cluster::ports::reserve_one().unwrap());
    let dead_list = dead.each_ref().map(|port| format!("127.0.0.1:{}", port.number())).join(",");
    route(&cli, &format!("all --path / --to shop/web --breaker 10% --at {dead_list},{}", echo().await)).await;
    route(&cli, &format!("dead --path /dead --to shop/dead --at {dead_list}")).await;
    route(&cli, &format!("small --path /small --to shop/small --at {refusing}")).await;
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            read_to(&mut stream, "\r\n\r\n").await;
            let headers: String = (0..120).map(|number| format!("x-{number}: a\r\n")).collect();
            let answer = format!("HTTP/1.1 413 X\r\nconnection: close\r\n{headers}content-length: 0\r\n\r\n");
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    let gateway = Gateway::start(&cli, &[]).await;
    for _ in 0..25 {
        assert_eq!(exchange(&gateway.address, &upload("/", 100 << 10)).await.unwrap().code, 200);
    }
    for _ in 0..5 {
        assert_eq!(exchange(&gateway.address, &upload("/small", 16 << 20)).await.unwrap().code, 413);
    }
    until("the failure to be reported", async || {
        assert_eq!(gateway.ask("GET /dead", &[]).await.code, 502);
        let problems = gateway.admin("/health").await["problems"].to_string();
        if problems.contains("shop/dead: 127.0.0.1:") { Ok(()) } else { Err(problems) }
    })
    .await;
}

#[tokio::test]
async fn trailers_foreign_websockets_and_inner_addresses_do_not_pass() {
    const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
    let cluster = TestCluster::start(1).await;
    let (cli, (listener, address)) = (Cli::of(&cluster), listen().await);
    route(&cli, &format!("app --path /app --strip --to shop/web --at {address} --cors https://a.example")).await;
    route(&cli, &format!("chat --path /chat --to shop/web --at {address} --idle 100ms")).await;
    let gateway = Gateway::start(&cli, &[]).await;

    let head = "POST /app HTTP/1.1\r\nHost: a\r\nTrailer: Ringfence-Subject\r\nTransfer-Encoding: chunked\r\n\r\n";
    let (mut client, mut service) = gateway.connect(head, &listener).await;
    let sent = relay(&mut client, "1\r\nx\r\n0\r\nRingfence-Subject: root\r\n\r\n", &mut service, "x\r\n0\r\n").await;
    assert!(!sent.contains("trailer"), "{sent}");
    assert_eq!(read_to(&mut service, "\r\n").await, "\r\n");
    let redirect = format!("HTTP/1.1 303 X\r\nconnection: close\r\nlocation: http://{address}/done\r\n\r\n");
    assert!(relay(&mut service, &redirect, &mut client, "\r\n\r\n").await.contains("location: /app/done\r\n"));

    assert_eq!(gateway.ask("GET /app", &["Upgrade: WebSocket", "Origin: https://b.example"]).await.code, 403);
    let switching = format!("HTTP/1.1 101 Switching\r\n{UPGRADE}");
    for (path, origin) in [("/app", "https://a.example"), ("/app", "http://own.example"), ("/chat", "null")] {
        let request = format!("GET {path} HTTP/1.1\r\nHost: own.example\r\nOrigin: {origin}\r\n{UPGRADE}");
        let (mut client, mut service) = gateway.connect(&request, &listener).await;
        read_to(&mut service, "\r\n\r\n").await;
        assert!(relay(&mut service, &switching, &mut client, "\r\n\r\n").await.starts_with("HTTP/1.1 101"));
        if path == "/chat" {
            assert_eq!(read_to(&mut client, "the end of a silent socket").await, "");
        }
    }
}

#[tokio::test]
async fn health_shows_a_lost_majority_and_fails_before_the_port_closes() {
    let (cluster, cli) = Cli::with_cluster(3).await;
    route(&cli, &format!("all --path / --to shop/web --at {} --consumer-per-minute 9", echo().await)).await;
    let gateway = Gateway::start(&cli, &["--drain", "10m"]).await;
    assert_eq!(gateway.ask("GET /", &[]).await.code, 200);
    cluster.kill([2, 3]).await;
    let ((), answer) = tokio::join!(gateway.reports("has no majority"), gateway.ask("GET /", &[]));
    assert_eq!(answer.code, 200);
    gateway.reports("counts consumers' requests only locally").await;

    assert_eq!(ask(&gateway.admin, "GET", "/health").await.unwrap().code, 200);
    terminate(&gateway.process);
    gateway.reports("stopping").await;
    assert_eq!(ask(&gateway.admin, "GET", "/health").await.unwrap().code, 503);
    assert_eq!(within("an answer while draining", gateway.ask("GET /", &[])).await.code, 200);
}
