//! Tests of the lanes that transactions take.

use std::time::Duration;

use ringfence_core::{Claim, Command, Delete, Op, Put, Reply, SessionId, SetEnd, Span, Txn, levels::LEVEL_ETCD};
use ringfence_replica::Replica;
use tokio::time::sleep;

use super::lanes::Kind;
use crate::fake::*;

#[test]
fn a_transaction_that_only_changes_expiry_times_overtakes_puts() {
    let kind = |then: Vec<Op>| Kind::of(&[txn(then).into()], &Replica::new());
    let (end, put) = (Op::End(SetEnd { key: "a".into(), after_ms: Some(1) }), Op::Put(Put::new("b", "")));
    let nested = |op: &Op| Op::Txn(Txn { then: vec![op.clone()], ..Txn::default() });
    assert_eq!([kind(vec![end.clone()]), kind(vec![nested(&end)])], [Kind::Claim; 2]);
    assert_eq!([kind(vec![nested(&put)]), kind(vec![end, put]), kind(Vec::new())], [Kind::Data; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_release_waits_with_the_claims_and_never_with_puts() {
    let cluster = fake_cluster(ME, 0);
    let claim = |name: &'static str| Command::Claim(Claim::new(name, SessionId(7)));
    let delete = |key| txn([Op::Delete(Delete { release_claims: true, ..Delete::new(Span::Key(key)) })]);
    let replies = cluster.apply([Command::RaiseLevel { level: LEVEL_ETCD }, open(7, 10_000), claim("held")]);
    let Reply::Claimed(owner) = &replies[2] else { panic!("{replies:?}") };
    let (release, other) = (delete(owner.key.clone()), delete("key".into()));
    // The first two requests are overdue, so that the others queue.
    for request in [claim("a"), put("key"), release.clone(), other.clone(), claim("b"), put("key")] {
        cluster.spawn(request);
        sleep(Duration::from_millis(60)).await;
    }
    cluster.fake.proposal_permits.add_permits(100);
    sleep(Duration::from_millis(100)).await;
    let entries: Vec<_> = cluster.fake.entries.lock().iter().map(|entry| entry.requests.clone()).collect();
    for together in [[release, claim("b")], [other, put("key")]] {
        assert!(entries.contains(&entry(0, together).requests), "{entries:?}");
    }
}
