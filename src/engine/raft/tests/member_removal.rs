//! Tests that removals and promotions are refused, unless forced, if they would leave the cluster
//! without a live majority.

use ringfence_consensus::{Admin, AdminDone, AdminError, Consensus as _, Membership as _};

use super::harness::*;
use crate::Node;

async fn remove(on: &Node, id: u64) -> Result<AdminDone, AdminError> {
    once_ready(|| on.admin(Admin::Remove { id, force: false })).await
}

fn members(node: &Node) -> Vec<(u64, bool)> {
    node.members().into_iter().map(|member| (member.id, member.voter)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_that_leaves_no_live_majority_is_refused() {
    let plan = Plan::in_memory(3);
    let (leads, [lives, dies]) = plan.start_three().await;
    let id = leads.id();
    let (living, dead) = (lives.id(), dies.id());
    let before = members(&leads.node);
    // The member has only just died. Its earlier answers must not count.
    dies.node.die().await;
    let refusal = |id| Err(AdminError::QuorumAtRisk { id, reachable: 1, needed: 2, silent: vec![dead] });
    let (follower, itself) = tokio::join!(remove(&leads.node, living), remove(&leads.node, id));
    assert_eq!(follower, refusal(living));
    assert_eq!(itself, refusal(id));
    assert_eq!(members(&leads.node), before);
    assert!(leads.node.leadership().is_me, "it stays leader when its removal is refused");

    // The dead member can be removed, and after that one of the two live members can be removed
    // too.
    remove(&leads.node, dead).await.unwrap();
    remove(&leads.node, living).await.unwrap();
    assert_eq!(members(&leads.node), [(id, true)]);
    assert_eq!(remove(&leads.node, id).await, Err(AdminError::LastVoter(id)));
    let forced = leads.node.admin(Admin::Remove { id, force: true }).await;
    assert_eq!(forced, Err(AdminError::LastVoter(id)));
    leads.stop().await;
    lives.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forced_removal_completes_once_the_remaining_voters_are_back() {
    let plan = Plan::in_memory(3);
    let (leads, [lives, dies]) = plan.start_three().await;
    let id = leads.id();
    let (living, dead) = (lives.id(), dies.id());
    dies.node.die().await;
    let forced = leads.node.admin(Admin::Remove { id: living, force: true });
    let (forced, back) = tokio::join!(forced, plan.start(dead));
    assert!(matches!(forced, Ok(_) | Err(AdminError::Unknown(_))), "{forced:?}");
    let mut left = vec![(id, true), (dead, true)];
    left.sort_unstable();
    until("it is removed", || members(&leads.node) == left).await;
    propose(std::slice::from_ref(&leads), vec![put("b", "2")]).await;
    until("the one that came back has what was written", || value(&back, "b").is_some()).await;
    stop_all([lives, back, leads]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_hands_over_before_it_is_removed() {
    let plan = Plan::in_memory(3);
    let (leads, others) = plan.start_three().await;
    let id = leads.id();
    let result = remove(&leads.node, id).await;
    let Err(AdminError::NotLeader { leader: Some(successor_id) }) = result else { panic!("{result:?}") };
    assert_ne!(successor_id, id);
    assert_eq!(members(&leads.node).len(), 3, "nothing was done");

    let asked = || leads.node.forward_admin(successor_id, Admin::Remove { id, force: false }, PATIENCE);
    assert_eq!(once_ready(asked).await, Ok(AdminDone::default()));
    let next = of(&others, successor_id);
    let left: Vec<(u64, bool)> = (1..=3).filter(|other| *other != id).map(|id| (id, true)).collect();
    assert_eq!(members(&next.node), left);
    propose(&others, vec![put("b", "2")]).await;
    leads.stop().await;
    stop_all(others).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_learner_is_promoted_only_by_force() {
    let plan = Plan::in_memory(4);
    let nodes = plan.start_founders(3).await;
    propose(&nodes, vec![put("a", "1")]).await;
    let learner = plan.start(4).await;
    let leads = nodes[leader(&nodes).await].node.clone();
    once_ready(|| leads.admin(Admin::AddLearner(plan.member(4)))).await.unwrap();
    until("the learner has the log", || value(&learner, "a").is_some()).await;
    learner.node.die().await;

    let refused = leads.admin(Admin::Promote { id: 4, force: false }).await;
    assert!(matches!(refused, Err(AdminError::LearnerLags { id: 4, silent: true, .. })), "{refused:?}");
    leads.admin(Admin::Promote { id: 4, force: true }).await.unwrap();
    assert!(members(&leads).contains(&(4, true)));
    // Three voters remain, and two of them must answer.
    remove(&leads, 4).await.unwrap();
    stop_all(nodes).await;
}
