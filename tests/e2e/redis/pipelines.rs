//! Commands that share a transaction: those of one connection, and those on one busy key.

use std::cell::Cell;

use futures::future::join_all;
use ringfence_harness::{TestCluster, wait::until};

use super::client::{NIL, Redis, begins, cluster};

#[tokio::test]
async fn a_pipeline_shares_a_write_and_keeps_its_order() {
    let cluster = TestCluster::of(cluster(3)).await;
    let mut redis = Redis::open(&cluster, cluster.follower().await).await;
    let locks: [_; 64] = std::array::from_fn(|lock| format!("SET {lock} a NX EX 600"));
    assert_eq!(redis.all(locks.each_ref().map(String::as_str)).await, ["+OK"; 64]);
    assert!(redis.number("RINGFENCE.TOKEN 63").await - redis.number("RINGFENCE.TOKEN 0").await < 16);

    let replies = redis
        .all(["INCR n", "GET n", "INCR n", "SELECT 1", "GET n", "SET n a NX", "SET n b NX", "DEL n", "GET n"])
        .await;
    assert_eq!(replies, [":1", "1", ":2", "+OK", NIL, "+OK", NIL, ":1", NIL]);
    let too_large = "EVAL \"local s = 'x' for i = 1, 21 do s = s .. s end redis.call('set', 'large', s)\" 0";
    for failing in [too_large, "EVAL \"redis.call('incr', 'n') while true do end\" 0", "NOSUCH"] {
        let [_, first, failed, second] = redis.all(["DEL n", "INCR n", failing, "INCR n"]).await;
        assert_eq!([first, second], [":1", ":2"]);
        begins(&failed, "-ERR");
    }
}

#[tokio::test]
async fn the_clients_of_a_busy_key_share_writes_and_lose_none() {
    let cluster = TestCluster::of(cluster(3)).await;
    let count = async |client: u64| {
        let (mut redis, mut counts) = (Redis::open(&cluster, client % 3 + 1).await, Vec::new());
        for _ in 0..10 {
            counts.push(redis.number("HINCRBY lock readers 1").await);
        }
        counts
    };
    let mut counts = join_all((0..48).map(count)).await.concat();
    counts.sort_unstable();
    assert_eq!(counts, Vec::from_iter(1..=480));
    assert!(cluster.raw(1).list("redis/0/lock").await.unwrap().kvs[0].version < 240);
}

#[tokio::test]
async fn a_clean_stop_answers_every_lock_that_it_grants() {
    let (cluster, granted) = (TestCluster::of(cluster(3)).await, Cell::new(0));
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let take = async |(client, mut redis): (usize, Redis)| {
        while redis.ask(&format!("SET {client}-{} a NX", granted.get())).await == "+OK" {
            granted.set(granted.get() + 1);
        }
    };
    let stop = async {
        until("some locks", async || (granted.get() > 100).then_some(()).ok_or(())).await;
        cluster.node(follower).stop().await.unwrap();
    };
    let clients = join_all((0..16).map(|_| Redis::open(&cluster, follower))).await;
    tokio::join!(join_all(clients.into_iter().enumerate().map(take)), stop);
    assert_eq!(Redis::open(&cluster, leader).await.number("DBSIZE").await, granted.get());
}
