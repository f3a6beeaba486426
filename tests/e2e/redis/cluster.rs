//! Locks on several members: time, tokens, contention and failures.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use futures::future::join_all;
use ringfence_harness::{
    TestCluster,
    wait::{poll, until},
};

use super::client::{CLOSED, NIL, Redis, begins, cluster};

async fn log_length(cluster: &TestCluster) -> u64 {
    cluster.raw(cluster.leader().await).status().await.unwrap().last_log_index
}

#[tokio::test]
async fn a_lock_and_its_token_survive_the_leader() {
    let cluster = TestCluster::of(cluster(3)).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let (mut owner, mut rival) = (Redis::open(&cluster, leader).await, Redis::open(&cluster, follower).await);
    let master = async |redis: &mut Redis| redis.ask("SENTINEL get-master-addr-by-name mymaster").await;
    let address = |node| format!("*2 {}", cluster.node(node).redis_address().unwrap().replace(':', " "));
    let read = async || [master(&mut owner).await, master(&mut rival).await];
    poll("both to name the leader", read, |named| *named == [address(leader), address(leader)]).await;
    assert_eq!(owner.ask("SET k a NX PX 600000").await, "+OK");
    let token = owner.number("RINGFENCE.TOKEN k a").await;

    cluster.node(leader).kill().await.unwrap();
    assert_eq!(owner.ask("GET k").await, CLOSED);
    let next = cluster.leader().await;
    until("the follower to name the next leader", async || {
        rival = Redis::open(&cluster, follower).await;
        Some(master(&mut rival).await).filter(|named| *named == address(next)).ok_or(())
    })
    .await;
    assert_eq!(rival.ask("SET k b NX PX 600000").await, NIL);
    assert_eq!(rival.number("RINGFENCE.TOKEN k a").await, token);
    assert!((1..=600_000).contains(&rival.number("PTTL k").await));
    assert_eq!(rival.all(["DELEX k IFEQ a", "SET k b NX PX 600000", "RINGFENCE.TOKEN k a"]).await, [":1", "+OK", NIL]);
    assert!(rival.number("RINGFENCE.TOKEN k b").await > token);
}

#[tokio::test]
async fn a_member_without_a_majority_sends_its_clients_away() {
    let cluster = TestCluster::of(cluster(3)).await;
    let follower = cluster.follower().await;
    let mut subscriber = Redis::open(&cluster, follower).await;
    begins(&subscriber.ask("SUBSCRIBE news").await, "*3 subscribe");
    cluster.kill(cluster.others(follower)).await;
    assert_eq!(subscriber.reply().await, CLOSED);
    until("a refusal, and then the end of the connection", async || {
        let replies = Redis::open(&cluster, follower).await.all(["SET k a NX", "PING"]).await;
        if replies[0].starts_with("-LOADING") && replies[1] == CLOSED { Ok(()) } else { Err(replies) }
    })
    .await;
}

#[tokio::test]
async fn time_passes_in_an_idle_cluster_and_no_key_expires_early() {
    let cluster = TestCluster::of(cluster(3)).await;
    let mut redis = Redis::open(&cluster, cluster.follower().await).await;
    // No key or session exists, so only these commands advance the state's clock.
    let (first, before) = (redis.ask("TIME").await, log_length(&cluster).await);
    until("a later time", async || Some(redis.ask("TIME").await).filter(|now| *now != first).ok_or(())).await;
    assert!(log_length(&cluster).await > before);

    let sent = Instant::now();
    assert_eq!(redis.ask("SET k a NX PX 300").await, "+OK");
    until("the lock", async || Some(redis.ask("SET k b NX").await).filter(|reply| reply == "+OK").ok_or(())).await;
    // The state's clock counts whole milliseconds.
    assert!(sent.elapsed() >= Duration::from_millis(299));
}

#[tokio::test]
async fn clients_that_poll_a_held_lock_add_no_entry() {
    let cluster = TestCluster::of(cluster(3)).await;
    // Write the key without a session or a TTL, so that the leader has no reason to add entries
    // itself.
    cluster.raw(1).put("redis/0/k", "owner").await.unwrap();
    let mut pollers = Vec::new();
    for node in cluster.ids().into_iter().cycle().take(300) {
        pollers.push(Redis::open(&cluster, node).await);
    }
    assert_eq!(pollers[0].ask("GET k").await, "owner");
    cluster.settle().await;
    let before = log_length(&cluster).await;
    let replies = join_all(pollers.iter_mut().map(|redis| redis.all(["SET k mine NX PX 10000"; 5]))).await;
    assert!(replies.iter().flatten().all(|reply| reply == NIL), "{replies:?}");
    assert_eq!(log_length(&cluster).await, before);
}

#[tokio::test]
async fn a_hot_lock_has_one_owner_at_a_time_on_all_members() {
    let (cluster, inside) = (TestCluster::of(cluster(3)).await, AtomicUsize::new(0));
    let release = "EVAL \"if redis.call('get', 'k') == ARGV[1] then return redis.call('del', 'k') end\" 0";
    let contend = async |client: u64| {
        let (mut redis, mut tokens) = (Redis::open(&cluster, client % 3 + 1).await, Vec::new());
        let take = format!("SET k {client} NX PX 600000");
        for _ in 0..3 {
            until("the lock", async || Some(redis.ask(&take).await).filter(|reply| reply == "+OK").ok_or(())).await;
            assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0);
            tokens
                .push((redis.number("INCR grants").await, redis.number(&format!("RINGFENCE.TOKEN k {client}")).await));
            inside.fetch_sub(1, Ordering::SeqCst);
            assert_eq!(redis.number(&format!("{release} {client}")).await, 1);
        }
        tokens
    };
    let mut tokens = join_all((0..9).map(contend)).await.concat();
    tokens.sort_unstable();
    assert!(tokens.is_sorted_by(|one, next| one.0 + 1 == next.0 && one.1 < next.1), "{tokens:?}");
}

#[tokio::test]
async fn a_late_unlock_that_compares_its_value_spares_the_next_hold() {
    let cluster = TestCluster::of(cluster(1)).await;
    let mut redis = Redis::open(&cluster, cluster.leader().await).await;
    let unlock = r#"EVAL "if redis.call('get', KEYS[1]) == ARGV[1] then redis.call('del', KEYS[1]) end" 1 k first"#;
    let replies = redis.all(["SET k first NX", unlock, "SET k second NX", unlock, "GET k"]).await;
    assert_eq!(replies, ["+OK", NIL, "+OK", NIL, "second"]);
}
