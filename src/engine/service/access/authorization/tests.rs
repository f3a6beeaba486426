//! Tests authorization against a small model, and the effect of rule changes on running requests.

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use ringfence_core::{
    Claim, Command, Compare, Delete, Op, Put, PutClaim, Refusal, Relation, RequestId, SessionId, Span, Target, Txn,
    access::AccessChange,
    query::{Range, Select},
};
use tokio::time::timeout;

use super::{Guarded, Lasting, Need, Principal};
use crate::{
    Freshness, ServiceError,
    fake::*,
    watch::{Begin, End, Filter, Mailbox, Step},
};

#[track_caller]
fn forbidden<T>(answer: Result<T, ServiceError>) {
    let error = answer.err();
    assert!(matches!(error, Some(ServiceError::Forbidden { .. })), "{error:?}");
}

/// The reference model: a rule is a key prefix and a verb. A request is allowed if every (key,
/// verb) pair that it touches matches some rule. A key that ends in `*` stands for a whole prefix.
/// A single rule must cover that prefix: in this test, several rules never combine to cover one.
fn model(rules: &[(String, char)], touched: &[(String, char)]) -> bool {
    touched.iter().all(|(keys, verb)| {
        let keys = keys.trim_end_matches('*');
        rules.iter().any(|(prefix, allowed)| allowed == verb && keys.starts_with(prefix.as_str()))
    })
}

/// Generates a random operation, and records the keys that it touches.
fn part(random: &mut SmallRng, depth: usize, touched: &mut Vec<(String, char)>) -> Op {
    let key: String = (0..random.random_range(1..4)).map(|_| if random.random() { 'a' } else { 'b' }).collect();
    let bytes = Bytes::from(key.clone());
    let mut touch = |keys: String, verb| touched.push((keys, verb));
    match random.random_range(0..if depth == 0 { 6 } else { 8 }) {
        0 => {
            touch(key, 'w');
            Op::Put(Put::new(bytes, "v"))
        }
        1 => {
            touch(format!("{key}*"), 'w');
            touch(format!("{key}*"), 'r');
            Op::Put(Put { sequential: true, prev: true, ..Put::new(bytes, "v") })
        }
        2 => {
            // The lock's name is the part of the key before the last slash.
            touch(key.clone(), 'l');
            Op::Put(Put { claim: PutClaim::Join, ..Put::new(format!("{key}/c"), "v") })
        }
        3 => {
            touch(format!("{key}*"), 'w');
            Op::Delete(Delete::new(Span::Prefix(bytes)))
        }
        4 => {
            touch(key.clone(), 'w');
            touch(key, 'r');
            Op::Delete(Delete { prev: true, release_claims: true, ..Delete::new(Span::Key(bytes)) })
        }
        5 => {
            touch(format!("{key}*"), 'r');
            Op::Range(Range::new(Select::Span(Span::Prefix(bytes))))
        }
        _ => {
            touch(key, 'r');
            let compare = vec![Compare::new(bytes, Relation::Equal, Target::Version(0))];
            let then = vec![part(random, depth - 1, touched)];
            let otherwise = vec![part(random, depth - 1, touched)];
            Op::Txn(Txn { compare, then, otherwise })
        }
    }
}

#[tokio::test]
async fn random_requests_are_authorized_as_in_the_model() {
    let (cluster, by) = enforcing(Vec::new());
    let alice = by("alice");
    let (mut random, mut allowed) = (SmallRng::seed_from_u64(1), 0);
    for _ in 0..300 {
        let count = random.random_range(0..7);
        let mut draw = |from: &[&str]| from[random.random_range(0..from.len())].to_owned();
        let rules: Vec<_> =
            (0..count).map(|_| (draw(&["", "a", "b", "ab"]), draw(&["r", "w", "l"]).remove(0))).collect();
        let stated = rules.iter().map(|(prefix, verb)| rule(prefix, &verb.to_string()));
        cluster.apply([role("some", stated.collect())]);
        for _ in 0..20 {
            let mut touched = Vec::new();
            let then: Vec<_> = (0..random.random_range(1..3)).map(|_| part(&mut random, 2, &mut touched)).collect();
            let command = txn(then);
            let expected = model(&rules, &touched);
            assert_eq!(alice.check_locally(&command).is_ok(), expected, "{rules:?}: {command:?}");
            allowed += usize::from(expected);
        }
    }
    assert!((500..5500).contains(&allowed), "{allowed} of 6000 allowed: too one-sided for a useful test");
}

#[tokio::test]
async fn every_service_call_checks_permissions() {
    let (_cluster, by) = enforcing(vec![rule("a/", "rwl")]);
    let [alice, root, service] = ["alice", "root", ""].map(&by);
    alice.write(put("a/1"), None).await.unwrap();
    forbidden(alice.write(put("b"), None).await);
    forbidden(service.write(put("a/1"), None).await);
    root.write(put("b"), None).await.unwrap();

    let range = |prefix: &'static str| Range::new(Select::Span(Span::Prefix(prefix.into())));
    assert_eq!(alice.read_range(range("a/"), Freshness::AtLeast(0)).await.unwrap().0.count, 1);
    forbidden(alice.read_range(range(""), Freshness::Linearizable).await);
    forbidden(alice.look(&range("b")));
    forbidden(alice.whole_state().await);
    forbidden(alice.applied_state().await);
    forbidden(alice.administer().await);
    forbidden(alice.change_access(|_| Ok(AccessChange::Enforce(false))).await);

    let id = alice.open_session(10_000, String::new(), None).await.unwrap();
    forbidden(service.open_session(10_000, String::new(), None).await);
    assert_eq!(alice.renew(vec![id]).await.unwrap(), [Some(10_000)]);
    let foreign = ServiceError::Refused(Refusal::SessionForeign(id));
    assert_eq!(by("bob").renew(vec![id]).await, Err(foreign.clone()));
    assert_eq!(by("bob").write(Command::CloseSession { id }, None).await, Err(foreign));
    let claim = |name: &'static str| Claim::new(name, id);
    forbidden(alice.claim(claim("b"), None).await);
    assert!(alice.claim(claim("a/l"), None).await.unwrap().owner);
    root.write(Command::CloseSession { id }, None).await.unwrap();
}

#[tokio::test]
async fn watches_and_waits_end_when_the_rules_forbid_them() {
    let (cluster, by) = enforcing(vec![rule("a/", "rwl")]);
    let alice = by("alice");
    for id in [1, 2] {
        alice.write(open(id, 60_000), None).await.unwrap();
    }
    let claim = |session| Claim::new("a/l", SessionId(session));
    assert!(alice.claim(claim(1), None).await.unwrap().owner);
    let waiting = tokio::spawn({
        let alice = alice.clone();
        async move { alice.claim(claim(2), None).await }
    });
    let filter = Filter { span: Span::Prefix("a/".into()), no_put: false, no_delete: false, prev_kv: false };
    let (mailbox, outbox) = (Mailbox::default(), alice.outbox());
    let mut watching = alice.watch(filter.clone(), Begin::Next, &mailbox, 1).await.unwrap();
    alice.write(put("a/1"), None).await.unwrap();
    assert!(matches!(watching.step(&outbox).await, Step::Events(_)));
    alice.write(put("a/2"), None).await.unwrap();

    cluster.apply([role("some", Vec::new())]);
    assert!(
        matches!(watching.step(&outbox).await, Step::Over(End::Forbidden)),
        "not even events that were already queued"
    );
    forbidden(timeout(PATIENCE, waiting).await.unwrap().unwrap());
    assert!(alice.watch(filter, Begin::Next, &mailbox, 2).await.is_err());
}

#[tokio::test]
async fn a_change_of_other_rules_leaves_a_request_whose_token_has_expired() {
    let (cluster, by) = enforcing(vec![rule("a/", "r")]);
    let expired = Principal::of_issuer("alice", 1, 0, Box::new(|| Ok(())));
    let mut right = Lasting::new(by("alice").member(), &expired, Need::Read(Span::Prefix("a/".into())));
    cluster.apply([role("other", Vec::new())]);
    right.check().unwrap();
    cluster.apply([role("some", Vec::new())]);
    forbidden(right.check());
}

#[tokio::test]
async fn a_write_is_checked_again_if_the_rules_change_in_flight() {
    let (cluster, by) = enforcing(vec![rule("a", "w")]);
    let alice = by("alice");
    alice.write(put("a"), None).await.unwrap();
    // Hold the write in flight while the rules change. In the first round the new rules allow the
    // write, and in the second they forbid it.
    for (rules, allowed) in [(vec![rule("a", "wr")], true), (vec![rule("b", "w")], false)] {
        let permits = cluster.fake.proposal_permits.forget_permits(usize::MAX);
        let alice = alice.clone();
        let write = tokio::spawn(async move { alice.write(put("a"), None).await });
        settle().await;
        cluster.apply([role("some", rules)]);
        cluster.fake.proposal_permits.add_permits(permits);
        assert_eq!(write.await.unwrap().is_ok(), allowed);
    }
}

/// A client must not see a refusal if an earlier attempt of its write was applied.
#[tokio::test]
async fn a_write_is_checked_again_if_the_first_rules_arrive_in_flight() {
    for (key, allowed) in [("a", true), ("b", false)] {
        let (cluster, service) = service_at(2);
        let alice = service.for_principal(Principal::named("alice"));
        let permits = cluster.fake.proposal_permits.forget_permits(usize::MAX);
        let write = tokio::spawn(async move { alice.write(put(key), None).await });
        settle().await;
        cluster.enforce(vec![rule("a", "w")]);
        cluster.fake.proposal_permits.add_permits(permits);
        let written = write.await.unwrap();
        if allowed { drop(written.unwrap()) } else { forbidden(written) }
    }
}

#[tokio::test]
async fn a_retry_of_an_applied_write_gets_its_reply_after_revocation() {
    let (cluster, by) = enforcing(vec![rule("a", "w")]);
    let [alice, bob] = ["alice", "bob"].map(by);
    let session = alice.open_session(10_000, String::new(), None).await.unwrap();
    let id = |sequence| Some(RequestId { session, sequence });
    let done = alice.write(put("a"), id(1)).await.unwrap();
    cluster.apply([role("some", vec![rule("b", "w")])]);
    let entries = cluster.fake.entries.lock().len();
    assert_eq!(alice.write(put("a"), id(1)).await.unwrap(), done);
    for (caller, command, id) in
        [(&alice, put("a"), id(2)), (&alice, put("a/1"), id(1)), (&alice, put("a"), None), (&bob, put("a"), id(1))]
    {
        forbidden(caller.write(command, id).await);
    }
    assert_eq!(cluster.fake.entries.lock().len(), entries, "no refused write reached the log");
}

#[tokio::test]
async fn a_deletion_releases_only_claims_that_its_caller_may_release() {
    let (_cluster, by) = enforcing(vec![rule("", "w"), rule("a", "l")]);
    let [alice, root] = ["alice", "root"].map(by);
    let session = root.open_session(10_000, String::new(), None).await.unwrap();
    for (name, may) in [("a", true), ("b", false)] {
        let key = root.claim(Claim { only_if_free: true, ..Claim::new(name, session) }, None).await.unwrap().key;
        let delete = Delete { release_claims: true, ..Delete::new(Span::Key(key)) };
        match alice.write(txn([Op::Delete(delete)]), None).await {
            Ok(_) => assert!(may),
            Err(error) => assert!(!may && matches!(error, ServiceError::Refused(Refusal::KeyIsClaim(_))), "{error:?}"),
        }
    }
}

#[tokio::test]
async fn without_rules_requests_stay_readable_by_older_members() {
    let (cluster, service) = service_at(2);
    let alice = service.for_principal(Principal::named("alice"));
    let session = alice.open_session(10_000, String::new(), None).await.unwrap();
    service.write(put("a"), Some(RequestId { session, sequence: 1 })).await.unwrap();
    let entries = cluster.fake.entries.lock();
    let requests = entries.iter().flat_map(|entry| &entry.requests);
    assert!(requests.skip(1).all(|request| request.level() == 0), "{entries:?}");
}

/// A protocol can combine queries into one.
#[test]
fn combined_queries_need_the_permissions_of_each() {
    let range = |key: &'static str| Range::new(Select::Span(Span::Key(key.into())));
    assert_eq!((range("a"), range("b")).needs(), [range("a").needs(), range("b").needs()].concat());
}
