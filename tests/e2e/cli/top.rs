//! `ringfence cluster top` names the callers that load the cluster.

use std::{net::Ipv4Addr, process::Stdio, time::Duration};

use futures::{StreamExt as _, stream};
use ringfence_client::{Client, Credentials};
use ringfence_etcd::proto::etcdserverpb::{
    self as etcd, lease_client::LeaseClient, watch_client::WatchClient, watch_request::RequestUnion,
};
use ringfence_harness::{
    TestCluster, binaries,
    cli::{Cli, next_line, printed},
    http, lacks_linux, raw,
    wait::{poll, until, within},
    zookeeper::{self, Zk, dial_address},
};
use ringfence_proto::v1;
use ringfence_zookeeper_wire::flags::PERSISTENT;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpSocket,
};

use crate::common::{roles_on, with_header, write_file};

const TOP: [&str; 2] = ["cluster", "top"];
const APP: &[&str] = &["--read", "*", "--write", "app/*", "--write", "redis/*", "--lock", "app/*"];

/// Returns the row of a user, or of an identity without a name.
fn caller<'a>(top: &'a Value, name: &str) -> &'a Value {
    let mut callers = top["callers"].as_array().unwrap().iter();
    callers.find(|caller| caller["user"] == name || caller["identity"] == name).unwrap_or(&Value::Null)
}

fn calls(caller: &Value, protocol: &str, method: &str) -> u64 {
    let mut calls = caller["calls"].as_array().into_iter().flatten();
    let call = calls.find(|call| call["protocol"] == protocol && call["method"] == method);
    call.map_or(0, |call| call["requests"].as_u64().unwrap())
}

fn prefixes(caller: &Value) -> Vec<&str> {
    caller["prefixes"].as_array().unwrap().iter().map(|count| count["prefix"].as_str().unwrap()).collect()
}

/// Waits until a caller has made a call, since a request counts only after its answer has left.
async fn after_call(admin: &Cli, name: &str, protocol: &str, method: &str) -> Value {
    let row = async || caller(&admin.object(&TOP).await, name).clone();
    poll(method, row, |caller| calls(caller, protocol, method) > 0).await
}

/// Checks a caller that has written and read a value of 1000 bytes, and keeps one watch open.
#[track_caller]
fn assert_load(caller: &Value, prefix: &str, sessions: u64, refusals: u64) {
    let figures = json!([caller["address"], caller["watches"], caller["sessions"], caller["refusals"]]);
    assert_eq!(figures, json!(["127.0.0.1", 1, sessions, refusals]), "{caller}");
    assert!(caller["bytes_in"].as_u64() > Some(1000) && caller["bytes_out"].as_u64() > Some(1000), "{caller}");
    assert_eq!(prefixes(caller)[0], prefix, "{caller}");
}

async fn token(cluster: &TestCluster, user: &str) -> String {
    cluster.client().await.access().login(user, "secret", Duration::ZERO).await.unwrap()
}

fn client(cluster: &TestCluster, token: &str) -> Client {
    cluster.client_builder().credentials(Credentials::token(token)).build().unwrap()
}

fn request(address: &str, token: &str, target: &str, body: &str) -> Vec<u8> {
    let head = format!("Host: {address}\r\nConnection: close\r\nAuthorization: Bearer {token}");
    format!("{target} HTTP/1.1\r\n{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).into_bytes()
}

async fn send(address: &str, token: &str, target: &str, body: &str) -> http::Answer {
    http::exchange(address, &request(address, token, target, body)).await.unwrap()
}

#[tokio::test]
async fn native_calls_count_over_grpc_and_over_links() {
    let cluster = TestCluster::of(TestCluster::steady(1)).await;
    let admin = roles_on(&cluster, &[("plain", APP), ("linked", APP)]).await;
    let value = "v".repeat(1000);

    let (mut node, plain) = (cluster.raw(1), token(&cluster, "plain").await);
    node.kv.put(with_header("token", &plain, raw::put("app/grpc/a", &value))).await.unwrap();
    node.kv.range(with_header("token", &plain, raw::get("app/grpc/a"))).await.unwrap();
    node.kv.put(with_header("token", &plain, raw::put("other", ""))).await.unwrap_err();
    let open = v1::SessionOpenRequest { ttl_ms: 600_000, ..Default::default() };
    let session = node.session.open(with_header("token", &plain, open)).await.unwrap().into_inner().session_id;
    let renewals = stream::iter([v1::SessionRenewRequest { session_ids: vec![session], request: 1 }]);
    let mut renewed =
        node.session.renew(with_header("token", &plain, renewals.chain(stream::pending()))).await.unwrap();
    within("the renewal", renewed.get_mut().message()).await.unwrap();
    let create = v1::WatchCreate { watch_id: 1, key: raw::bytes("app/grpc/a"), ..Default::default() };
    let watches = stream::iter([v1::WatchRequest { request: Some(v1::watch_request::Request::Create(create)) }]);
    let mut watch = node.watch.watch(with_header("token", &plain, watches)).await.unwrap();
    within("the watch", watch.get_mut().message()).await.unwrap();
    let row = after_call(&admin, "plain", "grpc", "Watch/Create").await;
    assert_load(&row, "app/grpc/", 1, 1);
    assert_eq!([calls(&row, "grpc", "Kv/Put"), calls(&row, "grpc", "Session/Renew")], [2, 1], "{row}");
    drop(watch);
    let close = v1::SessionCloseRequest { session_id: session, outcome: None };
    node.session.close(with_header("token", &plain, close)).await.unwrap();
    let open = |top: &Value| json!([caller(top, "plain")["watches"], caller(top, "plain")["sessions"]]);
    poll("the ends", async || open(&admin.object(&TOP).await), |open| *open == json!([0, 0])).await;

    let linked = client(&cluster, &token(&cluster, "linked").await);
    let _lock = linked.lock("app/jobs/nightly").acquire().await.unwrap();
    until("a read over a link", async || {
        linked.kv().get("app/link/a").await.unwrap();
        let row = caller(&admin.object(&TOP).await, "linked").clone();
        if calls(&row, "link", "Kv/Range") > 0 { Ok(()) } else { Err(row) }
    })
    .await;
    linked.kv().put("app/link/a", value).await.unwrap();
    linked.kv().get("app/link/a").await.unwrap();
    let row = after_call(&admin, "linked", "link", "Kv/Put").await;
    assert!(row["bytes_in"].as_u64() > Some(1000) && row["sessions"].as_u64() >= Some(1), "{row}");
    assert_eq!(prefixes(&row), ["app/link/", "app/jobs/"]);
}

#[tokio::test]
async fn etcd_http_and_redis_count_for_their_users() {
    let cluster = TestCluster::of(TestCluster::steady(1).redis()).await;
    let admin = roles_on(&cluster, &[("kube", APP), ("curl", APP), ("cache", APP)]).await;
    let (address, value) = (cluster.node(1).client_address(), "v".repeat(1000));

    let (channel, kube) = (cluster.raw(1).channel, token(&cluster, "kube").await);
    let key = "YXBwL2V0Y2QvYQ==";
    assert_eq!(
        send(address, &kube, "POST /v3/kv/put", &json!({"key": key, "value": value}).to_string()).await.code,
        200
    );
    assert_eq!(send(address, &kube, "POST /v3/kv/range", &json!({"key": key}).to_string()).await.code, 200);
    let mut leases = LeaseClient::new(channel.clone());
    leases.lease_grant(with_header("token", &kube, etcd::LeaseGrantRequest { ttl: 600, id: 7 })).await.unwrap();
    let renewals = stream::iter([etcd::LeaseKeepAliveRequest { id: 7 }; 3]).chain(stream::pending());
    let mut renewed = leases.lease_keep_alive(with_header("token", &kube, renewals)).await.unwrap();
    for _ in 0..3 {
        within("a renewal", renewed.get_mut().message()).await.unwrap();
    }
    let create = etcd::WatchCreateRequest { key: raw::bytes("app/etcd/a"), ..Default::default() };
    let watches = stream::iter([etcd::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }]);
    let _watch = WatchClient::new(channel).watch(with_header("token", &kube, watches.chain(stream::pending()))).await;
    let row = after_call(&admin, "kube", "etcd", "Watch/Create").await;
    assert_load(&row, "app/etcd/", 1, 0);
    assert_eq!([calls(&row, "etcd", "/v3/kv/put"), calls(&row, "etcd", "Lease/LeaseKeepAlive")], [1, 3], "{row}");

    let curl = token(&cluster, "curl").await;
    let mut watch = dial_address(&cluster, address).await;
    watch.write_all(&request(address, &curl, "GET /v1/kv/app/http/a?watch", "")).await.unwrap();
    poll("the watch", async || admin.object(&TOP).await, |top| caller(top, "curl")["watches"] == 1).await;
    for (target, body, code) in
        [("PUT /v1/kv/app/http/a", &*value, 200), ("PUT /v1/kv/b", "", 403), ("GET /v1/kv/app/http/a", "", 200)]
    {
        assert_eq!(send(address, &curl, target, body).await.code, code, "{target}");
    }
    assert_load(&after_call(&admin, "curl", "http", "GET /v1/kv/{key}").await, "app/http/", 0, 1);

    let mut redis = BufReader::new(dial_address(&cluster, cluster.node(1).redis_address().unwrap()).await);
    let set = format!("SET job:1 {value}");
    for (command, lines) in [
        ("GET job:1", 1),
        ("AUTH cache secret", 1),
        (&set, 1),
        ("GET job:1", 2),
        ("INCR job:1", 1),
        ("SUBSCRIBE news", 6),
    ] {
        redis.write_all(format!("{command}\r\n").as_bytes()).await.unwrap();
        for _ in 0..lines {
            within(command, redis.read_line(&mut String::new())).await.unwrap();
        }
    }
    assert_load(&after_call(&admin, "cache", "redis", "subscribe").await, "redis/0/job:", 0, 1);
    after_call(&admin, "anonymous", "redis", "get").await;
}

#[tokio::test]
async fn zookeeper_counts_for_the_name_in_a_certificate() {
    let (cluster, mut zk) = Zk::with_cluster(TestCluster::steady(1).zookeeper().tls()).await;
    zk.all([zookeeper::create("/app", "", PERSISTENT), zookeeper::create("/app/a", &"v".repeat(1000), PERSISTENT)])
        .await;
    zk.all([zookeeper::get("/app/a", true)]).await;
    zk.call(zookeeper::get("/app/missing", false)).await.unwrap_err();
    let row = after_call(&Cli::of(&cluster), "Ringfence client", "zookeeper", "getData").await;
    assert_eq!([calls(&row, "zookeeper", "connect"), calls(&row, "zookeeper", "create")], [1, 2], "{row}");
    assert_eq!((&row["watches"], &row["sessions"], prefixes(&row)[0]), (&json!(1), &json!(1), "zk/app/"), "{row}");
    assert!(["refusals", "bytes_in", "bytes_out"].iter().all(|figure| row[figure].as_u64() > Some(0)), "{row}");
}

#[tokio::test]
async fn refused_floods_show_and_only_an_admin_sees_them() {
    let cluster = TestCluster::of(TestCluster::steady(1).setting("requests_per_second_each", 20)).await;
    let admin = roles_on(&cluster, &[("bob", APP), ("carol", &["--admin", "--read", "app/*"])]).await;
    let (address, bob) = (cluster.node(1).client_address(), token(&cluster, "bob").await);
    assert_eq!(send(address, &bob, "GET /v1/kv/hidden/a", "").await.code, 404);
    let over_quota =
        async || futures::future::join_all((0..30).map(|_| send(address, &bob, "GET /v1/kv/app/a/", ""))).await;
    poll("the quota", over_quota, |answers| answers.iter().any(|answer| answer.code == 429)).await;

    // A token from before a change of the password still has the user's name in it.
    let outdated = token(&cluster, "carol").await;
    let password = write_file(cluster.directory(), "other-password", "other secret");
    admin.text(&["user", "password", "carol", "--password-file", &password]).await;
    for token in ["nonsense", &outdated] {
        assert_eq!(send(address, token, "GET /v1/kv/app/a", "").await.code, 401);
    }
    let top =
        poll("the refusals", async || admin.object(&TOP).await, |top| caller(top, "rejected")["refusals"] == 2).await;
    assert!(caller(&top, "bob")["refusals"].as_u64() > Some(1), "{top}");
    assert_eq!(prefixes(caller(&top, "bob")), ["app/a/", "hidden/"]);
    assert_eq!(*caller(&top, "carol"), Value::Null);
    assert!(!top.to_string().contains("nonsense"), "{top}");

    assert_eq!(Cli::of(&cluster).fails(1, &TOP).await["error"], "FORBIDDEN");
    assert_eq!(send(address, &bob, "GET /v1/cluster/top", "").await.code, 403);
    let carol = cluster.client().await.access().login("carol", "other secret", Duration::ZERO).await.unwrap();
    let answer = send(address, &carol, "GET /v1/cluster/top?sort=refusals&limit=500", "").await;
    let seen: Value = serde_json::from_str(&answer.body).unwrap();
    assert_eq!(prefixes(caller(&seen, "bob")), ["app/a/", ""]);
    let fields =
        |object: &Value| object.as_object().unwrap().keys().cloned().collect::<std::collections::BTreeSet<_>>();
    assert_eq!([fields(&seen), fields(caller(&seen, "bob"))], [fields(&top), fields(caller(&top, "bob"))]);
}

#[tokio::test]
async fn members_add_up_through_a_failover_and_without_a_leader() {
    let cluster = TestCluster::start(3).await;
    roles_on(&cluster, &[("bob", APP)]).await;
    let (alice, bob) = (token(&cluster, "alice").await, token(&cluster, "bob").await);
    let at = |id| cluster.node(id).client_address();
    let opened: Value = serde_json::from_str(&send(at(1), &bob, "POST /v1/sessions?ttl=10m", "").await.body).unwrap();
    let renew = format!("POST /v1/sessions/{}/renew", opened["session"].as_str().unwrap());
    for id in cluster.ids() {
        assert_eq!(send(at(id), &bob, &renew, "").await.code, 200);
    }
    let ask = async |id| {
        let top = client_of(&cluster, id, &alice).cluster().top(v1::CallerOrder::Requests, 500).await.unwrap();
        let row = top.callers.into_iter().find(|caller| caller.user == "bob").unwrap_or_default();
        (row.requests, row.sessions, row.members, top.silent_members)
    };
    for id in cluster.ids() {
        poll("all members' counts", async || ask(id).await, |seen| *seen == (4, 1, vec![1, 2, 3], vec![])).await;
    }

    let leader = cluster.leader().await;
    let [second, last] = cluster.others(leader)[..] else { unreachable!() };
    cluster.kill([leader]).await;
    let mut sent = 0;
    poll(
        "a write",
        async || {
            sent += 1;
            send(at(last), &bob, "PUT /v1/kv/app/a", "").await.code
        },
        |code| *code == 200,
    )
    .await;
    let before = |id| 1 + u64::from(id == 1);
    let expected = (before(second) + before(last) + sent, 1, vec![second, last], vec![leader]);
    poll("the survivors' counts", async || ask(second).await, |seen| *seen == expected).await;

    cluster.kill([second]).await;
    let mut silent = vec![leader, second];
    silent.sort_unstable();
    assert_eq!(ask(last).await, (before(last) + sent, 1, vec![last], silent));
}

fn client_of(cluster: &TestCluster, id: u64, token: &str) -> Client {
    Client::builder([cluster.node(id).client_address()]).credentials(Credentials::token(token)).build().unwrap()
}

#[tokio::test]
async fn among_10_000_callers_it_names_the_one_with_a_tenth_of_the_requests() {
    const CROWD: u32 = 10_000;
    const FLOODER: Ipv4Addr = Ipv4Addr::new(127, 9, 9, 9);
    if lacks_linux("loopback addresses beyond 127.0.0.1") {
        return;
    }
    let cluster = TestCluster::of(TestCluster::steady(1).redis()).await;
    let port = cluster.node(1).redis_address().unwrap().parse().unwrap();
    let read = async |source: Ipv4Addr, key: &str| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((source, 0).into()).unwrap();
        let mut stream = socket.connect(port).await.unwrap();
        stream.write_all(format!("GET {key}\r\n").as_bytes()).await.unwrap();
        let mut reply = [0; 5];
        within("the reply", stream.read_exact(&mut reply)).await.unwrap();
        assert_eq!(&reply, b"$-1\r\n");
    };
    let one = async |number: u32| {
        read(Ipv4Addr::from(0x7f01_0000 + number), "crowd:a").await;
        if number.is_multiple_of(9) {
            read(FLOODER, &format!("flood:{number}:a")).await;
        }
    };
    stream::iter(1..CROWD).for_each_concurrent(32, one).await;

    let top = Cli::of(&cluster).object(&["cluster", "top", "--limit", "3"]).await;
    let first = &top["callers"][0];
    assert_eq!((&first["address"], prefixes(first)[0]), (&json!(FLOODER), "redis/0/flood:"), "{top}");
    // On a slow machine the first requests may be older than a minute, so compare the shares.
    let share = 100 * first["requests"].as_u64().unwrap() / top["requests"].as_u64().unwrap();
    assert!((8..=11).contains(&share) && top["missed_requests_max"].as_u64() > Some(0) && top["more"] == true, "{top}");
}

#[tokio::test]
async fn it_updates_in_a_terminal_and_prints_once_into_a_pipe() {
    if lacks_linux("Python's `pty.spawn`, which can hang on macOS") {
        return;
    }
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let piped = cli.text(&TOP).await;
    assert!(piped.contains("(anonymous)  127.0.0.1") && !piped.contains('\u{1b}'), "{piped}");

    let program = binaries::cli().display().to_string();
    let mut command =
        cli.program("python3", &["-c", "import pty, sys; pty.spawn(sys.argv[1:])", &program, "cluster", "top"]);
    let mut terminal = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = printed(&mut terminal);
    let screen = next_line(&mut lines).await;
    assert!(screen.starts_with("\u{1b}[H\u{1b}[J\u{1b}[?7lRequests in the last"), "{screen:?}");
    assert!(screen.contains("(anonymous)"), "a newline among the rows would scroll a small screen: {screen:?}");
    cli.text(&["kv", "put", "fresh/a", "1"]).await;
    within("the update", async { while !next_line(&mut lines).await.contains("fresh/*") {} }).await;
    terminal.stdin.as_mut().unwrap().write_all(b"\x03").await.unwrap();
    within("the end after Ctrl C", terminal.wait()).await.unwrap();
}
