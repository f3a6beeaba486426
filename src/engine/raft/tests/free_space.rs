//! Tests full disks: a member without free space accepts no entries and doesn't lead. It recovers
//! by itself once there is space.

use std::time::Duration;

use bytes::Bytes;
use ringfence_consensus::{Consensus as _, Membership as _};

use super::harness::*;

const RESERVE: u64 = 64 << 20;
const PLENTY: u64 = 10 * RESERVE;

fn plan(nodes: usize) -> Plan {
    let plan = Plan::in_memory(nodes);
    (1..=nodes as u64).for_each(|id| plan.disks.disk(id).set_room(PLENTY));
    plan
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_full_disk_gives_up_leading_and_returns_as_a_follower() {
    let plan = plan(3);
    let nodes = plan.start_cluster().await;
    let before = propose(&nodes, vec![put("a", "1")]).await;
    let full = nodes[leader(&nodes).await].id();
    applied(of(&nodes, full), before).await;

    plan.disks.disk(full).set_room(RESERVE - 1);
    until("another one leads", || nodes.iter().any(|other| other.id() != full && other.node.leadership().is_me)).await;
    let status = of(&nodes, full).node.status();
    assert!(status.disk_full && status.disk_free_bytes == RESERVE - 1, "{status:?}");
    assert_ne!(status.leader, Some(full));

    // The others continue, and their entries don't reach the full disk.
    let taken = of(&nodes, full).node.status().last_log;
    let index = propose(&nodes, vec![put("b", "2")]).await;
    assert!(of(&nodes, full).node.status().last_log < index, "{taken} was its last entry");
    assert_eq!(value(of(&nodes, full), "b"), None);
    assert_eq!(value(of(&nodes, full), "a"), Some(Bytes::from("1")), "reads go on");

    plan.disks.disk(full).set_room(PLENTY);
    applied(of(&nodes, full), index).await;
    put_everywhere(&nodes, "c", "3").await;
    assert!(!of(&nodes, full).node.status().disk_full);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_leads_while_all_disks_are_full() {
    let plan = plan(3);
    let nodes = plan.start_settled().await;
    (1..=3).for_each(|id| plan.disks.disk(id).set_room(0));
    until("all are full", || nodes.iter().all(|running| running.node.status().disk_full)).await;
    assert!(nodes.iter().all(|running| !running.node.leadership().is_me));

    // Two members with free space form a majority.
    [1, 3].into_iter().for_each(|id| plan.disks.disk(id).set_room(PLENTY));
    let index = propose(&nodes, vec![put("b", "2")]).await;
    assert!(of(&nodes, 2).node.status().last_log < index);
    plan.disks.disk(2).set_room(PLENTY);
    applied(of(&nodes, 2), index).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fresh_reads_go_on_while_no_distant_follower_has_space_for_a_write() {
    let plan = plan(3);
    let (leads, followers) = plan.start_three().await;
    followers.iter().for_each(|follower| plan.disks.disk(follower.id()).set_room(0));
    until("both are full", || followers.iter().all(|follower| follower.node.status().disk_full)).await;
    leads.node.pretend_distance();
    let before = leads.node.status().last_log;
    let reads = async {
        until("the leader has the entry", || leads.node.status().last_log > before).await;
        for _ in 0..20 {
            // A read that begins before the followers' refusals waits for the entry.
            let read = || tokio::time::timeout(Duration::from_secs(1), leads.node.read_index());
            while read().await != Ok(Ok(before)) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let write = async {
        assert!(leads.node.propose(entry("b")).await.is_err());
        std::future::pending().await
    };
    let both = async { tokio::select!(() = reads => (), () = write => ()) };
    tokio::time::timeout(PATIENCE, both).await.expect("the reads wait for the write");
    stop_all(followers.into_iter().chain([leads])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_voter_waits_for_free_space() {
    let plan = plan(1);
    let nodes = plan.start_cluster().await;
    propose(&nodes, vec![put("a", "1")]).await;
    let seen = nodes[0].node.leadership();
    assert!(seen.is_me);

    plan.disks.disk(1).set_room(0);
    // A caller that waits for a leadership change wakes up, although raft's own state hasn't
    // changed.
    let now = nodes[0].node.leadership_changed(&seen).await;
    assert_eq!((now.leader, now.is_me), (None, false));
    let refused = nodes[0].node.propose(ringfence_core::Entry::default()).await;
    assert_eq!(refused, Err(ringfence_consensus::ProposeError::NotLeader { leader: None }));

    plan.disks.disk(1).set_room(PLENTY);
    assert_eq!(nodes[0].node.leadership_changed(&now).await, seen);
    propose(&nodes, vec![put("b", "2")]).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_might_not_fit_is_postponed() {
    let plan = Plan { snapshot_entries: 10, ..plan(1) };
    // Leave enough space to continue, but nothing above the reserve for a snapshot.
    plan.disks.disk(1).set_room(RESERVE);
    let nodes = plan.start_cluster().await;
    put_many(&nodes, "a", 30, &[0; 100]).await;
    assert_eq!(nodes[0].node.status().snapshot, 0);
    plan.disks.disk(1).set_room(PLENTY);
    for n in (0..).take_while(|_| nodes[0].node.status().snapshot == 0) {
        propose(&nodes, vec![put(&format!("b{}", n % 10), vec![0; 100])]).await;
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_postponed_snapshot_is_due_again_after_as_many_bytes() {
    let plan = Plan { snapshot_bytes: 1000, ..plan(1) };
    plan.disks.disk(1).set_room(RESERVE);
    let nodes = plan.start_cluster().await;
    put_many(&nodes, "a", 30, &[0; 100]).await;
    assert_eq!(nodes[0].node.status().snapshot, 0);
    plan.disks.disk(1).set_room(PLENTY);
    until("it sees the free space", || nodes[0].node.status().disk_free_bytes == PLENTY).await;
    put_many(&nodes, "b", 30, &[0; 100]).await;
    until("a snapshot stands", || nodes[0].node.status().snapshot > 0).await;
    stop_all(nodes).await;
}
