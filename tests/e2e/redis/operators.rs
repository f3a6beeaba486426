//! `ringfence lock` shows Redis' locks, and says what it doesn't know of them.

use ringfence_harness::cli::Cli;

use super::client::{Redis, cluster};

#[tokio::test]
async fn a_lock_shows_its_key_holder_and_remaining_time_but_has_no_history() {
    let (cluster, mut redis) = Redis::with_cluster(cluster(1)).await;
    let cli = Cli::of(&cluster);
    redis.all(["SELECT 3", "HSET job 5f1c:42 1", "EXPIRE job 3600", "SET jobs other EX 3600"]).await;
    for name in ["redis/3/job", "redis/job"] {
        let before = redis.number("PTTL job").await;
        let shown = cli.object(&["lock", "show", name]).await;
        let key = &shown["keys"][0];
        assert!(shown["key_count"] == 1 && key["key"] == "redis/3/job" && key["value"] == "5f1c:42=1", "{shown}");
        assert!((redis.number("PTTL job").await..=before).contains(&key["remaining_ms"].as_i64().unwrap()), "{shown}");
    }
    for (typed, meant) in [("/redis/3/job", "`redis/3/job`"), ("redis/3/job/", "`redis/3/job`"), ("/job", "`zk/job`")] {
        for command in ["show", "history"] {
            let output = cli.run(&["lock", command, typed]).await;
            assert!(output.status.success() && String::from_utf8_lossy(&output.stderr).contains(meant), "{output:?}");
        }
    }
    redis.ask("DEL job").await;
    assert_eq!(cli.text(&["lock", "show", "redis/3/job"]).await, "redis/3/job is free\n");
    let history = cli.text(&["lock", "history", "redis/3/job"]).await;
    assert!(history.contains("aren't recorded") && !history.contains("complete"), "{history}");
}
