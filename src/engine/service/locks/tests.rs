//! Tests of lock sets and priorities, on a fake consensus.

use std::time::Duration;

use ringfence_core::{
    ATTEMPT_DRAWN, Claim, ClaimView, Command, OpenSession, Refusal, SessionId, Token, Which, levels::LEVEL_CALLS,
    query::Queue,
};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};

use crate::{
    Service, ServiceError, Until, access::authorization::Principal, fake::*, proposer::wall_ms, reader::ReadError,
};

type Waiting = JoinHandle<Result<Vec<ClaimView>, ServiceError>>;

/// A member with the sessions 1 to 5.
struct Queues {
    cluster: FakeCluster,
    service: Service,
}

impl Queues {
    fn new() -> Self {
        let (cluster, service) = service_at(LEVEL_CALLS);
        cluster.apply((1..=5).map(|id| open(id, 3_600_000)));
        Self { cluster, service }
    }

    fn put(&self, claims: Vec<Claim>) {
        self.cluster.apply(claims.into_iter().map(Command::Claim));
    }

    fn release(&self, name: &'static str, session: u64) {
        let which = Which::Token(self.token(name, session));
        self.cluster.apply([Command::Release { name: name.into(), session: SessionId(session), which }]);
    }

    /// Lets session 5 lead `e` with priority 9, for a term of this length that ends now.
    fn favourite_leads(&self, length: Duration) {
        // Entries from the future have no age, so the test's own speed doesn't shorten a pause.
        let now = wall_ms() + 3_600_000;
        let (claim, session) = (Command::Claim(candidate(5, 9, 1).remove(0)), SessionId(5));
        self.cluster.fake.apply(&entry(now - length.as_millis() as u64, [claim]));
        let which = Which::Token(self.token("e", 5));
        self.cluster.fake.apply(&entry(now, [Command::Release { name: "e".into(), session, which }]));
    }

    fn ask(&self, claims: Vec<Claim>) -> Waiting {
        let service = self.service.clone();
        tokio::spawn(async move { service.claim_all(None, claims, Until::Granted(None)).await })
    }

    fn claims(&self, name: &'static str) -> Vec<ClaimView> {
        let queue = self.cluster.fake.replica.read(&Queue { name: name.into(), limit: 10 }).unwrap();
        [queue.owners, queue.waiters].concat()
    }

    fn token(&self, name: &'static str, session: u64) -> Token {
        self.claims(name).iter().find(|claim| claim.session.0 == session).unwrap().token
    }

    /// Waits until these sessions stand in the queue, in this order.
    async fn reach(&self, name: &'static str, sessions: &[u64]) {
        let order = || Vec::from_iter(self.claims(name).iter().map(|claim| claim.session.0));
        until(&format!("{name} has {sessions:?}"), || order() == sessions).await;
    }
}

fn set(names: &[&'static str], session: u64, attempt: u64) -> Vec<Claim> {
    let claim = |name: &&'static str| Claim { attempt, ..Claim::new(*name, SessionId(session)) };
    names.iter().map(claim).collect()
}

fn candidate(session: u64, priority: u16, attempt: u64) -> Vec<Claim> {
    let ranked = |claim| Claim { suffix: format!("priority.{priority}").into(), ..claim };
    set(&["e"], session, attempt).into_iter().map(ranked).collect()
}

async fn ended(waiting: Waiting) -> Result<Vec<ClaimView>, ServiceError> {
    timeout(PATIENCE, waiting).await.expect("the wait never ends").unwrap()
}

#[tokio::test]
async fn a_set_owns_its_free_locks_and_is_granted_with_the_last() {
    let queues = Queues::new();
    queues.put(set(&["b"], 1, 1));
    let waiting = queues.ask(set(&["a", "b", "c"], 2, 1));
    queues.reach("b", &[1, 2]).await;
    assert_eq!(queues.cluster.fake.batches().last(), Some(&3));
    assert!(queues.claims("a")[0].owner && !waiting.is_finished());
    queues.release("b", 1);
    let granted = ended(waiting).await.unwrap();
    let first = granted[0].token;
    let places = Vec::from_iter(granted.iter().map(|claim| (claim.owner, claim.token - first)));
    assert_eq!(places, [(true, 0), (true, 1), (true, 2)]);
}

#[tokio::test]
async fn a_retry_that_finds_part_of_its_set_goes_to_the_back() {
    let queues = Queues::new();
    // Only session 1's claim on `a` is still queued. If session 1 kept its position for `a` and
    // joined the back of the queue for `b`, the two sets would deadlock.
    queues.put(set(&["a"], 1, 1));
    let other = queues.ask(set(&["b", "a"], 2, 1));
    queues.reach("a", &[1, 2]).await;
    let retry = queues.ask(set(&["a", "b"], 1, 2));
    ended(other).await.unwrap();
    queues.reach("a", &[2, 1]).await;
    queues.release("a", 2);
    queues.release("b", 2);
    let granted = ended(retry).await.unwrap();
    assert_eq!(granted[0].token + 1, granted[1].token);
}

#[tokio::test]
async fn a_set_that_fails_in_any_way_leaves_no_claim() {
    let queues = Queues::new();
    queues.put(set(&["b"], 1, 1));
    let trying = set(&["a", "b"], 2, 1).into_iter().map(|claim| Claim { only_if_free: true, ..claim }).collect();
    let held = ended(queues.ask(trying)).await;
    assert!(matches!(held, Err(ServiceError::Refused(Refusal::LockHeld { .. }))), "{held:?}");
    queues.reach("a", &[]).await;

    let late = queues.service.claim_all(None, set(&["a", "b"], 2, 2), Until::Granted(Some(Duration::ZERO))).await;
    assert_eq!(late, Err(ServiceError::WaitTimeout));
    queues.reach("a", &[]).await;

    let left = queues.ask(set(&["a", "b"], 3, 1));
    queues.reach("a", &[3]).await;
    left.abort();
    queues.reach("a", &[]).await;

    let forced = queues.ask(set(&["a", "b"], 4, 1));
    queues.reach("b", &[1, 4]).await;
    queues.release("a", 4);
    assert_eq!(ended(forced).await, Err(ServiceError::ClaimLost));
    queues.reach("b", &[1]).await;
}

#[tokio::test]
async fn a_set_that_breaks_a_rule_or_a_role_never_enters_the_log() {
    let queues = Queues::new();
    queues.cluster.enforce(vec![rule("a", "l")]);
    let (alice, before) = (queues.service.for_principal(Principal::named("alice")), queues.cluster.fake.batches());
    let many = (0..33).flat_map(|_| set(&["a"], 6, 1)).collect();
    let large = set(&["a", "a2"], 6, 1).into_iter().map(|claim| Claim { value: vec![0; 1025].into(), ..claim });
    for (claims, cause) in [
        (Vec::new(), "has 0"),
        (many, "has 33"),
        (set(&["a", "a2", "a"], 6, 1), "\"a\" twice"),
        (large.collect(), "has 1025"),
        (set(&["a", "a2"], 6, ATTEMPT_DRAWN), "numbered attempt"),
        (set(&["a", "a\n"], 6, 1), "control characters"),
        (set(&["a", "b"], 6, 1), "may not lock \"b\""),
    ] {
        let session = OpenSession::new(SessionId(6), 60_000, "");
        let refusal = alice.claim_all(Some(session), claims, Until::Queued).await.unwrap_err().to_string();
        assert!(refusal.contains(cause), "{refusal}");
    }
    assert_eq!(queues.cluster.fake.batches(), before);
}

#[tokio::test]
async fn waiters_requeue_until_the_highest_priority_is_next() {
    let queues = Queues::new();
    queues.put(set(&["e"], 1, 1));
    let _low = queues.ask(candidate(2, 1, 1));
    queues.reach("e", &[1, 2]).await;
    let _equal = queues.ask(candidate(3, 1, 1));
    queues.reach("e", &[1, 2, 3]).await;
    let best = queues.ask(candidate(4, 9, 1));
    queues.reach("e", &[1, 4, 2, 3]).await;
    queues.release("e", 1);
    assert_eq!(ended(best).await.unwrap()[0].token, queues.token("e", 4));
    assert!(queues.token("e", 2) > queues.token("e", 4));
}

#[tokio::test]
async fn a_requeue_with_an_unknown_outcome_reports_no_grant() {
    let queues = Queues::new();
    queues.put(set(&["e"], 1, 1));
    let low = queues.ask(candidate(2, 1, 1));
    queues.reach("e", &[1, 2]).await;
    queues.cluster.fake.lose_answer(false);
    queues.put(candidate(3, 9, 1));
    assert_eq!(ended(low).await, Err(ReadError::NoLeader.into()));
    queues.reach("e", &[1, 2, 3]).await;
}

#[tokio::test]
async fn both_copies_of_a_request_follow_their_claim_to_the_back() {
    let queues = Queues::new();
    queues.put(set(&["e"], 1, 1));
    let copies = [(); 2].map(|()| queues.ask(candidate(2, 1, 1)));
    queues.reach("e", &[1, 2]).await;
    queues.put(candidate(3, 9, 1));
    queues.reach("e", &[1, 3, 2]).await;
    queues.release("e", 1);
    queues.release("e", 3);
    for copy in copies {
        assert_eq!(ended(copy).await.unwrap(), queues.claims("e"));
    }
}

#[tokio::test]
async fn a_late_requeue_moves_no_leader() {
    let queues = Queues::new();
    let won = ended(queues.ask(candidate(2, 1, 1))).await.unwrap();
    queues.cluster.proposer.propose(super::order::requeue(&candidate(2, 1, 1))).await.unwrap();
    assert_eq!(queues.claims("e"), won);
}

#[tokio::test(start_paused = true)]
async fn a_successor_must_outrank_the_leader_for_the_whole_time() {
    let (queues, after) = (Queues::new(), Duration::from_secs(30));
    queues.put([candidate(1, 5, 1), candidate(2, 5, 1)].concat());
    let token = queues.token("e", 1);
    let mut successor = queues.service.await_successor("e".into(), token, after);
    assert!(timeout(after * 2, &mut successor).await.is_err(), "an equal priority doesn't outrank");
    queues.release("e", 2);
    queues.put([candidate(3, 6, 1), candidate(4, 6, 1)].concat());
    assert!(timeout(after * 2 / 3, &mut successor).await.is_err());
    queues.release("e", 3);
    assert!(timeout(after * 2 / 3, &mut successor).await.is_err(), "the time starts again");
    assert_eq!(timeout(after, successor).await.unwrap().unwrap().session, SessionId(4));

    queues.release("e", 1);
    let stale = queues.service.await_successor("e".into(), token, after).await;
    assert_eq!(stale, Err(Refusal::TokenStale { token }.into()));
}

#[tokio::test(start_paused = true)]
async fn short_terms_delay_the_next_hand_over_more_and_more() {
    for (terms_s, pause_s) in [(&[1][..], 0), (&[1; 2], 10), (&[1; 4], 40), (&[1; 40], 900), (&[1, 1, 1, 60], 0)] {
        let (queues, began) = (Queues::new(), tokio::time::Instant::now());
        for term_s in terms_s {
            queues.favourite_leads(Duration::from_secs(*term_s));
        }
        queues.put([candidate(1, 1, 1), candidate(2, 9, 1)].concat());
        queues.service.await_successor("e".into(), queues.token("e", 1), Duration::ZERO).await.unwrap();
        assert_eq!(began.elapsed().as_secs(), pause_s, "after {terms_s:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_steps_back_only_after_the_pause() {
    let queues = Queues::new();
    queues.favourite_leads(Duration::ZERO);
    queues.favourite_leads(Duration::ZERO);
    queues.put(set(&["e"], 1, 1));
    let _healthy = queues.ask(candidate(2, 1, 1));
    queues.reach("e", &[1, 2]).await;
    queues.put(candidate(3, 9, 1));
    sleep(Duration::from_secs(9)).await;
    queues.reach("e", &[1, 2, 3]).await;
    queues.reach("e", &[1, 3, 2]).await;
}
