//! Tests that leadership goes only to voters that can lead, and that the leader keeps leading if
//! there is no such voter.

use ringfence_consensus::{Admin, AdminDone, AdminError, Consensus as _, Ineligibility, Ineligible, Membership as _};

use super::harness::*;

const RESERVE: u64 = 64 << 20;

async fn transfer(leads: &Running, id: u64) -> Result<AdminDone, AdminError> {
    once_ready(|| leads.node.admin(Admin::TransferLeader { id })).await
}

fn reasons(refused: Result<AdminDone, AdminError>) -> Vec<(u64, Ineligibility)> {
    let Err(AdminError::CannotLead(ineligible)) = refused else { panic!("{refused:?}") };
    ineligible.into_iter().map(|Ineligible { id, why }| (id, why)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_is_down_is_not_handed_leadership() {
    let plan = Plan::in_memory(3);
    let (leads, [lives, dies]) = plan.start_three().await;
    let (id, dead) = (leads.id(), dies.id());
    let seen = leads.node.leadership();
    dies.node.die().await;
    let why = reasons(transfer(&leads, dead).await);
    assert!(matches!(&why[..], [(of, Ineligibility::Unreachable(_))] if *of == dead), "{why:?}");
    assert_eq!(leads.node.leadership(), seen, "it leads on, in the same term");

    // Leadership goes to the only living follower.
    assert_eq!(transfer(&leads, 0).await, Ok(AdminDone { leader: Some(lives.id()) }));
    until("it leads", || lives.node.leadership().is_me).await;
    // The old leader is now the only live member that can take over.
    assert_eq!(transfer(&lives, 0).await, Ok(AdminDone { leader: Some(id) }));
    until("it leads again", || leads.node.leadership().is_me).await;
    lives.node.die().await;
    let why = reasons(leads.node.admin(Admin::TransferLeader { id: 0 }).await);
    assert_eq!(why.iter().map(|(id, _)| *id).collect::<Vec<_>>().len(), 2, "{why:?}");
    leads.node.die().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_whose_disk_is_full_or_stalls_is_not_handed_leadership() {
    let plan = Plan { election_timeout_ms: 500, ..Plan::in_memory(3) };
    (1..=3).for_each(|id| plan.disks.disk(id).set_room(10 * RESERVE));
    let (leads, others) = plan.start_three().await;
    let [full, stalls] = [0, 1].map(|at: usize| others[at].id());
    let seen = leads.node.leadership();
    plan.disks.disk(full).set_room(0);
    until("it is full", || others[0].node.status().disk_full).await;
    assert_eq!(reasons(transfer(&leads, full).await), [(full, Ineligibility::DiskFull)]);
    plan.disks.disk(stalls).hold_syncs(true);
    // Write something, because a disk stalls only on a write. The write can't commit yet, because
    // the other follower's disk is full.
    let leading = leads.node.clone();
    let proposing = tokio::spawn(async move { drop(leading.propose(entry("b")).await) });
    until("it stalls", || others[1].node.status().disk_stalled).await;
    let refused = leads.node.admin(Admin::TransferLeader { id: stalls }).await;
    assert_eq!(reasons(refused), [(stalls, Ineligibility::DiskStalls)]);
    let nobody = leads.node.admin(Admin::TransferLeader { id: 0 }).await;
    assert_eq!(reasons(nobody).len(), 2);
    assert_eq!(leads.node.leadership().term, seen.term);

    plan.disks.disk(stalls).hold_syncs(false);
    plan.disks.disk(full).set_room(10 * RESERVE);
    proposing.await.unwrap();
    let nodes: Vec<Running> = others.into_iter().chain([leads]).collect();
    put_everywhere(&nodes, "c", "3").await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_leader_hands_over_to_a_voter_that_can_lead() {
    // The test ends before an election timeout, so any new leader got its role by transfer.
    let plan = Plan { election_timeout_ms: 1000, ..Plan::in_memory(3) };
    (1..=3).for_each(|id| plan.disks.disk(id).set_room(10 * RESERVE));
    let (leads, others) = plan.start_three().await;
    let term = leads.node.leadership().term;
    plan.disks.disk(others[0].id()).set_room(0);
    until("it is full", || others[0].node.status().disk_full).await;
    leads.stop().await;
    until("the other leads", || others[1].node.leadership().is_me).await;
    assert_eq!(others[1].node.leadership().term, term + 1, "the first election was won");
    plan.disks.disk(others[0].id()).set_room(10 * RESERVE);
    let index = propose(&others, vec![put("b", "2")]).await;
    applied(&others[0], index).await;
    stop_all(others).await;
}
