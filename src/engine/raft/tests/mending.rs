//! Tests running members that must write their log anew, above all beside an election.

use std::time::Duration;

use futures::FutureExt as _;
use ringfence_consensus::{Consensus as _, Membership as _};

use super::harness::*;

const PLENTY: u64 = 1 << 40;

/// Deletes a member's log, and leaves it no room for a new one. The member doesn't monitor a disk
/// that had no limit at its start, so it doesn't count as full.
fn lose_log(plan: &Plan, id: u64) {
    plan.disks.disk(id).set_room(0);
    plan.disks.disk(id).delete_log();
}

async fn until_out_of_service(running: &Running) {
    until("the member says why it waits", || running.node.status().waits_for.is_some_and(|it| it.contains("log")))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_cant_mend_its_log_elects_nobody_and_returns_once_it_can() {
    let plan = Plan::in_memory(3);
    let (leads, followers) = plan.start_three().await;
    let [damaged, sound] = &followers;
    lose_log(&plan, damaged.id());
    kill(leads).await;
    until_out_of_service(damaged).await;
    let term = sound.node.status().term;
    sound.node.stand().await;
    until("the sound member has stood", || sound.node.status().term > term).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(followers.iter().all(|running| !running.node.leadership().is_me));

    plan.disks.disk(damaged.id()).set_room(PLENTY);
    put_everywhere(&followers, "b", "2").await;
    assert!(!plan.disks.disk(damaged.id()).is_damaged() && damaged.node.status().waits_for.is_none());
    stop_all(followers).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_cant_mend_its_log_hands_over() {
    let plan = Plan::in_memory(3);
    let (leads, followers) = plan.start_three().await;
    lose_log(&plan, leads.id());
    until_out_of_service(&leads).await;
    let index = propose(&followers, vec![put("b", "2")]).await;
    plan.disks.disk(leads.id()).set_room(PLENTY);
    applied(&leads, index).await;
    stop_all(followers.into_iter().chain([leads])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_member_acknowledges_a_write_only_once_its_log_is_back() {
    let plan = Plan::in_memory(1);
    let running = plan.start_settled().await.remove(0);
    lose_log(&plan, 1);
    {
        let mut write = Box::pin(running.node.propose(entry("b")));
        assert!(futures::poll!(&mut write).is_pending());
        until_out_of_service(&running).await;
        assert!((&mut write).now_or_never().is_none() && value(&running, "b").is_none());
        plan.disks.disk(1).set_room(PLENTY);
        write.await.unwrap();
    }
    plan.disks.disk(1).crash();
    kill(running).await;
    let running = plan.start(1).await;
    until("the write is applied again", || value(&running, "b").is_some()).await;
    running.stop().await;
}
