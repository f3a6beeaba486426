//! Tests small clusters: elections, writes, leader loss, restarts and snapshot transfers.

use std::time::Duration;

use bytes::Bytes;
use ringfence_consensus::{
    Admin, AdminDone, AdminError, Consensus as _, ForwardError, Member, Membership as _, Places, ProposeError,
};

use super::harness::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_survive_the_loss_of_the_leader_and_restarts() {
    let plan = Plan::on_sled(3);
    let mut nodes = plan.start_cluster().await;
    for n in 0..20 {
        propose(&nodes, vec![put(&format!("a{n}"), format!("{n}"))]).await;
    }
    put_everywhere(&nodes, "last", "before").await;

    // Stop the leader. The others keep accepting writes.
    let gone = nodes.remove(leader(&nodes).await);
    let id = gone.id();
    gone.stop().await;
    let index = propose(&nodes, vec![put("last", "after")]).await;
    same_everywhere(&nodes, index).await;

    // The old leader restarts from its disk and catches up.
    nodes.push(plan.start(id).await);
    same_everywhere(&nodes, index).await;

    // Restart all nodes.
    stop_all(nodes.drain(..)).await;
    for id in 1..=3 {
        nodes.push(plan.start(id).await);
    }
    put_everywhere(&nodes, "last", "again").await;
    for running in &nodes {
        assert_eq!(value(running, "a19"), Some(Bytes::from("19")));
        assert_eq!(value(running, "last"), Some(Bytes::from("again")));
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_refuses_an_entry_that_is_meant_for_another_term() {
    let plan = Plan::in_memory(1);
    let nodes = plan.start_cluster().await;
    propose(&nodes, vec![put("a", "1")]).await;
    let places = Places { term: Some(nodes[0].node.leadership().term - 1), ..Places::default() };
    let refused = nodes[0].node.propose_placed(ringfence_core::Entry::default(), places).await;
    assert!(matches!(refused, Err(ProposeError::NotLeader { .. })), "{refused:?}");
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_forwards_requests_and_refuses_to_propose() {
    let plan = Plan::in_memory(3);
    let (leading, others) = plan.start_three().await;
    let (leads, follower) = (leading.id(), &others[0]);

    let refused = follower.node.propose(ringfence_core::Entry::default()).await;
    assert_eq!(refused, Err(ProposeError::NotLeader { leader: Some(leads) }));
    let replies = follower.node.forward_propose(leads, vec![put("b", "2")], Vec::new(), PATIENCE).await.unwrap();
    assert_eq!(replies.len(), 1);
    let index = follower.node.forward_read_index(leads, PATIENCE).await.unwrap();
    applied(follower, index).await;
    assert_eq!(value(follower, "b"), Some(Bytes::from("2")));
    assert!(follower.node.forward_status(leads, PATIENCE).await.unwrap().reachable);
    let unknown = follower.node.forward_read_index(9, PATIENCE).await;
    assert!(matches!(unknown, Err(ForwardError::Unreachable(_))), "{unknown:?}");
    stop_all(others.into_iter().chain([leading])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lagging_follower_gets_a_snapshot() {
    let plan = Plan { snapshot_entries: 20, keep_entries: 0, ..Plan::on_sled(3) };
    let mut nodes = plan.start_cluster().await;
    propose(&nodes, vec![put("a", "1")]).await;

    let gone = nodes.remove((leader(&nodes).await + 1) % 3);
    let id = gone.id();
    let had = gone.replica.applied();
    gone.stop().await;

    let big = vec![b'x'; 300_000];
    let mut index = 0;
    for n in 0..100 {
        index = propose(&nodes, vec![put(&format!("b{n}"), big.clone())]).await;
    }
    until("the log is purged", || nodes.iter().all(|running| running.node.status().purged > had + 20)).await;

    let back = plan.start(id).await;
    applied(&back, index).await;
    assert!(back.node.status().snapshot > had, "{:?}", back.node.status());
    nodes.push(back);
    same_everywhere(&nodes, index).await;

    // The installed snapshot survives a restart.
    let back = nodes.pop().unwrap();
    back.stop().await;
    nodes.push(plan.start(id).await);
    put_everywhere(&nodes, "c", "3").await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_added_promoted_made_leader_and_removed() {
    let plan = Plan::in_memory(4);
    let mut nodes = plan.start_founders(3).await;
    propose(&nodes, vec![put("a", "1")]).await;
    nodes.push(plan.start(4).await);

    let at = leader(&nodes).await;
    let admin = |admin| nodes[at].node.admin(admin);
    once_ready(|| admin(Admin::AddLearner(plan.member(4)))).await.unwrap();
    assert_eq!(admin(Admin::AddLearner(plan.member(4))).await, Err(AdminError::MemberExists(4)));
    let nowhere = Member { id: 5, peer_address: "nowhere".to_owned(), ..plan.member(4) };
    assert!(matches!(admin(Admin::AddLearner(nowhere)).await, Err(AdminError::InvalidAddress(_))));
    assert_eq!(admin(Admin::TransferLeader { id: 4 }).await, Err(AdminError::NotAVoter(4)));
    assert_eq!(admin(Admin::Promote { id: 9, force: false }).await, Err(AdminError::MemberUnknown(9)));
    until("the learner has the log", || value(&nodes[3], "a").is_some()).await;
    assert!(nodes[at].node.members().iter().any(|member| member.id == 4 && !member.voter));
    admin(Admin::Promote { id: 4, force: true }).await.unwrap();
    assert!(nodes[at].node.members().iter().all(|member| member.voter));

    let done = admin(Admin::TransferLeader { id: 4 }).await.unwrap();
    assert_eq!(done.leader, Some(4));
    until("the new member leads", || nodes[3].node.leadership().is_me).await;
    assert_eq!(admin(Admin::Remove { id: 4, force: false }).await, Err(AdminError::NotLeader { leader: Some(4) }));
    let remove = || nodes[at].node.forward_admin(4, Admin::Remove { id: at as u64 + 1, force: false }, PATIENCE);
    assert_eq!(once_ready(remove).await, Ok(AdminDone::default()));
    assert_eq!(nodes[3].node.members().len(), 3);

    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_quorum_stops_acting_as_leader_and_fails_writes_early() {
    let plan = Plan::in_memory(3);
    let (leading, [first, second]) = plan.start_three().await;
    let (leads, id) = (&leading.node, leading.id());
    until("a majority answers the leader", || leads.status().leader == Some(id)).await;

    // One live follower makes a quorum; the leader alone doesn't.
    second.node.die().await;
    leads.propose(entry("b")).await.unwrap();
    until("a majority still answers the leader", || leads.status().leader == Some(id)).await;
    first.node.die().await;
    // No follower receives this entry. The caller gets an unknown outcome long before the quorum
    // timeout.
    assert_eq!(leads.propose(entry("c")).await, Err(ProposeError::Unknown));
    let seen = leads.leadership();
    assert!(seen.cut_off && !seen.is_me && seen.leader.is_none(), "{seen:?}");
    assert_eq!(leads.status().leader, None);
    assert_eq!(leads.propose(entry("d")).await, Err(ProposeError::NotLeader { leader: None }));
    leads.die().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_starts_alone_reports_no_leader() {
    let plan = Plan::in_memory(3);
    let (leads, [follower, other]) = plan.start_three().await;
    let follows = follower.id();
    for running in [follower, other, leads] {
        running.node.die().await;
    }
    // The vote on the follower's disk still names the leader, which is dead.
    let again = plan.start(follows).await;
    assert_eq!(again.node.status().leader, None);
    again.node.die().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_member_is_its_own_quorum() {
    let plan = Plan::in_memory(1);
    let nodes = plan.start_cluster().await;
    leader(&nodes).await;
    // Wait long enough for a leader to notice that no follower answers.
    tokio::time::sleep(Duration::from_millis(plan.settings(1).election_timeout_ms_max + 100)).await;
    assert_eq!(nodes[0].node.status().leader, Some(1));
    nodes[0].node.die().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_without_a_target_returns_the_new_leader() {
    let plan = Plan::in_memory(3);
    let (leading, others) = plan.start_three().await;
    // Ask through a follower, which may get the response before it hears from the new leader.
    let (leads, follower) = (leading.id(), &others[0]);
    let done = follower.node.forward_admin(leads, Admin::TransferLeader { id: 0 }, PATIENCE).await.unwrap();
    let successor_id = done.leader.expect("it doesn't say who leads");
    assert_ne!(successor_id, leads);
    until("the heir leads", || of(&others, successor_id).node.leadership().is_me).await;
    stop_all(others.into_iter().chain([leading])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_sync_ends_the_node_and_power_cuts_lose_nothing_acknowledged() {
    let plan = Plan::in_memory(3);
    let mut nodes = plan.start_settled().await;

    let at = leader(&nodes).await;
    let id = nodes[at].id();
    plan.disks.disk(id).fail_syncs(true);
    let failed = nodes[at].node.failed();
    let _ = nodes[at].node.propose(ringfence_core::Entry::default()).await;
    let ending = tokio::time::timeout(PATIENCE, failed).await.expect("the node goes on");
    let message = ending.message;
    assert!(ending.stop != crate::Stop::Full, "{message}");
    assert!(message.contains("can't be written"), "{message}");
    nodes.remove(at).stop().await;
    plan.disks.disk(id).fail_syncs(false);
    propose(&nodes, vec![put("b", "2")]).await;

    // Cut the power of all nodes.
    for id in 1..=3 {
        plan.disks.disk(id).crash();
    }
    stop_all(nodes.drain(..)).await;
    for id in 1..=3 {
        nodes.push(plan.start(id).await);
    }
    put_everywhere(&nodes, "c", "3").await;
    assert_eq!(value(&nodes[0], "a"), Some(Bytes::from("1")));
    assert_eq!(value(&nodes[0], "b"), Some(Bytes::from("2")));
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_watched_and_handed_over() {
    let plan = Plan::in_memory(3);
    let (gone, nodes) = plan.start_three().await;
    let other = &nodes[0].node;
    let seen = other.leadership();
    gone.stop().await;
    let changed = tokio::time::timeout(PATIENCE, other.leadership_changed(&seen)).await.expect("it never changes");
    assert_ne!(changed, seen);
    leader(&nodes).await;
    let stopped = tokio::time::timeout(Duration::from_secs(30), stop_all(nodes)).await;
    stopped.expect("stopping without a leader takes for ever");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_leader_is_noticed_by_its_closed_connection() {
    let mut plan = Plan::in_memory(3);
    // The test gives up long before this timeout, so only the closed connection can cause an
    // election.
    plan.election_timeout_ms = 10 * PATIENCE.as_millis() as u64;
    let mut nodes = plan.start_cluster().await;
    // Trigger the first election by hand.
    let mut turns = nodes.iter().cycle();
    let wait = async {
        // A node that doesn't follow yet may hold a higher vote, and depose the winner.
        let all_follow = |leader: &Running| nodes.iter().all(|it| it.node.leadership().leader == Some(leader.id()));
        let mut pause = Duration::from_millis(100);
        while !nodes.iter().any(all_follow) {
            // Try each node in turn, because one whose log is behind can't win.
            turns.next().unwrap().node.stand().await;
            tokio::time::sleep(pause).await;
            pause += Duration::from_millis(100);
        }
    };
    tokio::time::timeout(Duration::from_secs(120), wait).await.expect("a node wins");
    put_everywhere(&nodes, "a", "1").await;
    let gone = nodes.remove(leader(&nodes).await);
    let id = gone.id();
    for running in &nodes {
        until("everyone follows", || running.node.leadership().leader == Some(id)).await;
    }
    gone.node.die().await;
    let refused = nodes[0].node.forward_propose(id, vec![put("c", "3")], Vec::new(), PATIENCE).await;
    assert!(matches!(refused, Err(ForwardError::Unreachable(_))), "{refused:?}");
    put_everywhere(&nodes, "b", "2").await;
    for running in nodes {
        running.node.die().await;
    }
}
