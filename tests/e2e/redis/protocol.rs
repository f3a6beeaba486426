//! The Redis commands that concern the connection itself.

use futures::{StreamExt as _, stream::FuturesUnordered};
use ringfence_harness::{TestCluster, http, wait::poll};

use super::client::{CLOSED, NIL, Redis, begins, cluster};

#[tokio::test]
async fn the_commands_that_clients_send_on_connecting_work() {
    let (cluster, mut redis) = Redis::with_cluster(cluster(1).http()).await;
    begins(&redis.ask("HELLO").await, "*14 server redis version 7.2.0 proto :2");
    assert!(redis.ask("INFO").await.contains("ringfence_version:"));
    assert_eq!(redis.ask("INFO replication").await, "# Replication\r\nrole:master\r\nconnected_slaves:0\r\n");
    assert_eq!(redis.ask("XADD s a").await, "-ERR unknown command 'XADD', with args beginning with: 's' 'a' ");
    assert!(redis.ask("FLUSHDB").await.contains("redis_flush"));
    begins(&redis.ask("AUTH x").await, "-ERR AUTH <password> called without");
    begins(&redis.ask("HELLO 3 AUTH default any SETNAME me").await, "%7 server redis");
    let replies = redis.all(["CLIENT GETNAME", "GET k", "SELECT 3", "ZADD z 1.5 a", "ZRANGE z 0 0 WITHSCORES"]).await;
    assert_eq!(replies, ["me", "_", "+OK", ":1", "*1 *2 a ,1.5"]);
    assert_eq!(redis.all(["RESET", "ZCARD z", "GET k", "QUIT", "PING"]).await, ["+RESET", ":0", NIL, "+OK", CLOSED]);

    let metrics = http::ask(cluster.node(1).http_address().unwrap(), "GET", "/metrics").await.unwrap().body;
    for line in [r#"door="redis",method="zadd",outcome="ok"} 1"#, r#"method="unknown",outcome="refused"} 1"#] {
        assert!(metrics.contains(line), "{line}");
    }
}

#[tokio::test]
async fn operators_find_a_lock_with_its_remaining_time() {
    let cluster = TestCluster::of(cluster(1)).await;
    assert_eq!(Redis::open(&cluster, 1).await.ask("SET payroll me NX EX 600").await, "+OK");
    let found = http::ask(cluster.node(1).client_address(), "GET", "/v1/search?q=payroll").await.unwrap();
    let key = &serde_json::from_str::<serde_json::Value>(&found.body).unwrap()["keys"][0];
    assert_eq!((key["key"].as_str(), key["preview"].as_str()), (Some("redis/0/payroll"), Some("me")));
    assert!((1..=600_000).contains(&key["remaining_ms"].as_u64().unwrap()));
}

#[tokio::test]
async fn a_transaction_fails_after_any_change_of_a_watched_key() {
    let cluster = TestCluster::of(cluster(3)).await;
    let (mut redis, mut other) = (Redis::open(&cluster, 1).await, Redis::open(&cluster, 2).await);
    for change in ["SET k b", "SET k a KEEPTTL", "PEXPIRE k 700000", "PERSIST k", "DEL k"] {
        assert_eq!(redis.all(["SET k a PX 900000", "WATCH k"]).await, ["+OK", "+OK"]);
        other.ask(change).await;
        assert_eq!(redis.all(["MULTI", "SET done 1", "EXEC"]).await, ["+OK", "+QUEUED", "*-1"], "{change}");
    }
    let [.., done] = redis.all(["WATCH k", "MULTI", "SET k a", "SELECT 1", "INCR k", "HLEN k", "EXEC"]).await;
    begins(&done, "*4 +OK +OK :1 -WRONGTYPE");
    assert_eq!([redis.ask("GET k").await, other.ask("MGET k done").await], ["1", "*2 a $-1"]);

    // A client that pipelines must not get an unguarded transaction when its WATCH fails.
    let watch = format!("WATCH {}", "x".repeat(5000));
    for first in [&watch, "PING"] {
        let queued = if first == "PING" { "NOSUCH" } else { "PING" };
        let [.., done] = redis.all([first, "MULTI", "DEL k", queued, "EXEC"]).await;
        begins(&done, "-EXECABORT");
    }
    let [.., done] = redis.all([&watch, "WATCH k", "MULTI", "GET k", "EXEC"]).await;
    assert_eq!(done, "*1 1");
}

#[tokio::test]
async fn scripts_messages_and_pushes_reach_other_members() {
    let cluster = TestCluster::of(cluster(3)).await;
    let (mut redis, mut other) = (Redis::open(&cluster, 1).await, Redis::open(&cluster, 2).await);
    let mut subscriber = Redis::open(&cluster, 3).await;
    let script = "redis.call('publish', 'news', 'a') redis.call('publish', 'news', 'b') return ARGV[1]";
    let hash = redis.ask(&format!("SCRIPT LOAD \"{script}\"")).await;
    assert_eq!(subscriber.ask("SUBSCRIBE news").await, "*3 subscribe news :1");
    assert_eq!(other.ask(&format!("EVALSHA {hash} 0 done")).await, "done");
    assert_eq!([subscriber.reply().await, subscriber.reply().await], ["*3 message news a", "*3 message news b"]);
    begins(&subscriber.ask("GET k").await, "-ERR Can't execute 'get'");
    assert_eq!(
        subscriber.all(["PSUBSCRIBE n?", "UNSUBSCRIBE"]).await,
        ["*3 psubscribe n? :2", "*3 unsubscribe news :1"]
    );
    redis.all(["PUBLISH news c", "PUBLISH no d"]).await;
    assert_eq!(subscriber.reply().await, "*4 pmessage n? no d");

    let forged = "0".repeat(40);
    cluster.client().await.kv().put(format!("redis/script/{forged}"), "return 1").await.unwrap();
    begins(&other.ask(&format!("EVALSHA {forged} 0")).await, "-NOSCRIPT");

    assert_eq!(other.ask("BLPOP empty 0.01").await, "*-1");
    // The server flushes `PONG` only when `BLPOP` blocks, so this reply shows that the client is
    // waiting.
    other.send("PING\r\nBLPOP empty list 0").await;
    assert_eq!(other.reply().await, "+PONG");
    assert_eq!([redis.ask("RPUSH list x").await, other.reply().await], [":1", "*2 list x"]);
}

#[tokio::test]
async fn a_client_that_leaves_while_it_waits_takes_no_element() {
    let cluster = TestCluster::of(cluster(1)).await;
    let (mut redis, mut waiter) = (Redis::open(&cluster, 1).await, Redis::open(&cluster, 1).await);
    assert_eq!(waiter.ask("PING\r\nBLPOP list 0").await, "+PONG");
    drop(waiter);
    poll("one connection", async || redis.ask("INFO clients").await, |it| it.contains("connected_clients:1\r")).await;
    assert_eq!(redis.all(["RPUSH list x", "LLEN list"]).await, [":1", ":1"]);
}

#[tokio::test]
async fn a_waiter_ignores_a_key_of_another_type() {
    let (cluster, mut redis) = Redis::with_cluster(cluster(1)).await;
    let mut waiter = waiting(&cluster, "BLPOP first second 0").await;
    assert_eq!(redis.all(["SET first text", "RPUSH second x"]).await, ["+OK", ":1"]);
    assert_eq!(waiter.reply().await, "*2 second x");
    begins(&waiter.ask("BLPOP first second 0").await, "-WRONGTYPE");
}

/// Returns a new client that waits in this command.
async fn waiting(cluster: &TestCluster, command: &str) -> Redis {
    let mut waiter = Redis::open(cluster, 1).await;
    assert_eq!(waiter.ask(&format!("PING\r\n{command}")).await, "+PONG");
    waiter
}

#[tokio::test]
async fn a_members_waiters_move_up_when_the_first_leaves_times_out_or_is_served() {
    let (cluster, mut redis) = Redis::with_cluster(cluster(1)).await;
    let leaving = waiting(&cluster, "BLPOP list 0").await;
    let mut impatient = waiting(&cluster, "BLPOP list 0.2").await;
    let mut patient = Vec::new();
    for _ in 0..5 {
        patient.push(waiting(&cluster, "BLPOP list 0").await);
    }
    drop(leaving);
    assert_eq!(impatient.reply().await, "*-1");
    poll("its leaving", async || redis.ask("INFO clients").await, |it| it.contains("connected_clients:7\r")).await;
    // A waiter joins the line just after its `PONG`, so the next one may overtake it.
    let mut replies: FuturesUnordered<_> = patient.iter_mut().map(Redis::reply).collect();
    while !replies.is_empty() {
        assert_eq!(redis.ask("RPUSH list x").await, ":1");
        assert_eq!(replies.next().await.unwrap(), "*2 list x");
    }
}

#[tokio::test]
async fn one_push_serves_as_many_waiters_as_it_has_elements() {
    let (cluster, mut redis) = Redis::with_cluster(cluster(1)).await;
    let mut waiters = Vec::new();
    for command in ["BLPOP list 0", "BRPOP list 0", "BLPOP other list 0"].repeat(3) {
        waiters.push(waiting(&cluster, command).await);
    }
    assert_eq!(redis.ask("RPUSH list x x x x x x x x x x").await, ":10");
    for waiter in &mut waiters {
        assert_eq!(waiter.reply().await, "*2 list x");
    }
    assert_eq!(redis.ask("LLEN list").await, ":1");
}

#[tokio::test]
async fn a_subscription_to_keyspace_notifications_is_refused() {
    let (_cluster, mut redis) = Redis::with_cluster(cluster(1)).await;
    for line in [
        "PSUBSCRIBE __keyspace@0__:traefik*",
        "PSUBSCRIBE __key*__:*",
        "SUBSCRIBE news __keyevent@0__:expired",
        "SUBSCRIBE __redis__:invalidate",
    ] {
        begins(&redis.ask(line).await, "-ERR this server sends no keyspace notifications");
    }
    let replies = redis.all(["SUBSCRIBE __keys", "PSUBSCRIBE __*"]).await;
    assert_eq!(replies, ["*3 subscribe __keys :1", "*3 psubscribe __* :2"]);
}
