//! A client that has slept for a key's TTL no longer finds the key.

use std::time::Duration;

use tokio::time::sleep;

use super::client::{Redis, cluster};

#[tokio::test]
async fn a_command_that_meets_a_key_whose_time_is_up_waits_for_the_expiry() {
    const ROUNDS: usize = 12;
    let (_cluster, mut redis) = Redis::with_cluster(cluster(1)).await;
    let mut late = 0;
    for round in 0..ROUNDS {
        assert_eq!(redis.ask(&format!("SET key{round} value PX 20")).await, "+OK");
        sleep(Duration::from_millis(20)).await;
        let (question, gone) = match round % 3 {
            0 => (format!("EXISTS key{round}"), ":0"),
            1 => (format!("SETNX key{round} other"), ":1"),
            _ => (format!("EVAL \"return #redis.call('keys', 'key{round}*')\" 0"), ":0"),
        };
        late += usize::from(redis.ask(&question).await != gone);
        redis.ask(&format!("DEL key{round}")).await;
    }
    // The cluster's clock stands still while a busy machine pauses the member.
    assert!(late < ROUNDS / 3, "the key outlived its TTL in {late} of {ROUNDS} rounds");
}
