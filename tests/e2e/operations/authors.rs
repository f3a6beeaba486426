//! `ringfence kv history` names the user and the address behind each version, through every
//! protocol, and after any restart.

use ringfence_harness::{
    TestCluster,
    cli::Cli,
    etcd::Etcd,
    http,
    raw::bytes,
    wait::poll,
    zookeeper::{self, Zk},
};
use ringfence_zookeeper_wire::{Request, flags::EPHEMERAL};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpSocket,
};

use crate::{
    common::{roles_on, write_file},
    redis::client::Redis,
};

/// Lists a key's authors, oldest first.
async fn authors(cli: &Cli, key: &str) -> Vec<String> {
    let in_words = |version: &Value| {
        let words = ["cause", "user", "address"].map(|field| version["author"][field].as_str());
        words.into_iter().flatten().collect::<Vec<_>>().join(" ")
    };
    cli.objects(&["kv", "history", key]).await.iter().rev().map(in_words).collect()
}

/// Sends a request from another address of the loopback network, and reads until the server closes.
async fn send_from(source: [u8; 4], server: &str, request: String) -> String {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((source, 0).into()).unwrap();
    let mut stream = socket.connect(server.parse().unwrap()).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test]
async fn every_protocol_names_its_client_and_an_expiry_says_so() {
    let cluster = TestCluster::of(TestCluster::steady(1).redis().zookeeper()).await;
    cluster.level().await;
    let cli = Cli::of(&cluster);
    let address = cluster.node(1).client_address();
    let head = format!("HTTP/1.1\r\nHost: {address}\r\nConnection: close");
    cli.text(&["kv", "put", "k", "by a link"]).await;
    cluster.raw(1).put("k", "by gRPC").await.unwrap();
    Etcd::new(&cluster.endpoints()).put("k", "by etcd's API").await.unwrap();
    let body = r#"{"key": "aw==", "value": "dg=="}"#;
    send_from(
        [127, 0, 0, 2],
        address,
        format!("POST /v3/kv/put {head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()),
    )
    .await;
    send_from([127, 0, 0, 3], address, format!("DELETE /v1/kv/k {head}\r\n\r\n")).await;
    let session = cluster.raw(1).open(3000).await.unwrap();
    cli.text(&["kv", "put", "k", "until the lease ends", "--session", &format!("{session:016x}")]).await;
    let local = "client 127.0.0.1";
    let all = poll("the session's end", async || authors(&cli, "k").await, |all| all.len() == 7).await;
    assert_eq!(all, [local, local, local, "client 127.0.0.2", "client 127.0.0.3", local, "session_expiry"]);
    let page = http::ask(address, "GET", "/v1/kv/k?history").await.unwrap().body;
    let deletion = &serde_json::from_str::<Value>(&page).unwrap()["versions"][2]["author"];
    assert_eq!(*deletion, json!({"cause": "client", "user": null, "address": "127.0.0.3", "machine_token": false}));

    Redis::open(&cluster, 1).await.ask("SET r 1 PX 1").await;
    let all = poll("the key's end", async || authors(&cli, "redis/0/r").await, |all| all.len() == 2).await;
    assert_eq!(all, [local, "key_expiry"]);

    let mut zk = Zk::open(&cluster, 1).await;
    zk.call(Request::Auth { scheme: "digest".into(), credentials: bytes("only-a-secret") }).await.unwrap();
    zk.all([zookeeper::create("/n", "1", 0)]).await;
    zk.call(Request::Auth { scheme: "digest".into(), credentials: bytes("anna:secret") }).await.unwrap();
    zk.all([zookeeper::delete("/n")]).await;
    assert_eq!(authors(&cli, "zk/n").await, [local, "client digest:anna 127.0.0.1"]);
    zk.all([zookeeper::create("/e", "", EPHEMERAL)]).await;
    zk.all([Request::CloseSession]).await;
    assert_eq!(authors(&cli, "zk/e").await, ["client digest:anna 127.0.0.1"; 2]);
}

#[tokio::test]
async fn redis_clients_of_several_machines_keep_their_own_names_on_a_busy_key() {
    let cluster = TestCluster::of(TestCluster::steady(1).redis()).await;
    cluster.level().await;
    let server = cluster.node(1).redis_address().unwrap();
    let writes = (2..10).map(|machine| {
        let commands = format!("SET shared {machine}\r\nSET own/{machine} {machine}\r\n").repeat(20);
        send_from([127, 0, 0, machine], server, commands + "QUIT\r\n")
    });
    futures::future::join_all(writes).await;
    let cli = Cli::of(&cluster);
    for key in (2..10).map(|machine| format!("own/{machine}")).chain(["shared".to_owned()]) {
        for version in cli.objects(&["kv", "history", &format!("redis/0/{key}")]).await {
            assert_eq!(
                version["author"]["address"],
                format!("127.0.0.{}", version["value"].as_str().unwrap()),
                "{key}"
            );
        }
    }
}

#[tokio::test]
async fn users_stay_named_after_a_failover_snapshots_and_a_restart_of_all_members() {
    let cluster = TestCluster::of(TestCluster::steady(3).setting("snapshot_entries", 100)).await;
    cluster.level().await;
    let alice = roles_on(&cluster, &[("bob", &["--read", "app/*", "--write", "app/*"])]).await;
    let home = tempfile::tempdir().unwrap();
    let bob = Cli::of(&cluster).at_home(home.path());
    bob.text(&["login", "bob", "--password-file", &write_file(home.path(), "password", "secret")]).await;
    bob.text(&["kv", "put", "app/rate", "1"]).await;
    let leader = cluster.leader().await;
    cluster.kill([leader]).await;
    alice.text(&["kv", "delete", "app/", "--prefix"]).await;
    cluster.revive(leader).await;
    let token = cluster.node(leader).data().join(".machine-token");
    let machine = Cli::plain(&cluster.node(leader).endpoint());
    machine.text(&["--credentials", token.to_str().unwrap(), "kv", "put", "app/rate", "2"]).await;
    alice.text(&["kv", "put", "hidden", "1"]).await;
    assert_eq!(bob.fails(1, &["kv", "history", "hidden"]).await["error"], "FORBIDDEN");

    cluster.settle().await;
    let applied = cluster.raw(1).status().await.unwrap().applied_index;
    for id in cluster.ids() {
        while cluster.raw(id).status().await.unwrap().snapshot_index < applied {
            alice.text(&["kv", "put", "filler", "1"]).await;
        }
    }
    cluster.kill(cluster.ids()).await;
    cluster.spawn(cluster.ids());
    bob.until_succeeds(&["kv", "get", "app/rate"]).await;
    let text = bob.text(&["kv", "history", "app/rate"]).await;
    let lines: Vec<_> = text.lines().skip(1).collect();
    assert_eq!(lines.len(), 3, "{text}");
    for (line, who) in lines.iter().zip(["(machine token)", "alice", "bob"]) {
        assert!(line.contains(&format!("{who} from 127.0.0.1")), "{text}");
    }
}
