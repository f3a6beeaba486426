use bytes::Bytes;
use ringfence_core::{
    Compare, Delete, KeyVersion, Op, OpReply, Put, PutEnd, Relation, Span, Target, Txn, TxnReply,
    query::{Range, RangeAnswer, Select, Sort},
};

use super::{super::hand::*, check};
use crate::history::*;

fn kept(key: &str, value: &str, made: u64, written: u64, version: u64) -> KeyVersion {
    KeyVersion {
        key: Bytes::from(key.to_owned()),
        value: Bytes::from(value.to_owned()),
        create_revision: made,
        mod_revision: written,
        version,
        ..KeyVersion::default()
    }
}

fn entry(versions: &[KeyVersion]) -> Entry {
    let changes = versions.iter().map(|kept| version(kept.mod_revision, &text(&kept.key), Some(&text(&kept.value))));
    Entry { changes: changes.collect(), versions: versions.to_vec(), ..Entry::default() }
}

/// Builds a history in which revision 1 writes `a` and `b`. Then the transaction runs, and revision
/// 2 writes the key versions in `second`.
fn asked(txn: Txn, ended: Ended, second: &[KeyVersion]) -> History {
    let list = vec![call(1, 15, 25, Action::Txn { txn }, ended)];
    let first = [kept("a", "x", 1, 1, 1), kept("b", "y", 1, 1, 1)];
    with_log(list, vec![(10, entry(&first)), (20, entry(second))])
}

fn put(key: &'static str, value: &'static str) -> Op {
    Op::Put(Put::new(key, value))
}

fn told(key: &'static str) -> OpReply {
    OpReply::Put { key: key.into(), prev: None }
}

fn reply(succeeded: bool, revision: u64, results: Vec<OpReply>) -> TxnReply {
    TxnReply { succeeded, revision, results }
}

/// Builds a transaction that writes `a` if the value of `a` is `x`. A nested transaction then
/// writes `b` under the same comparison.
fn nested() -> Txn {
    let is_x = || vec![Compare::new("a".into(), Relation::Equal, Target::Value("x".into()))];
    let inner = Txn { compare: is_x(), then: vec![put("b", "w")], otherwise: vec![put("b", "never")] };
    Txn { compare: is_x(), then: vec![put("a", "z"), Op::Txn(inner)], ..Txn::default() }
}

fn done() -> TxnReply {
    reply(true, 2, vec![told("a"), OpReply::Txn(reply(true, 2, vec![told("b")]))])
}

#[test]
fn all_comparisons_see_the_state_before_any_write() {
    let both = [kept("a", "z", 1, 2, 2), kept("b", "w", 1, 2, 2)];
    accepts(check, &asked(nested(), Ended::Ok(Answer::Txn(done())), &both));
    accepts(check, &asked(nested(), Ended::Unknown, &both));
    rejects(check, &asked(nested(), refused(), &both), "refused (refused), and done");
    let after = [kept("a", "z", 1, 2, 2), kept("b", "never", 1, 2, 2)];
    rejects(check, &asked(nested(), Ended::Unknown, &after), "b should be b=w");
    rejects(check, &asked(nested(), Ended::Unknown, &both[..1]), "left alone");
    let lied = reply(false, 2, done().results);
    rejects(check, &asked(nested(), Ended::Ok(Answer::Txn(lied)), &both), "comparisons held: true");
}

#[test]
fn a_kept_value_belongs_to_the_transaction_that_wrote_it() {
    let put_a = Txn { then: vec![put("a", "z")], ..Txn::default() };
    let mut history = asked(put_a, Ended::Unknown, &[kept("a", "z", 1, 2, 2)]);
    let again = [kept("a", "z", 1, 3, 3), kept("b", "new", 1, 3, 2)];
    history.entries.insert(3, entry(&again));
    accepts(check, &history);
}

#[test]
fn a_recreated_key_has_a_new_creation_revision() {
    let anew = || Txn { then: vec![Op::Put(Put { anew: true, ..Put::new("a", "z") })], ..Txn::default() };
    let answered = || Ended::Ok(Answer::Txn(reply(true, 2, vec![told("a")])));
    accepts(check, &asked(anew(), answered(), &[kept("a", "z", 2, 2, 1)]));
    rejects(check, &asked(anew(), answered(), &[kept("a", "z", 1, 2, 2)]), "made in 2");
}

#[test]
fn a_range_in_a_transaction_sees_its_writes_in_the_order_that_it_asks_for() {
    let select = Select::Span(Span::Prefix(Bytes::new()));
    let range = Range { sort: Sort::ModRevision, descending: true, limit: 1, ..Range::new(select) };
    let txn = || Txn { then: vec![put("a", "z"), Op::Range(range.clone())], ..Txn::default() };
    let written = kept("a", "z", 1, 2, 2);
    let answered = |keys: Vec<KeyVersion>| {
        let found = OpReply::Range(RangeAnswer { keys, more: true, count: 2 });
        Ended::Ok(Answer::Txn(reply(true, 2, vec![told("a"), found])))
    };
    accepts(check, &asked(txn(), answered(vec![written.clone()]), std::slice::from_ref(&written)));
    let old = vec![kept("b", "y", 1, 1, 1)];
    rejects(check, &asked(txn(), answered(old), &[written]), "it was told [b=y");
}

#[test]
fn ties_in_a_descending_range_are_ordered_by_key() {
    let select = Select::Span(Span::Prefix(Bytes::new()));
    let range = Range { sort: Sort::Version, descending: true, ..Range::new(select) };
    let txn = || Txn { then: vec![Op::Range(range.clone())], ..Txn::default() };
    let [a, b, c] = ["a", "b", "c"].map(|key| kept(key, "z", 2, 2, 1));
    let answered = |keys: [&KeyVersion; 3]| {
        let found = RangeAnswer { keys: keys.map(Clone::clone).to_vec(), more: false, count: 3 };
        Ended::Ok(Answer::Txn(reply(true, 2, vec![OpReply::Range(found)])))
    };
    let written = [a.clone(), b.clone(), c.clone()];
    accepts(check, &asked(txn(), answered([&a, &b, &c]), &written));
    accepts(check, &asked(txn(), answered([&c, &b, &a]), &written));
    rejects(check, &asked(txn(), answered([&b, &a, &c]), &written), "a range has");
}

#[test]
fn a_path_lists_each_child_once_and_nothing_deeper() {
    let txn = || Txn { then: vec![Op::Range(Range::new(Select::Children("p".into())))], ..Txn::default() };
    let written = [kept("p/a", "x", 2, 2, 1), kept("p/b/c", "y", 2, 2, 1), kept("p/b/d", "z", 2, 2, 1)];
    let path = KeyVersion { key: "p/b".into(), ..KeyVersion::default() };
    let answered = |keys: Vec<KeyVersion>| {
        let count = keys.len() as u64;
        let found = OpReply::Range(RangeAnswer { keys, more: false, count });
        Ended::Ok(Answer::Txn(reply(true, 2, vec![found])))
    };
    let mut history = asked(txn(), answered(vec![written[0].clone(), path.clone()]), &written);
    accepts(check, &history);
    history.calls[0].ended = answered(vec![written[0].clone(), path.clone(), path]);
    rejects(check, &history, "a range has");
}

#[test]
fn a_transaction_without_writes_is_checked_at_its_revision() {
    let delete = || Txn { then: vec![Op::Delete(Delete::new(Span::Key("c".into())))], ..Txn::default() };
    let told = |deleted| OpReply::Delete { deleted, prev: Vec::new() };
    let answered = |revision, deleted| Ended::Ok(Answer::Txn(reply(true, revision, vec![told(deleted)])));
    accepts(check, &asked(delete(), answered(1, 0), &[kept("c", "q", 2, 2, 1)]));
    rejects(check, &asked(delete(), answered(2, 0), &[kept("c", "q", 2, 2, 1)]), "it deleted 1");
    rejects(check, &asked(delete(), answered(3, 1), &[]), "no revision 3");
}

#[test]
fn a_key_must_expire_on_time() {
    let at = |clock_ms, entry| (clock_ms, Entry { clock_ms: Some(clock_ms), ..entry });
    let followed_by = |next| {
        let expiring = Op::Put(Put { end: PutEnd::AfterMs(50), ..Put::new("a", "x") });
        let compare = vec![Compare::new("a".into(), Relation::Equal, Target::End(150))];
        let txns = [
            Txn { then: vec![expiring], ..Txn::default() },
            Txn { compare, then: vec![put("b", "y")], otherwise: vec![put("b", "never")] },
        ];
        with_log(
            txns.map(|txn| call(1, 1, 2, Action::Txn { txn }, Ended::Unknown)).into(),
            vec![at(100, entry(&[kept("a", "x", 1, 1, 1)])), next],
        )
    };
    let (expired, wrote) = (|| changes(&[version(2, "a", None)]), |value| entry(&[kept("b", value, 2, 2, 1)]));
    accepts(check, &followed_by(at(150, expired())));
    rejects(check, &followed_by(at(149, expired())), "a expired at 149 ms");
    accepts(check, &followed_by(at(149, wrote("y"))));
    rejects(check, &followed_by(at(149, wrote("never"))), "b should be b=y");
    rejects(check, &followed_by(at(150, wrote("y"))), "a outlives its end");
}

#[test]
fn ties_must_ascend_from_level_3_on() {
    let (a, b) = (kept("a", "x", 1, 1, 1), kept("b", "y", 1, 1, 1));
    let listed = |level, keys: [&KeyVersion; 2]| {
        let range = Range { sort: Sort::Version, descending: true, ..Range::new(Select::Span(Span::From("a".into()))) };
        let answer = RangeAnswer { keys: keys.map(KeyVersion::clone).into(), count: 2, ..RangeAnswer::default() };
        let txn = Txn { then: vec![Op::Range(range)], ..Txn::default() };
        let mut history = asked(txn, Ended::Ok(Answer::Txn(reply(true, 1, vec![OpReply::Range(answer)]))), &[]);
        history.entries.insert(0, Entry { level: Some(level), ..Entry::default() });
        history
    };
    accepts(check, &listed(2, [&b, &a]));
    accepts(check, &listed(3, [&a, &b]));
    rejects(check, &listed(3, [&b, &a]), "a range has");
}
