//! Tests stalled disks: a leader whose syncs hang gives up leadership if the other members' disks
//! work. It recovers by itself when its disk resumes.

use std::time::Duration;

use bytes::Bytes;
use ringfence_consensus::{Admin, AdminDone, AdminError, Consensus as _, Membership as _, ProposeError, Proposed};

use super::harness::*;
use crate::Node;

fn plan(nodes: usize) -> Plan {
    Plan { election_timeout_ms: 500, ..Plan::in_memory(nodes) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_stalls_gives_up_leading_and_comes_back() {
    let plan = plan(3);
    let nodes = plan.start_settled().await;
    let stalled = nodes[leader(&nodes).await].id();
    let node = &of(&nodes, stalled).node;

    plan.disks.disk(stalled).hold_syncs(true);
    // The write stalls on the leader's disk, and the others commit it.
    propose(&nodes, vec![put("b", "2")]).await;
    let successor = || nodes.iter().find(|other| other.id() != stalled && other.node.leadership().is_me);
    let successor_id = found("another one leads", successor).await.id();
    let status = node.status();
    assert!(status.disk_stalled && status.leader != Some(stalled), "{status:?}");

    // The stalled node redirects callers to the new leader, although raft on that node is still
    // waiting to save a vote.
    tokio::time::timeout(PATIENCE, node.held_up()).await.expect("raft doesn't wait for the disk");
    until("it hears who leads", || node.leadership().leader == Some(successor_id)).await;
    let refused = node.propose(ringfence_core::Entry::default()).await;
    assert_eq!(refused, Err(ProposeError::NotLeader { leader: Some(successor_id) }));
    let index = propose(&nodes, vec![put("c", "3")]).await;
    assert_eq!(value(of(&nodes, stalled), "c"), None);

    plan.disks.disk(stalled).hold_syncs(false);
    same_everywhere(&nodes, index).await;
    assert_eq!(value(of(&nodes, stalled), "c"), Some(Bytes::from("3")));
    until("its disk is steady", || !node.status().disk_stalled).await;
    let back = of(&nodes, successor_id).node.admin(Admin::TransferLeader { id: stalled }).await;
    assert_eq!(back, Ok(AdminDone { leader: Some(stalled) }));
    put_everywhere(&nodes, "d", "4").await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_whose_disk_stalls_is_not_given_the_leadership() {
    let plan = plan(3);
    let nodes = plan.start_settled().await;
    let at = leader(&nodes).await;
    let (leads, stalled) = (nodes[at].id(), nodes[(at + 1) % 3].id());
    plan.disks.disk(stalled).hold_syncs(true);
    let index = propose(&nodes, vec![put("b", "2")]).await;
    until("its disk stalls", || of(&nodes, stalled).node.status().disk_stalled).await;
    // The follower still applies committed entries.
    applied(of(&nodes, stalled), index).await;
    let refused = of(&nodes, leads).node.admin(Admin::TransferLeader { id: stalled }).await;
    assert!(matches!(refused, Err(AdminError::CannotLead(_))), "{refused:?}");

    plan.disks.disk(stalled).hold_syncs(false);
    put_everywhere(&nodes, "c", "3").await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_resume_after_all_disks_stall_and_recover() {
    let plan = plan(3);
    let nodes = plan.start_settled().await;
    (1..=3).for_each(|id| plan.disks.disk(id).hold_syncs(true));
    let proposing = tokio::spawn(put_at(nodes[leader(&nodes).await].node.clone(), "b"));
    until("all stall", || nodes.iter().all(|running| running.node.status().disk_stalled)).await;

    (1..=3).for_each(|id| plan.disks.disk(id).hold_syncs(false));
    put_everywhere(&nodes, "c", "3").await;
    // The proposal must end; its result doesn't matter.
    drop(tokio::time::timeout(PATIENCE, proposing).await.expect("the proposal never ends"));
    stop_all(nodes).await;
}

async fn put_at(node: Node, key: &'static str) -> Result<Proposed, ProposeError> {
    node.propose(entry(key)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_voter_waits_for_its_disk_and_goes_on() {
    let plan = plan(1);
    let nodes = plan.start_cluster().await;
    propose(&nodes, vec![put("a", "1")]).await;
    plan.disks.disk(1).hold_syncs(true);
    let proposing = tokio::spawn(put_at(nodes[0].node.clone(), "b"));
    until("its disk stalls", || nodes[0].node.status().disk_stalled).await;
    // No other voter could take over. If the stall began with the idle log's commit mark, the node
    // learns that only from the entry that waits.
    until("it leads during the stall", || nodes[0].node.leadership().is_me).await;
    assert_eq!(value(&nodes[0], "b"), None);
    plan.disks.disk(1).hold_syncs(false);
    let proposed = tokio::time::timeout(PATIENCE, proposing).await.expect("the proposal never ends");
    assert!(matches!(proposed, Ok(Ok(_) | Err(ProposeError::Unknown))), "{proposed:?}");
    propose(&nodes, vec![put("c", "3")]).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_waits_for_the_disks_of_a_majority_that_follows() {
    let plan = plan(3);
    let nodes = plan.start_settled().await;
    let at = leader(&nodes).await;
    let (leads, others) = (&nodes[at].node, [(at + 1) % 3, (at + 2) % 3].map(|other| other as u64 + 1));

    others.iter().for_each(|other| plan.disks.disk(*other).hold_syncs(true));
    let written = tokio::spawn(put_at(leads.clone(), "b"));
    until("both disks stall", || others.iter().all(|other| of(&nodes, *other).node.status().disk_stalled)).await;
    until("the lease clock stops", || leads.commits_stall()).await;
    // Wait longer than the leader needs to find out whether any member follows it.
    tokio::time::sleep(Duration::from_millis(plan.settings(1).election_timeout_ms_max)).await;
    let seen = leads.leadership();
    assert!(leads.commits_stall() && !seen.cut_off && !written.is_finished(), "{seen:?}");

    others.iter().for_each(|other| plan.disks.disk(*other).hold_syncs(false));
    let index = written.await.unwrap().expect("it is known to be done").index;
    until("the lease clock runs again", || !leads.commits_stall()).await;
    same_everywhere(&nodes, index).await;
    stop_all(nodes).await;
}
