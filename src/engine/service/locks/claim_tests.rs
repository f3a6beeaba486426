//! Tests of each way in which a wait ends, on a fake consensus.

use std::time::Duration;

use bytes::Bytes;
use ringfence_consensus::{ForwardError, Leadership, ProposeError};
use ringfence_core::{
    ATTEMPT_DRAWN, Claim, ClaimView, Command, Refusal, Reply, SessionId, Which,
    levels::LEVEL_CALLS,
    query::{Queue, QueueAnswer},
};
use tokio::time::{sleep, timeout};

use crate::{Interest, Service, ServiceError, Until, access::authorization::Principal, fake::*, reader::ReadError};

const NAME: &str = "lock";

type Asking = tokio::task::JoinHandle<Result<ClaimView, ServiceError>>;

/// A member on which session 1 owns the lock, and session 2 is alive.
struct HeldLock {
    cluster: FakeCluster,
    service: Service,
}

impl HeldLock {
    fn new() -> Self {
        let (cluster, service) = service_at(LEVEL_CALLS);
        // The TTL is longer than any test takes.
        cluster.apply([open(1, 3_600_000), open(2, 3_600_000), Command::Claim(claim(1, 1))]);
        Self { cluster, service }
    }

    fn queue(&self) -> QueueAnswer {
        self.cluster.fake.replica.read(&Queue { name: Bytes::from(NAME), limit: 10 }).unwrap()
    }

    fn waiting(&self) -> u64 {
        self.queue().waiting
    }

    /// Counts the logged commands for which `so` returns true.
    fn count(&self, so: impl Fn(&Command) -> bool) -> usize {
        let entries = self.cluster.fake.entries.lock();
        entries.iter().flat_map(|entry| &entry.requests).filter(|request| so(&request.command)).count()
    }

    fn claims(&self) -> usize {
        self.count(|command| matches!(command, Command::Claim(_)))
    }

    fn withdrawals(&self) -> usize {
        self.count(|command| matches!(command, Command::Withdraw(_)))
    }

    /// Claims the lock for session 2, in a separate task.
    fn ask(&self, attempt: u64) -> Asking {
        let service = self.service.clone();
        tokio::spawn(async move { service.claim(claim(2, attempt), None).await })
    }

    /// Asks, and waits until the claim is in the queue.
    async fn queued(&self, attempt: u64) -> Asking {
        let asking = self.ask(attempt);
        until("the claim waits", || self.waiting() == 1).await;
        asking
    }
}

fn claim(session: u64, attempt: u64) -> Claim {
    Claim { attempt, ..Claim::new(NAME, SessionId(session)) }
}

// With a real clock, the wait could end before the claim is proposed.
#[tokio::test(start_paused = true)]
async fn a_wait_that_times_out_withdraws_its_claim() {
    let held = HeldLock::new();
    let ended = held.service.claim(claim(2, 1), Some(Duration::from_secs(1))).await;
    assert_eq!(ended.unwrap_err(), ServiceError::WaitTimeout);
    until("the claim is withdrawn", || held.withdrawals() == 1 && held.waiting() == 0).await;
    assert_eq!(held.claims(), 2);
}

#[tokio::test]
async fn a_cancelled_wait_withdraws_its_claim() {
    let held = HeldLock::new();
    let asking = held.queued(1).await;
    asking.abort();
    until("the claim is withdrawn", || held.waiting() == 0).await;
    let force = Command::ForceRelease { name: NAME.into(), token: 2, reason: String::new() };
    let Reply::Released(owner) = held.cluster.done(force).await else { panic!("not released") };
    assert_eq!(owner.session, SessionId(1), "the owner was left alone");
    assert!(held.queue().owners.is_empty(), "the abandoned claim wasn't granted");
}

#[tokio::test]
async fn a_claim_in_flight_is_withdrawn_after_it_is_applied() {
    let held = HeldLock::new();
    // Block all proposals.
    held.cluster.fake.proposal_permits.forget_permits(PLENTY);
    let mut asking = Box::pin(held.service.claim(claim(2, 1), None));
    assert!(futures::poll!(&mut asking).is_pending());
    settle().await;
    drop(asking);
    settle().await;
    assert_eq!((held.claims(), held.withdrawals()), (1, 0));
    held.cluster.fake.proposal_permits.add_permits(PLENTY);
    until("the claim came and went", || held.withdrawals() == 1 && held.waiting() == 0).await;
    assert_eq!(held.claims(), 2);
}

#[tokio::test]
async fn an_earlier_attempt_does_not_withdraw_a_later_one() {
    let held = HeldLock::new();
    let first = held.queued(1).await;
    // The client retries, as if over a new connection, before this member notices that the first
    // connection is gone.
    let second = held.ask(2);
    until("the second attempt waits", || held.claims() == 3).await;
    first.abort();
    until("the first attempt is withdrawn", || held.withdrawals() == 1).await;
    assert_eq!(held.waiting(), 1, "the claim is the second attempt's now");
    held.cluster
        .done(Command::Release { name: NAME.into(), session: SessionId(1), which: Which::Suffix(Bytes::new()) })
        .await;
    let granted = timeout(PATIENCE, second).await.expect("never granted").unwrap().unwrap();
    assert!(granted.owner && granted.session == SessionId(2));
    assert_eq!(held.queue().owners.len(), 1);
}

#[tokio::test]
async fn a_withdrawal_outlives_its_leader() {
    let held = HeldLock::new();
    let asking = held.queued(1).await;
    // The current leader commits nothing more, and the first answer of the next leader is lost.
    let lost = (ProposeError::Unknown, false);
    held.cluster.fake.failures.lock().extend(std::iter::repeat_n(lost, 1000));
    held.cluster.fake.forward_failures.lock().push_back(ForwardError::Unknown(String::new()));
    asking.abort();
    until("the withdrawal was tried", || held.cluster.fake.failures.lock().len() < 1000).await;
    assert_eq!(held.waiting(), 1);
    held.cluster.fake.lead(Leadership { term: 2, ..OTHER });
    until("the claim is withdrawn", || held.waiting() == 0).await;
    let forwarded = held.cluster.fake.forwarded.lock().clone();
    assert_eq!(forwarded.first(), Some(&(2, 1)));
    assert!(forwarded.len() >= 2, "{forwarded:?}");
}

#[tokio::test]
async fn a_claim_that_is_refused_is_not_withdrawn() {
    let held = HeldLock::new();
    let refused = held.service.claim(claim(9, 1), None).await;
    assert_eq!(refused.unwrap_err(), Refusal::SessionUnknown(SessionId(9)).into());
    let free = Claim { only_if_free: true, ..claim(2, 1) };
    let taken = held.service.claim(free, None).await.unwrap_err();
    assert!(matches!(taken, ServiceError::Refused(Refusal::LockHeld { .. })), "{taken}");
    settle().await;
    assert_eq!(held.withdrawals(), 0);
}

#[tokio::test]
async fn a_claim_keeps_its_place_when_the_server_stops() {
    let held = HeldLock::new();
    let asking = held.queued(1).await;
    held.cluster.stopping.stop();
    let ended = timeout(PATIENCE, asking).await.expect("it never ends").unwrap();
    assert_eq!(ended.unwrap_err(), ReadError::Stopping.into());
    settle().await;
    assert_eq!((held.waiting(), held.withdrawals()), (1, 0));
}

#[tokio::test]
async fn only_its_owner_resumes_and_withdraws_a_claim_that_came_with_its_session() {
    let (cluster, service) = service_at(LEVEL_CALLS);
    cluster.enforce(vec![rule(NAME, "l")]);
    let [alice, root] = ["alice", "root"].map(|name| service.for_principal(Principal::named(name)));
    let before = cluster.fake.batches().len();
    let elsewhere = Claim { name: "other".into(), ..claim(1, 1) };
    let refused = alice.claim_with_ttl(elsewhere, 60_000, String::new(), Until::Queued).await;
    assert!(matches!(refused, Err(ServiceError::Forbidden { .. })), "{refused:?}");
    for (caller, session) in [(&alice, 1), (&root, 2)] {
        let queued = caller.claim_with_ttl(claim(session, 1), 3_600_000, String::new(), Until::Queued).await;
        assert_eq!(queued.unwrap().owner, session == 1);
    }
    assert!(alice.resume_claim(claim(1, 1), None).await.unwrap().owner);
    assert_eq!(cluster.fake.batches()[before..], [2, 2]);

    let foreign = alice.resume_claim(claim(2, 1), Some(PATIENCE)).await;
    assert_eq!(foreign.unwrap_err(), Refusal::SessionForeign(SessionId(2)).into());
    assert_eq!(root.resume_claim(claim(2, 1), Some(Duration::ZERO)).await.unwrap_err(), ServiceError::WaitTimeout);
    let queue = Queue { name: NAME.into(), limit: 1 };
    until("the claim is withdrawn", || cluster.fake.replica.read(&queue).unwrap().waiting == 0).await;
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_copy_leaves_the_claim_to_the_other_copy() {
    for (attempts, abandoned) in [([1, 1], 0), ([1, 1], 1), ([ATTEMPT_DRAWN, u64::MAX], 1)] {
        let held = HeldLock::new();
        let mut copies = Vec::from(attempts.map(|attempt| held.ask(attempt)));
        until("both copies wait", || held.claims() == 3).await;
        copies.remove(abandoned).abort();
        sleep(Duration::from_secs(1)).await;
        held.cluster.done(close(1)).await;
        assert!(timeout(PATIENCE, copies.remove(0)).await.unwrap().unwrap().unwrap().owner);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unnumbered_copy_that_gives_up_spares_an_earlier_call_that_waits() {
    for (attempt, patience_ms) in [(1, 1), (1, 5000), (ATTEMPT_DRAWN, 1), (ATTEMPT_DRAWN, 5000)] {
        let held = HeldLock::new();
        let waiting = held.queued(attempt).await;
        held.service.claim(claim(2, ATTEMPT_DRAWN), Some(Duration::from_millis(patience_ms))).await.unwrap_err();
        until("the copy is withdrawn", || held.withdrawals() == 1).await;
        assert_eq!(held.waiting(), 1);
        waiting.abort();
        until("the claim is withdrawn", || held.waiting() == 0).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_call_that_is_abandoned_in_flight_leaves_a_reported_grant() {
    for late in [1, 2, ATTEMPT_DRAWN] {
        let held = HeldLock::new();
        held.cluster.done(close(1)).await;
        let granted = held.ask(1).await.unwrap().unwrap();
        held.cluster.fake.proposal_permits.forget_permits(PLENTY);
        let copy = held.ask(late);
        sleep(Duration::from_millis(100)).await;
        copy.abort();
        held.cluster.fake.proposal_permits.add_permits(PLENTY);
        sleep(Duration::from_secs(1)).await;
        assert_eq!((held.claims(), held.queue().owners), (3, vec![granted]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_is_cancelled_in_the_queue_is_not_proposed() {
    let held = HeldLock::new();
    let mut asking = held.service.claim(claim(2, 1), None);
    let mut closing = Box::pin(held.service.write(close(1), None));
    assert!(futures::poll!(&mut asking).is_pending() && futures::poll!(&mut closing).is_pending());
    drop((asking, closing));
    sleep(Duration::from_secs(1)).await;
    assert_eq!((held.claims(), held.withdrawals(), held.queue().owners.len()), (1, 0, 1));
}

#[tokio::test(start_paused = true)]
async fn a_call_whose_timeout_fits_into_a_pause_is_not_proposed_after_it() {
    let held = HeldLock::new();
    let within =
        |seconds| Interest::lasting(Some(Duration::from_secs(seconds))).scope(held.service.claim(claim(1, 1), None));
    // Let the member read its clock before the pause.
    settle().await;
    tokio::time::advance(Duration::from_secs(3)).await;
    let (overdue, patient) = tokio::join!(within(1), within(10));
    assert!(overdue.is_err_and(|error| !error.may_be_done()) && patient.is_ok());
    assert_eq!(held.claims(), 2);
    assert!(within(1).await.is_ok(), "a later call isn't held to the pause");
}
