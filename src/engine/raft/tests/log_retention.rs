//! Tests how many entries stay in the log although a snapshot covers them. Slightly lagging members
//! need those entries.

use ringfence_consensus::Membership as _;

use super::harness::*;

/// Writes enough for three snapshots of `entries` entries each.
async fn write(nodes: &[Running], entries: u64, bytes: usize) -> u64 {
    let mut index = 0;
    for n in 0..4 * entries {
        index = propose(nodes, vec![put(&format!("a{}", n % 10), vec![0; bytes])]).await;
    }
    until("it has a second snapshot", || nodes[0].node.status().snapshot > 2 * entries).await;
    index
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_lags_within_the_kept_entries_needs_no_snapshot() {
    let plan = Plan { snapshot_entries: 20, keep_entries: 1000, ..Plan::in_memory(3) };
    let mut nodes = plan.start_cluster().await;
    propose(&nodes, vec![put("a", "1")]).await;
    let late = nodes.remove((leader(&nodes).await + 1) % 3);
    let id = late.id();
    late.stop().await;
    let index = write(&nodes, 20, 10).await;
    assert!(nodes.iter().all(|running| running.node.status().purged == 0));
    let back = plan.start(id).await;
    applied(&back, index).await;
    until("its log ends there", || back.node.status().last_log >= index).await;
    assert_eq!(back.node.status().purged, 0, "a snapshot would have taken the place of the log");
    nodes.push(back);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_is_purged_except_for_the_kept_entries() {
    let plan = Plan { snapshot_entries: 20, keep_entries: 50, ..Plan::in_memory(1) };
    let nodes = plan.start_cluster().await;
    write(&nodes, 50, 10).await;
    until("the log is purged", || {
        let status = nodes[0].node.status();
        status.purged > 0 && status.purged + 50 <= status.snapshot
    })
    .await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kept_entries_are_also_limited_by_bytes() {
    let plan = Plan { snapshot_bytes: 1 << 20, ..Plan::on_sled(1) };
    let nodes = plan.start_cluster().await;
    for n in 0..200 {
        propose(&nodes, vec![put(&format!("k{}", n % 7), vec![n as u8; 60_000])]).await;
    }
    // The entry limit of 10 000 alone would keep all entries.
    until("the log is purged", || nodes[0].node.status().purged > 50).await;
    stop_all(nodes).await;
    // The byte limit also works after a restart.
    let nodes = [plan.start(1).await];
    let before = nodes[0].node.status().purged;
    leader(&nodes).await;
    assert_eq!(value(&nodes[0], "k3"), Some(vec![199_u8; 60_000].into()));
    for n in 0..100 {
        propose(&nodes, vec![put(&format!("k{}", n % 7), vec![n as u8; 60_000])]).await;
    }
    until("the log is purged again", || nodes[0].node.status().purged > before + 50).await;
    stop_all(nodes).await;
}
