//! Bad input is refused, and changes nothing.

use ringfence_harness::{
    TestCluster,
    wait::{until, within},
};

use super::client::{CLOSED, NIL, Redis, begins, cluster};

#[tokio::test]
async fn a_bad_request_ends_only_its_own_connection() {
    let cluster = TestCluster::of(cluster(1)).await;
    for bytes in ["*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$999999999\r\n", "*99999999\r\n", "*1\r\n$x\r\n", &"x".repeat(70_000)]
    {
        let mut redis = Redis::open(&cluster, 1).await;
        redis.send_bytes(bytes.as_bytes()).await;
        begins(&redis.reply().await, "-ERR Protocol error");
        assert_eq!(redis.reply().await, CLOSED);
    }
    let mut browser = Redis::open(&cluster, 1).await;
    assert_eq!(browser.ask("POST / HTTP/1.1\r\nHost: a\r\n\r\nSET k v").await, CLOSED);

    let mut redis = Redis::open(&cluster, 1).await;
    redis.send(&format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2000000\r\n{}", "x".repeat(2_000_000))).await;
    begins(&redis.reply().await, "-ERR value bytes is 2000000");
    assert_eq!(redis.all(["GET k", "DBSIZE"]).await, [NIL, ":0"]);
}

#[tokio::test]
async fn endless_scripts_are_stopped_while_other_clients_lock() {
    let cluster = TestCluster::of(cluster(1)).await;
    let (mut endless, mut redis) = (Redis::open(&cluster, 1).await, Redis::open(&cluster, 1).await);
    for body in ["while true do end", "local s = 'x' while true do s = s .. s end", "local function f() f() end f()"] {
        endless.send(&format!("EVAL \"redis.call('set', 'spoilt', 1) {body}\" 0")).await;
        assert_eq!(redis.all(["SET k a NX PX 60000", "EVAL \"return redis.call('del', 'k')\" 0"]).await, ["+OK", ":1"]);
        let reply = endless.reply().await;
        assert!(reply.contains("changed nothing") || reply.contains("stack overflow"), "{reply}");
    }
    assert_eq!(endless.ask("EXISTS spoilt").await, ":0");
}

#[tokio::test]
async fn a_client_may_send_a_long_pipeline_before_it_reads() {
    let cluster = TestCluster::of(cluster(1)).await;
    let (mut redis, text) = (Redis::open(&cluster, 1).await, "x".repeat(60_000));
    let pipeline = format!("*2\r\n$4\r\nECHO\r\n$60000\r\n{text}\r\n").repeat(250);
    within("the member to take the pipeline", redis.send_bytes(pipeline.as_bytes())).await;
    for _ in 0..250 {
        assert!(redis.reply().await == text);
    }
}

#[tokio::test]
async fn a_full_state_refuses_keys_and_still_releases_locks() {
    let (_cluster, mut redis) = Redis::with_cluster(cluster(1).setting("state_bytes_max", 1 << 20)).await;
    assert_eq!(redis.ask("SET lock a NX").await, "+OK");
    for (key, bytes) in (0..).zip([[60_000; 20], [2000; 20], [2000; 20], [10; 20]].concat()) {
        redis.ask(&format!("SET {key} {}", "x".repeat(bytes))).await;
    }
    begins(&redis.ask(&format!("SET more {}", "x".repeat(60_000))).await, "-OOM ");
    assert_eq!(redis.all(["PEXPIRE absent 1", "DEL lock"]).await, [":0", ":1"]);
}

#[tokio::test]
async fn an_idle_connection_closes_unless_it_waits_or_subscribes() {
    let cluster = TestCluster::of(cluster(1).setting("redis_idle_ms", 500)).await;
    // A busy machine may let the time pass before a connection's first command.
    let open = async |line: &str| {
        until("an answer", async || {
            let mut redis = Redis::open(&cluster, 1).await;
            if redis.ask(line).await == CLOSED { Err(CLOSED) } else { Ok(redis) }
        })
        .await
    };
    let mut subscriber = open("SUBSCRIBE news").await;
    let mut waiter = open("PING\r\nBLPOP jobs 0").await;
    let mut idle = open("PING").await;
    assert_eq!(idle.reply().await, CLOSED);

    open("RPUSH jobs first").await;
    assert!(waiter.reply().await.contains("first"));
    assert!(subscriber.ask("PING").await.contains("pong"));
}
