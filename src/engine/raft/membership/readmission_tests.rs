//! Tests who readmits whom, and how often.

use std::time::SystemTime;

use ringfence_proto::peer::StatusRequest;

use super::*;
use crate::{
    leadership::Contact,
    tests::{
        fake_peer::fake_peer,
        fixtures::log_id,
        harness::{PATIENCE, Plan, Running, until},
    },
};

fn readmission(running: &Running) -> Readmission {
    Readmission { parts: running.node.parts(), replica: running.replica.clone() }
}

/// On a busy machine, a call may time out.
async fn answered<T>(ask: impl AsyncFn() -> Option<T>) -> T {
    let asking = async {
        loop {
            if let Some(answer) = ask().await {
                return answer;
            }
        }
    };
    tokio::time::timeout(PATIENCE, asking).await.unwrap()
}

#[test]
fn only_a_refusal_or_a_failure_after_the_barrier_lengthens_the_pause() {
    let (now, second) = (Instant::now(), Duration::from_secs(1));
    for (barrier, is_refused, before, after) in [
        (None, false, second, POLL_EVERY),
        (None, true, second, 2 * second),
        (Some(log_id(1, 7)), false, second, 2 * second),
        (Some(log_id(1, 7)), false, PAUSE_MAX, PAUSE_MAX),
    ] {
        let attempts = Attempts { of: (Vote::new(1, 1), 1), barrier, pause: before, not_before: now };
        let next = attempts.after_failure(is_refused, now);
        assert_eq!((next.barrier, next.pause), (barrier, after));
        assert!(!next.is_due(now + after / 2) && next.is_due(now + after));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quarantined_leader_readmits_nobody() {
    let leads = Plan::in_memory(1).start_settled().await.remove(0);
    let readmission = readmission(&leads);
    until("it leads", || readmission.leading_vote().is_some()).await;
    readmission.parts.participation.quarantine(SystemTime::now()).await.unwrap();
    assert_eq!(readmission.leading_vote(), None);
    leads.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_acknowledges_is_not_polled() {
    let nodes = Plan::in_memory(2).start_settled().await;
    until("the leader hears all", || nodes.iter().any(|running| readmission(running).silent().is_empty())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_readmitted_after_its_pause_with_the_records_of_all_disks() {
    let plan = Plan::in_memory(2);
    let leads = plan.start_founders(1).await.remove(0);
    // The leader doesn't list this member, so only this test readmits it.
    let empty = plan.start(2).await;
    let (readmission, parts) = (readmission(&leads), empty.node.parts());
    until("it leads", || readmission.leading_vote().is_some()).await;
    let vote = readmission.leading_vote().unwrap();
    let record = DiskRecord { node: 3, disk: 7, since: Some(codec::log_id_to(&log_id(1, 1))) };
    readmission.parts.admission.disks.merge(&[record]);
    let addresses = Addresses::new(String::new(), plan.member(2).peer_address);
    let check = async |wait| {
        let of = (vote, parts.participation.start);
        let failed = Attempts { of, barrier: None, pause: POLL_EVERY, not_before: Instant::now() + wait };
        readmission.check_member(vote, 2, addresses.clone(), Some(failed)).await
    };
    assert!(check(Duration::from_secs(3600)).await.is_some());
    assert_eq!(parts.participation.stage(), Stage::Blank);
    let readmit = async || {
        check(Duration::ZERO).await;
        (parts.participation.stage() == Stage::TakesPart).then_some(())
    };
    answered(readmit).await;
    assert_eq!(parts.admission.disks.of(3), Some(record));
}

/// On one thread, the leader's policy can't change the contact just before a call.
#[tokio::test]
async fn only_a_leader_that_can_commit_keeps_a_damaged_member_waiting() {
    let leads = Plan::in_memory(1).start_settled().await.remove(0);
    let readmission = readmission(&leads);
    until("it leads", || readmission.leading_vote().is_some()).await;
    let member = fake_peer(|asked: StatusRequest| StatusResponse {
        stage: Stage::Blank.into(),
        start: asked.has_barrier.into(),
        ..StatusResponse::default()
    });
    let hears_of_barrier = async |contact, has_barrier| {
        let ask = async || {
            readmission.parts.eligibility.set_contact(contact);
            readmission.awaiting(2, &member, has_barrier).await
        };
        answered(ask).await.start == 1
    };
    assert!(hears_of_barrier(Contact::Answering, true).await);
    assert!(!hears_of_barrier(Contact::Answering, false).await);
    assert!(!hears_of_barrier(Contact::Lost, true).await);
    readmission.parts.participation.quarantine(SystemTime::now()).await.unwrap();
    assert!(!hears_of_barrier(Contact::Answering, true).await);
    leads.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_member_awaits_readmission_only_with_the_clusters_backup() {
    let leads = Plan::in_memory(1).start_settled().await.remove(0);
    let readmission = readmission(&leads);
    let own = readmission.parts.participation.backup();
    let [same, other] = [own, own + 1].map(|backup| {
        let status = StatusResponse { stage: Stage::Restored.into(), backup, ..StatusResponse::default() };
        fake_peer(move |_: StatusRequest| status.clone())
    });
    assert_eq!(answered(async || readmission.awaiting(2, &same, false).await).await.backup, own);
    assert_eq!(readmission.awaiting(2, &other, false).await, None);
    leads.stop().await;
}
