//! What stays of the log before a snapshot, for members that lag a little.

use ringfence_consensus::Membership as _;

use super::harness::{Disks, Plan, Running, applied, leader, propose, put, stop_all, until};

/// Writes as much as three snapshots take, each of so many entries.
async fn write(nodes: &[Running], entries: u64, bytes: usize) -> u64 {
    let mut index = 0;
    for n in 0..4 * entries {
        index = propose(nodes, vec![put(&format!("a{}", n % 10), vec![0; bytes])]).await;
    }
    until("it has a second snapshot", || nodes[0].node.status().snapshot > 2 * entries).await;
    index
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_lags_by_less_than_is_kept_gets_the_log() {
    let plan = Plan { snapshot_entries: 20, keep_entries: 1000, ..Plan::new(3, Disks::memory(3)) };
    let mut nodes = plan.start_cluster().await;
    propose(&nodes, vec![put("a", "1")]).await;
    let at = (leader(&nodes).await + 1) % 3;
    let late = nodes.remove(at);
    let id = late.node.status().id;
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
async fn so_many_entries_stay_before_a_snapshot_and_the_others_go() {
    let plan = Plan { snapshot_entries: 20, keep_entries: 50, ..Plan::new(1, Disks::memory(1)) };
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
async fn entries_that_take_too_many_bytes_do_not_stay() {
    let mut plan = Plan::new(1, Disks::sled());
    plan.snapshot_bytes = 1 << 20;
    let nodes = plan.start_cluster().await;
    for n in 0..100 {
        propose(&nodes, vec![put(&format!("k{}", n % 7), vec![n as u8; 60_000])]).await;
    }
    // Of 10 000 that may stay, all would.
    until("the log is purged", || nodes[0].node.status().purged > 50).await;
    stop_all(nodes).await;
    // What lies where is known after a start, too.
    let running = plan.start(1).await;
    let before = running.node.status().purged;
    let nodes = [running];
    for n in 0..100 {
        propose(&nodes, vec![put(&format!("k{}", n % 7), vec![n as u8; 60_000])]).await;
    }
    until("the log is purged again", || nodes[0].node.status().purged > before + 50).await;
    stop_all(nodes).await;
}
