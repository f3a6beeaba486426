//! Tests the permissions that locks and ZooKeeper's keys need.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use bytes::Bytes;
use ringfence_core::{
    Caller, Command, Compare, Op, Put, PutClaim, Relation, Request, Span, Target, Txn,
    access::Rule,
    tree::{Action, Tree, TreeOp},
};

use super::{Guarded, Lasting, Need, Principal, everything};
use crate::fake::*;

fn key(key: &'static str) -> Span {
    Span::Key(key.into())
}

fn found_tree(cluster: &FakeCluster) {
    let ops = vec![TreeOp { path: "/".into(), action: Action::Found }];
    let found = Command::Tree(Tree { ops, ..Tree::default() });
    let by = Some(Caller::new("root", cluster.fake.replica.rules().rules));
    cluster.apply([Request { by, ..found.into() }]);
}

#[test]
fn only_a_span_that_touches_the_tree_needs_all_keys() {
    let between = |start: &'static str, end: &'static str| Span::Between { start: start.into(), end: end.into() };
    for (span, touches) in [
        (key("zk/a"), true),
        (key("zka"), false),
        (Span::Prefix("z".into()), true),
        (Span::From("zk/a".into()), true),
        (between("a", "zk"), false),
        (between("zk!", "zk/"), false),
        (Span::From("zk0".into()), false),
    ] {
        assert_eq!(Need::Read(span.clone()).past_acls(), touches.then(|| Need::Read(everything())), "{span:?}");
        assert_eq!(Need::Write(span.clone()).past_acls(), touches.then(|| Need::Write(everything())), "{span:?}");
    }
}

#[test]
fn a_comparison_needs_only_the_right_to_what_it_reveals() {
    for (target, need) in [
        (Target::Holds(1), Need::See(key("a"))),
        (Target::Value(Bytes::new()), Need::Read(key("a"))),
        (Target::Version(1), Need::ReadWithinAcls(key("a"))),
    ] {
        let compare = vec![Compare::new("a".into(), Relation::Equal, target)];
        assert_eq!(Command::Txn(Txn { compare, ..Txn::default() }).needs(), [need]);
    }
}

#[test]
fn a_put_that_joins_a_queue_needs_the_lock_of_that_name() {
    let join = Put { claim: PutClaim::Join, ..Put::new("a/b/claim", "") };
    assert_eq!(txn([Op::Put(join)]).needs(), [Need::Lock(key("a/b"))]);
}

#[tokio::test]
async fn a_reader_or_a_locker_may_see_a_lock() {
    let (cluster, _by) = enforcing(vec![rule("read", "r"), rule("lock", "l"), rule("write", "w")]);
    let sees = |name| Principal::named("alice").has(&cluster.fake.replica, &Need::See(key(name)));
    assert_eq!(["read", "lock", "write"].map(sees), [true, true, false]);
}

#[tokio::test]
async fn the_trees_keys_need_the_right_on_all_keys_once_it_is_founded() {
    let (cluster, _by) = enforcing(vec![rule("zk/", "w"), Rule { span: everything(), ..rule("", "r") }]);
    let may = |need| Principal::named("alice").authorize(&cluster.fake.replica, &[need]).is_ok();
    assert!(may(Need::Write(key("zk/a"))));
    found_tree(&cluster);
    assert!(!may(Need::Write(key("zk/a"))));
    assert!(may(Need::WriteWithinAcls(key("zk/a"))) && may(Need::Read(key("zk/a"))));
}

#[tokio::test]
async fn a_lasting_permission_is_checked_again_once_when_the_tree_is_founded() {
    let (cluster, by) = enforcing(vec![rule("zk/", "r")]);
    let checks = Arc::new(AtomicUsize::new(0));
    let lasting = |name, watched| {
        let counted = checks.clone();
        let recheck = move || {
            counted.fetch_add(1, Ordering::Relaxed);
            Ok(())
        };
        let principal = Principal::of_issuer(name, u64::MAX, 0, Box::new(recheck));
        let mut lasting = Lasting::new(by(name).member(), &principal, Need::Read(key(watched)));
        lasting.check().unwrap();
        lasting
    };
    let [mut narrow, mut wide, mut elsewhere] =
        [lasting("alice", "zk/a"), lasting("root", "zk/a"), lasting("root", "a")];
    found_tree(&cluster);
    narrow.check().unwrap_err();
    checks.store(0, Ordering::Relaxed);
    for _ in 0..3 {
        wide.check().and(elsewhere.check()).unwrap();
    }
    assert_eq!(checks.load(Ordering::Relaxed), 1);
}
