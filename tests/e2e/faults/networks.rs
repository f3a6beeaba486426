//! A cluster serves over distant and narrow links, and reports a network that stops it.

use std::time::Duration;

use ringfence_cluster::Cluster;
use ringfence_harness::{TestCluster, cli::Cli, wait::until};
use serde_json::Value;

use super::firewall::{Rule, behind_firewalls, problem, readyz_says};

async fn serves(cluster: &TestCluster, id: u64) {
    until("a write", async || cluster.raw(id).put("k", "v").await).await;
    assert_eq!(until("a read", async || cluster.raw(id).get("k").await).await.as_deref(), Some("v"));
}

/// Waits until the report of `cluster health` meets a condition, and returns the exit code.
async fn health(cluster: &TestCluster, is_met: impl Fn(&Value) -> bool) -> Option<i32> {
    until("a report of the health", async || {
        let output = Cli::of(cluster).run(&["--json", "--timeout", "4s", "cluster", "health"]).await;
        let report = serde_json::from_slice(&output.stdout).unwrap_or_default();
        if is_met(&report) { Ok(output.status.code()) } else { Err(output) }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_300_ms_apart_serve_and_elect_with_the_default_timeouts() {
    let (cluster, firewalls) = behind_firewalls(Cluster::builder().nodes(3)).await;
    firewalls.iter().for_each(|firewall| firewall.set(Rule::Far(Duration::from_millis(300))));
    let is_far = |report: &Value| report["members"][0]["links"][0]["round_trip_ms"].as_f64() >= Some(300.0);
    assert_eq!(health(&cluster, |report| is_far(report) && report["serves"] == true).await, Some(0));
    let leader = cluster.leader().await;
    cluster.node(leader).kill().await.unwrap();
    for id in cluster.others(leader) {
        serves(&cluster, id).await;
    }

    cluster.node(leader % 3 + 1).kill().await.unwrap();
    assert_eq!(health(&cluster, |report| report["serves"] == false).await, Some(69));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_gets_an_entry_that_takes_seconds_to_arrive() {
    let (cluster, firewalls) = behind_firewalls(Cluster::builder().nodes(3)).await;
    let (follower, value) = (cluster.follower().await, "x".repeat(1_000_000));
    cluster.node(follower).stop().await.unwrap();
    until("a write", async || cluster.raw(follower % 3 + 1).put("large", &value).await).await;
    firewalls[follower as usize - 1].set(Rule::Narrow(250_000));
    cluster.revive(follower).await;
    assert!(until("a read", async || cluster.raw(follower).get("large").await).await == Some(value));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_gets_only_heartbeats_is_not_ready_and_the_reports_name_the_link() {
    let (cluster, firewalls) = behind_firewalls(TestCluster::steady(3)).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    readyz_says(&cluster, follower, "ok\n").await;
    firewalls[follower as usize - 1].set(Rule::SmallOnly);
    until("a write", async || cluster.raw(leader).put("large", &"x".repeat(8000)).await).await;
    readyz_says(&cluster, follower, "stands still").await;
    assert_eq!(problem(&cluster, leader, "alarm").await.0["title"], format!("Node {follower} commits nothing"));
    let cause = format!("only small messages reach node {follower}");
    let is_named = |report: &Value| report["serves"] == true && report["problems"].to_string().contains(&cause);
    assert_eq!(health(&cluster, is_named).await, Some(0));

    firewalls[follower as usize - 1].set(Rule::Open);
    readyz_says(&cluster, follower, "ok\n").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_serves_after_a_hangup() {
    let cluster = TestCluster::start(1).await;
    cluster.node(1).process().unwrap().signal(rustix::process::Signal::HUP).unwrap();
    until("the log line", async || cluster.node(1).log_tail(20).contains("SIGHUP").then_some(()).ok_or("none")).await;
    serves(&cluster, 1).await;
}
