//! No limit, quota or other client stops a holder's renewal or unlock.

use std::cell::Cell;

use futures::{FutureExt as _, future::join_all};
use ringfence_harness::{
    TestCluster,
    wait::{poll, until},
};

use super::{
    access::logged_in,
    client::{NIL, Redis, begins, cluster},
};
use crate::common::roles_on;

/// Renews the read locks `1` to `100`, and the key of each of their readers.
const RENEW: &str = "EVAL \"local n = 0 for lock = 1, 100 do n = n + redis.call('expire', lock, 900) \
    for _, reader in ipairs(redis.call('hkeys', lock)) do redis.call('expire', lock .. '/' .. reader, 900) end \
    end return n\" 0";

async fn take_read_locks(redis: &mut Redis, readers: usize) {
    let script = "for reader = 1, ARGV[1] do redis.call('hset', KEYS[1], reader, 1) \
        redis.call('setex', KEYS[1] .. '/' .. reader, 300, 1) end return redis.call('expire', KEYS[1], 300)";
    let lines: [_; 100] = std::array::from_fn(|lock| format!("EVAL \"{script}\" 1 {} {readers}", lock + 1));
    assert_eq!(redis.all(lines.each_ref().map(String::as_str)).await, [":1"; 100]);
}

#[tokio::test]
async fn thousands_of_keys_are_renewed_while_other_members_keep_changing_them() {
    let (cluster, is_done) = (TestCluster::of(cluster(3)).await, Cell::new(false));
    let mut holder = Redis::open(&cluster, cluster.follower().await).await;
    take_read_locks(&mut holder, 30).await;
    let visit = async |node| {
        let mut redis = Redis::open(&cluster, node).await;
        while !is_done.get() {
            let reply = redis.ask(&format!("HINCRBY {node} visitor 1")).await;
            assert!(reply.starts_with(':') || reply.starts_with("-TRYAGAIN"), "{reply}");
        }
    };
    let (renewed, _) = tokio::join!(holder.ask(RENEW).inspect(|_| is_done.set(true)), join_all([1, 2, 3].map(visit)));
    assert_eq!(renewed, ":100");
    assert!(holder.number("TTL 100/30").await > 300);
}

#[tokio::test]
async fn a_large_renewal_overtakes_endless_scripts() {
    let (cluster, stopped) = (TestCluster::of(cluster(1)).await, Cell::new(0));
    let mut holder = Redis::open(&cluster, 1).await;
    take_read_locks(&mut holder, 5).await;
    let spin = async |_| {
        begins(
            &Redis::open(&cluster, 1).await.ask("EVAL \"while true do end\" 0").await,
            "-ERR the command or script ran",
        );
        stopped.set(stopped.get() + 1);
    };
    let renew = async {
        until("the first refusal", async || (stopped.get() > 0).then_some(()).ok_or(())).await;
        holder.ask(RENEW).await
    };
    tokio::select! {
        renewed = renew => assert_eq!(renewed, ":100"),
        _ = join_all((0..64).map(spin)) => panic!("the renewal waited for all endless scripts"),
    }
}

#[tokio::test]
async fn the_rate_holds_up_no_renewal_or_unlock_even_behind_polls() {
    // At this rate, the counted commands would take many minutes.
    let (_cluster, mut redis) = Redis::with_cluster(cluster(1).setting("requests_per_second_each", 1)).await;
    assert_eq!(redis.ask("SET k a NX EX 100").await, "+OK");
    let hash = redis.ask("SCRIPT LOAD \"return redis.call('expire', 'k', 100)\"").await;
    for last in [&format!("EVALSHA {hash} 0"), "DELEX k IFEQ a"] {
        let mut lines = ["SET k b NX EX 100"; 501];
        lines[500] = last;
        let [polls @ .., done] = redis.all(lines).await;
        assert!(polls == [NIL; 500] && done == ":1", "{done}");
    }
}

#[tokio::test]
async fn writes_over_the_rate_are_refused_if_they_would_hold_up_a_renewal() {
    let (_cluster, mut redis) = Redis::with_cluster(cluster(1).setting("requests_per_second_each", 1)).await;
    assert_eq!(redis.ask("SET k a NX EX 100").await, "+OK");
    // The renewal is in the writes' batch, in a later one, or hidden from the pipeline.
    let (add, mut added) = ("INCR n", 0);
    for (lines, times) in [(&[add][..], 300), (&["SET a b", add], 300), (&[add], 3000), (&["MULTI", add, "EXEC"], 300)]
    {
        let flood = lines.repeat(times);
        redis.send(&format!("{}\r\nEXPIRE k 100", flood.join("\r\n"))).await;
        let mut refused = 0;
        for _ in flood {
            let reply = redis.reply().await;
            refused += usize::from(reply.starts_with("-TRYAGAIN over requests_per_second_each"));
            added += usize::from(reply.starts_with([':', '*']));
        }
        assert_eq!(redis.reply().await, ":1", "{lines:?}");
        assert!(refused > 0, "{lines:?}");
    }
    assert_eq!(redis.ask(add).await, format!(":{}", added + 1), "a refused write changes nothing");
}

#[tokio::test]
async fn unlocks_have_a_bounded_reserve_far_above_a_quota() {
    let (cluster, mut redis) = Redis::with_cluster(cluster(1).setting("bytes_each", 5000)).await;
    let fill = "EVAL \"local s = 'x' for i = 1, 18 do s = s .. s end for i = 1, 6 do redis.call('set', i, s) end\" 0";
    assert_eq!(redis.all([fill, "SET permits 100"]).await, [NIL, "+OK"]);
    roles_on(&cluster, &[("app", &["--read", "redis/*", "--write", "redis/*"])]).await;
    let mut redis = logged_in(&cluster, "app").await;
    poll("the first count", async || redis.ask("RPUSH list 1").await, |reply| reply.starts_with("-OOM")).await;
    let release = "EVAL \"local n = redis.call('incr', 'permits') redis.call('publish', 'freed', 0) \
        for i = 1, 2 do redis.call('setex', ARGV[1] .. i .. n, 600, ARGV[2]) end return 1\" 0";
    let release = format!("{release} {} {}", "k".repeat(900), "v".repeat(200));
    for _ in 0..10 {
        assert_eq!(redis.all([release.as_str(); 100]).await, [":1"; 100]);
    }
    begins(&redis.all([release.as_str(); 250]).await[249], "-OOM");
}

#[tokio::test]
async fn an_unlock_may_leave_a_message_and_a_key_at_every_storage_limit() {
    let unlock = "EVAL \"redis.call('publish', 'freed', 0) redis.call('setex', 'the-unlock-is-done', 60, 1) \
        return redis.call('del', 'k')\" 0";
    for (limit, most) in [("keys_each", 5), ("bytes_each", 5000), ("state_bytes_max", 1 << 20)] {
        let cluster = TestCluster::of(cluster(1).setting(limit, most)).await;
        roles_on(&cluster, &[("app", &["--read", "redis/*", "--write", "redis/*"])]).await;
        let (mut redis, mut key) = (logged_in(&cluster, "app").await, 0);
        assert_eq!(redis.ask("SET k a NX EX 600").await, "+OK");
        let probe =
            "EVAL \"local s = 'x' for i = 1, 18 do s = s .. s end for i = 1, 6 do redis.call('set', i, s) end\" 0";
        let lines = [probe, "DEL 1 2 3 4 5 6"];
        poll("the first count", async || redis.all(lines).await, |[set, _]| set.starts_with("-OOM")).await;
        for bytes in [60_000, 4000, 200, 1] {
            while redis.ask(&format!("SET {key} {}", "x".repeat(bytes))).await == "+OK" {
                key += 1;
            }
        }
        let [before, renewed, unlocked, after] =
            redis.all(["SET before 1 EX 60", "EXPIRE k 700", unlock, "SET after 1 EX 60"]).await;
        assert_eq!([renewed, unlocked], [":1", ":1"], "{limit}");
        begins(&before, "-OOM");
        begins(&after, "-OOM");
    }
}
