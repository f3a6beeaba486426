//! Tests authorization against a small model, and the effect of rule changes on running requests.

use std::time::Duration;

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use ringfence_core::{
    Claim, Command, Compare, Delete, Entry, Op, OpenSession, Put, PutClaim, Refusal, Relation, RequestId, SessionId,
    Span, Target, Txn,
    access::{AccessChange, Rights, Role, Rule, User},
    query::{Range, Select},
};
use tokio::time::timeout;

use super::{Guarded, Principal};
use crate::{
    Callers, Freshness, Headers, Member, Service, ServiceError,
    access::audit::Trail,
    proposer::fake::{FakeCluster, ME, fake_cluster},
    watch::{Begin, End, Filter, Hub, Mailbox, Step},
};

/// Builds the anonymous caller's service on this fake cluster.
pub fn service_in(cluster: &FakeCluster, trail: Option<Trail>) -> Service {
    let FakeCluster { fake, proposer, reader, stopping } = cluster;
    let (hub, headers) = (Hub::new(fake.replica.clone()), Headers::new(1, 1, fake.clone(), fake.replica.clone()));
    let member = Member::new(proposer.clone(), reader.clone(), hub, headers, stopping.clone());
    Callers::new(
        member,
        Default::default(),
        trail,
        #[cfg(not(madsim))]
        Default::default(),
    )
    .anonymous()
    .clone()
}

pub fn service() -> (FakeCluster, Service) {
    audited_service(None)
}

pub fn audited_service(trail: Option<Trail>) -> (FakeCluster, Service) {
    let cluster = fake_cluster(ME, 1 << 20);
    let service = service_in(&cluster, trail);
    apply(&cluster, vec![Command::RaiseLevel { level: 2 }]);
    (cluster, service)
}

pub fn apply(cluster: &FakeCluster, commands: Vec<Command>) {
    let requests = commands.into_iter().map(Into::into).collect();
    let replies = cluster.fake.apply(&Entry { requests, ..Entry::default() });
    assert!(replies.iter().all(Result::is_ok), "{replies:?}");
}

/// Lets all runnable tasks run.
pub async fn settle() {
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
}

fn user(name: &str, role: &str) -> Command {
    let roles = vec![role.to_owned()];
    Command::ChangeAccess(AccessChange::PutUser(User { name: name.to_owned(), password: Bytes::new(), roles }))
}

pub fn role(name: &str, rules: Vec<Rule>) -> Command {
    Command::ChangeAccess(AccessChange::PutRole(Role { name: name.to_owned(), rules }))
}

/// Enforces rules under which root may do everything, and alice may do what `rules` allow.
pub fn enforce(cluster: &FakeCluster, rules: Vec<Rule>) {
    let all =
        Rule { span: Span::From(Bytes::new()), rights: Rights { read: true, write: true, lock: true, admin: true } };
    let enforce = Command::ChangeAccess(AccessChange::Enforce(true));
    apply(
        cluster,
        vec![role("all", vec![all]), role("some", rules), user("root", "all"), user("alice", "some"), enforce],
    );
}

pub fn rule(prefix: &'static str, verbs: &str) -> Rule {
    let has = |verb| verbs.contains(verb);
    let rights = Rights { read: has('r'), write: has('w'), lock: has('l'), admin: false };
    Rule { span: Span::Prefix(prefix.into()), rights }
}

fn put(key: &'static str) -> Command {
    Command::Txn(Txn { then: vec![Op::Put(Put::new(key, "v"))], ..Txn::default() })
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
    let (cluster, service) = service();
    enforce(&cluster, Vec::new());
    let alice = service.for_principal(Principal::named("alice"));
    let (mut random, mut allowed) = (SmallRng::seed_from_u64(1), 0);
    for _ in 0..300 {
        let rules: Vec<(String, char)> = (0..random.random_range(0..7))
            .map(|_| {
                (["", "a", "b", "ab"][random.random_range(0..4)].to_owned(), ['r', 'w', 'l'][random.random_range(0..3)])
            })
            .collect();
        let stated = rules.iter().map(|(prefix, verb)| {
            let span = Span::Prefix(prefix.clone().into());
            Rule { span, rights: Rights { read: *verb == 'r', write: *verb == 'w', lock: *verb == 'l', admin: false } }
        });
        apply(&cluster, vec![role("some", stated.collect())]);
        for _ in 0..20 {
            let mut touched = Vec::new();
            let then = (0..random.random_range(1..3)).map(|_| part(&mut random, 2, &mut touched)).collect();
            let command = Command::Txn(Txn { then, ..Txn::default() });
            let expected = model(&rules, &touched);
            assert_eq!(alice.check_locally(&command).is_ok(), expected, "{rules:?}: {command:?}");
            allowed += usize::from(expected);
        }
    }
    assert!((500..5500).contains(&allowed), "{allowed} of 6000 allowed: too one-sided for a useful test");
}

#[tokio::test]
async fn every_service_call_checks_permissions() {
    let (cluster, service) = service();
    enforce(&cluster, vec![rule("a/", "rwl")]);
    let (alice, root) =
        (service.for_principal(Principal::named("alice")), service.for_principal(Principal::named("root")));
    let forbidden = |error: ServiceError| assert!(matches!(error, ServiceError::Forbidden { .. }), "{error:?}");
    alice.write(put("a/1"), None).await.unwrap();
    forbidden(alice.write(put("b"), None).await.unwrap_err());
    forbidden(service.write(put("a/1"), None).await.unwrap_err());
    root.write(put("b"), None).await.unwrap();

    let range = |prefix: &'static str| Range::new(Select::Span(Span::Prefix(prefix.into())));
    assert_eq!(alice.read_range(range("a/"), Freshness::AtLeast(0)).await.unwrap().0.count, 1);
    forbidden(alice.read_range(range(""), Freshness::Linearizable).await.unwrap_err());
    forbidden(alice.look(&range("b")).unwrap_err());
    forbidden(alice.whole_state().await.map(drop).unwrap_err());
    forbidden(alice.applied_state().await.map(drop).unwrap_err());
    forbidden(alice.administer().await.unwrap_err());
    forbidden(alice.change_access(|_| Ok(AccessChange::Enforce(false))).await.unwrap_err());

    let id = alice.open_session(10_000, String::new(), None).await.unwrap();
    forbidden(service.open_session(10_000, String::new(), None).await.unwrap_err());
    assert_eq!(alice.renew(vec![id]).await.unwrap(), [Some(10_000)]);
    let foreign = ServiceError::Refused(Refusal::SessionForeign(id));
    let stranger = service.for_principal(Principal::named("bob"));
    assert_eq!(stranger.renew(vec![id]).await, Err(foreign.clone()));
    assert_eq!(stranger.write(Command::CloseSession { id }, None).await, Err(foreign));
    let claim = |name: &'static str| Claim::new(name, id);
    forbidden(alice.claim(claim("b"), None).await.unwrap_err());
    assert!(alice.claim(claim("a/l"), None).await.unwrap().owner);
    root.write(Command::CloseSession { id }, None).await.unwrap();
}

#[tokio::test]
async fn watches_and_waits_end_when_the_rules_forbid_them() {
    let (cluster, service) = service();
    enforce(&cluster, vec![rule("a/", "rwl")]);
    let alice = service.for_principal(Principal::named("alice"));
    let open = |id| {
        Command::OpenSession(OpenSession {
            principal: "alice".to_owned(),
            ..OpenSession::new(SessionId(id), 60_000, "")
        })
    };
    for id in [1, 2] {
        alice.write(open(id), None).await.unwrap();
    }
    let claim = |session| Claim::new("a/l", SessionId(session));
    assert!(alice.claim(claim(1), None).await.unwrap().owner);
    let waiting = tokio::spawn({
        let alice = alice.clone();
        async move { alice.claim(claim(2), None).await }
    });
    let filter = Filter { span: Span::Prefix("a/".into()), no_put: false, no_delete: false, prev_kv: false };
    let mailbox = Mailbox::default();
    let mut watching = alice.watch(filter.clone(), Begin::Next, &mailbox, 1).await.unwrap();
    alice.write(put("a/1"), None).await.unwrap();
    assert!(matches!(watching.step(), Step::Events(_)));
    alice.write(put("a/2"), None).await.unwrap();

    apply(&cluster, vec![role("some", Vec::new())]);
    assert!(matches!(watching.step(), Step::Over(End::Forbidden)), "not even events that were already queued");
    let ended = timeout(Duration::from_secs(60), waiting).await.unwrap().unwrap();
    assert!(matches!(ended, Err(ServiceError::Forbidden { .. })), "{ended:?}");
    assert!(alice.watch(filter, Begin::Next, &mailbox, 2).await.is_err());
}

#[tokio::test]
async fn a_write_is_checked_again_if_the_rules_change_in_flight() {
    let (cluster, service) = service();
    enforce(&cluster, vec![rule("a", "w")]);
    let alice = service.for_principal(Principal::named("alice"));
    alice.write(put("a"), None).await.unwrap();
    // Hold the write in flight while the rules change. In the first round the new rules allow the
    // write, and in the second they forbid it.
    for (rules, allowed) in [(vec![rule("a", "wr")], true), (vec![rule("b", "w")], false)] {
        let permits = cluster.fake.proposal_permits.forget_permits(usize::MAX);
        let write = tokio::spawn({
            let alice = alice.clone();
            async move { alice.write(put("a"), None).await }
        });
        settle().await;
        apply(&cluster, vec![role("some", rules)]);
        cluster.fake.proposal_permits.add_permits(permits);
        assert_eq!(write.await.unwrap().is_ok(), allowed);
    }
}

/// A client must not see a refusal if an earlier attempt of its write was applied.
#[tokio::test]
async fn a_write_is_checked_again_if_the_first_rules_arrive_in_flight() {
    for (key, allowed) in [("a", true), ("b", false)] {
        let (cluster, service) = service();
        let alice = service.for_principal(Principal::named("alice"));
        let permits = cluster.fake.proposal_permits.forget_permits(usize::MAX);
        let write = tokio::spawn(async move { alice.write(put(key), None).await });
        settle().await;
        enforce(&cluster, vec![rule("a", "w")]);
        cluster.fake.proposal_permits.add_permits(permits);
        let written = write.await.unwrap();
        match written {
            Ok(_) => assert!(allowed),
            Err(error) => assert!(!allowed && matches!(error, ServiceError::Forbidden { .. }), "{error:?}"),
        }
    }
}

#[tokio::test]
async fn a_retry_of_an_applied_write_gets_its_reply_after_revocation() {
    let (cluster, service) = service();
    enforce(&cluster, vec![rule("a", "w")]);
    let [alice, bob] = ["alice", "bob"].map(|name| service.for_principal(Principal::named(name)));
    let session = alice.open_session(10_000, String::new(), None).await.unwrap();
    let id = |sequence| Some(RequestId { session, sequence });
    let done = alice.write(put("a"), id(1)).await.unwrap();
    apply(&cluster, vec![role("some", vec![rule("b", "w")])]);
    let entries = cluster.fake.entries.lock().len();
    assert_eq!(alice.write(put("a"), id(1)).await.unwrap(), done);
    for (caller, command, id) in
        [(&alice, put("a"), id(2)), (&alice, put("a/1"), id(1)), (&alice, put("a"), None), (&bob, put("a"), id(1))]
    {
        let refused = caller.write(command, id).await.unwrap_err();
        assert!(matches!(refused, ServiceError::Forbidden { .. }), "{refused:?}");
    }
    assert_eq!(cluster.fake.entries.lock().len(), entries, "no refused write reached the log");
}

#[tokio::test]
async fn a_deletion_releases_only_claims_that_its_caller_may_release() {
    let (cluster, service) = service();
    enforce(&cluster, vec![rule("", "w"), rule("a", "l")]);
    let [alice, root] = ["alice", "root"].map(|name| service.for_principal(Principal::named(name)));
    let session = root.open_session(10_000, String::new(), None).await.unwrap();
    for (name, may) in [("a", true), ("b", false)] {
        let key = root.claim(Claim { only_if_free: true, ..Claim::new(name, session) }, None).await.unwrap().key;
        let delete = Delete { release_claims: true, ..Delete::new(Span::Key(key)) };
        let deleted = alice.write(Command::Txn(Txn { then: vec![Op::Delete(delete)], ..Txn::default() }), None).await;
        match deleted {
            Ok(_) => assert!(may),
            Err(error) => assert!(!may && matches!(error, ServiceError::Refused(Refusal::KeyIsClaim(_))), "{error:?}"),
        }
    }
}

#[tokio::test]
async fn without_rules_requests_stay_readable_by_older_members() {
    let (cluster, service) = service();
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
