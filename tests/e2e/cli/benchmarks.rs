//! `ringfence bench`: each workload runs on a real cluster and leaves nothing behind. No test here
//! checks speed.

use ringfence_harness::cli::Cli;
use serde_json::Value;

const WORKLOADS: &[&str] =
    &["put", "get", "stale-get", "mixed", "lock", "handoff", "semaphore", "elect", "watch", "renew", "hold"];

fn arguments<'a>(workload: &'a str, more: &[&'a str]) -> Vec<&'a str> {
    // The `hold` workload takes a sample only once a second, so it needs a longer run.
    let duration = if workload == "hold" { "3s" } else { "1s" };
    let usual = ["bench", workload, "--clients", "3", "--keys", "20", "--duration", duration, "--warmup", "100ms"];
    [&usual[..], more].concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_workload_works_and_cleans_up() {
    let (_cluster, cli) = Cli::with_cluster(3).await;
    for workload in WORKLOADS {
        let lines = cli.objects(&arguments(workload, &[])).await;
        let last = lines.last().unwrap();
        assert_eq!((last["workload"].as_str(), &last["clients"]), (Some(*workload), &Value::from(3)), "{last}");
        assert_eq!((&last["errors"], &last["first_error"]), (&Value::from(0), &Value::Null), "{last}");
        assert!(last["ops"].as_u64().unwrap() > 0 && last["p99_ms"].as_f64() >= last["p50_ms"].as_f64(), "{last}");
        assert!(lines.iter().rev().skip(1).all(|line| line["at_s"].is_u64()), "{lines:?}");
        for left in [["kv", "list"], ["lock", "list"], ["session", "list"]] {
            assert_eq!(cli.objects(&left).await, Vec::<Value>::new(), "{workload} leaves {left:?}");
        }
    }
}

#[tokio::test]
async fn a_fixed_rate_runs_the_requested_number_of_operations() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let last = cli.objects(&arguments("put", &["--rate", "50"])).await.pop().unwrap();
    assert_eq!((&last["rate"], &last["ops"], &last["errors"]), (&Value::from(50.0), &Value::from(50), &Value::from(0)));
    for wrong in ["0", "-1", "nan", "fast"] {
        cli.fails(2, &["bench", "put", &format!("--rate={wrong}")]).await;
    }
}

#[tokio::test]
async fn each_watcher_sees_each_write_once() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let last = cli.objects(&arguments("watch", &["--writers", "4", "--rate", "50"])).await.pop().unwrap();
    // The run doesn't wait for events that are still in flight when it ends, so some may be
    // missing.
    let seen = last["ops"].as_u64().unwrap();
    assert!((1..=150).contains(&seen) && last["errors"] == 0 && last["clients"] == 3, "{last}");
}

#[tokio::test]
async fn cleanup_deletes_more_keys_than_one_call_may() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let last = cli.objects(&["bench", "get", "--keys", "10100", "--duration", "1s"]).await.pop().unwrap();
    assert_eq!(last["errors"], 0, "{last}");
    assert_eq!(cli.objects(&["kv", "list", "--count"]).await[0]["count"], 0);
    cli.objects(&arguments("get", &["--keep"])).await;
    assert_eq!(cli.objects(&["kv", "list", "--count"]).await[0]["count"], 20);
}

#[tokio::test]
async fn hold_keeps_more_sessions_than_connections_and_samples_them_each_second() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let more = ["--clients", "200", "--connections", "2", "--duration", "2s", "--warmup", "1s"];
    let last = cli.objects(&[&["bench", "hold"], &more[..]].concat()).await.pop().unwrap();
    let looks = last["ops"].as_u64().unwrap();
    assert!((300..=500).contains(&looks) && last["errors"] == 0, "{last}");
    assert!(last["max_ms"].as_f64().unwrap() < 9_900.0, "{last}");
}

#[tokio::test]
async fn hold_keeps_a_lock_for_each_session_and_releases_them() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let more = ["--clients", "1500", "--connections", "2", "--locks", "--ttl", "60s", "--duration", "1s"];
    let last = cli.objects(&[&["bench", "hold"], &more[..]].concat()).await.pop().unwrap();
    assert_eq!((&last["clients"], &last["errors"]), (&Value::from(1500), &Value::from(0)), "{last}");
    let revision = cli.objects(&["kv", "put", "probe", "x"]).await[0]["revision"].as_u64().unwrap();
    assert!(revision > 2 * 1500, "each lock was taken and released, but the revision is {revision}");
    for left in [["lock", "list"], ["session", "list"]] {
        assert_eq!(cli.objects(&left).await, Vec::<Value>::new(), "hold leaves {left:?}");
    }
    for only_for_hold in ["--locks", "--ttl=5s", "--clients=100001"] {
        cli.fails(2, &["bench", "put", only_for_hold]).await;
    }
}

#[tokio::test]
async fn a_missing_cluster_is_reported() {
    let cli = Cli::plain("127.0.0.1:1");
    let failure = cli.fails(69, &["--timeout", "1s", "bench", "put"]).await;
    assert_eq!(failure["error"], "UNAVAILABLE");
}
