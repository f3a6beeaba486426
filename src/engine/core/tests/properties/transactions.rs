//! Compares transactions with a model that runs them on a plain map.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use ringfence_core::query::{Range, ReadTxn, Select, Sort};
use ringfence_core::{
    Command, Compare, Entry, KeyVersion, Op, OpReply, Relation, Reply, Span, State, Target, Txn, TxnReply,
};

use crate::{all, level_2, replay, stats};

type Map = BTreeMap<Bytes, KeyVersion>;

pub fn contains(span: &Span, key: &Bytes) -> bool {
    match span {
        Span::Key(only) => key == only,
        Span::Between { start, end } => start <= key && key < end,
        Span::Prefix(prefix) => key.starts_with(prefix),
        Span::From(start) => start <= key,
    }
}

fn relates<T: Ord>(relation: Relation, one: T, other: T) -> bool {
    match relation {
        Relation::Equal => one == other,
        Relation::NotEqual => one != other,
        Relation::Less => one < other,
        Relation::Greater => one > other,
    }
}

fn holds(map: &Map, compare: &Compare) -> bool {
    let mut found: Vec<_> = map.values().filter(|version| contains(&compare.span, &version.key)).cloned().collect();
    let absent = found.is_empty();
    if absent {
        found.push(KeyVersion::default());
    }
    found.iter().all(|version| match &compare.target {
        Target::Value(_) if absent => compare.relation == Relation::NotEqual && !compare.value_required,
        Target::Value(value) => relates(compare.relation, &version.value, value),
        Target::CreateRevision(revision) => relates(compare.relation, version.create_revision, *revision),
        Target::ModRevision(revision) => relates(compare.relation, version.mod_revision, *revision),
        Target::Version(count) => relates(compare.relation, version.version, *count),
        Target::Session(id) => relates(compare.relation, version.session.map_or(0, |id| id.0), *id),
        Target::Holds(_) | Target::End(_) | Target::Clock(_) => unreachable!("the generator never produces this"),
    })
}

/// Checks a range's reply against the map. The state's `level` decides the order of ties in a
/// descending range.
fn range(map: &Map, range: &Range, reply: &OpReply, level: u32) {
    let OpReply::Range(answer) = reply else { panic!("{reply:?}") };
    let Select::Span(span) = &range.select else { panic!("the generator never produces this") };
    let selected: Vec<_> = map.values().filter(|version| contains(span, &version.key)).collect();
    assert_eq!(answer.count, selected.len() as u64);
    let within = |(min, max): (u64, u64), revision| min <= revision && revision <= max;
    let mut expected: Vec<_> = selected
        .into_iter()
        .filter(|version| within(range.filter.create_revision, version.create_revision))
        .filter(|version| within(range.filter.mod_revision, version.mod_revision))
        .cloned()
        .collect();
    let target = |version: &KeyVersion| match range.sort {
        Sort::Key => (0, version.key.clone()),
        Sort::Version => (version.version, Bytes::new()),
        Sort::CreateRevision => (version.create_revision, Bytes::new()),
        Sort::ModRevision => (version.mod_revision, Bytes::new()),
        Sort::Value => (0, version.value.clone()),
    };
    expected.sort_by_key(|version| (target(version), version.key.clone()));
    if range.descending && level <= 2 {
        expected.reverse();
    } else if range.descending {
        // The sort is stable, so equal entries stay in key order.
        expected.sort_by_key(|version| std::cmp::Reverse(target(version)));
    }
    assert_eq!(answer.more, !range.count_only && expected.len() > range.limit);
    expected.truncate(if range.count_only { 0 } else { range.limit });
    if range.keys_only {
        expected.iter_mut().for_each(|version| version.value = Bytes::new());
    }
    assert_eq!(answer.keys, expected, "{range:?}");
}

/// Replays on `map` a transaction that wasn't refused, and checks the transaction's reply.
/// Comparisons are evaluated against `before`.
fn follow(before: &Map, map: &mut Map, txn: &Txn, reply: &TxnReply, (wall_ms, level): (u64, u32)) {
    let succeeded = txn.compare.iter().all(|compare| holds(before, compare));
    assert_eq!(reply.succeeded, succeeded, "{:?}", txn.compare);
    let list = if succeeded { &txn.then } else { &txn.otherwise };
    assert_eq!(list.len(), reply.results.len());
    for (op, result) in list.iter().zip(&reply.results) {
        match (op, result) {
            (Op::Put(put), OpReply::Put { key, prev }) => {
                assert!(if put.sequential { key.starts_with(&put.key) } else { *key == put.key });
                let old = map.get(key).cloned();
                assert_eq!(*prev, old.clone().filter(|_| put.prev));
                let old = old.filter(|_| !put.anew);
                let kept = old.clone().unwrap_or_default();
                let was_claim = kept.claim;
                map.insert(
                    key.clone(),
                    KeyVersion {
                        key: key.clone(),
                        value: if put.keep_value { kept.value } else { put.value.clone() },
                        create_revision: if old.is_some() { kept.create_revision } else { reply.revision },
                        mod_revision: reply.revision,
                        version: kept.version + 1,
                        session: if put.keep_session { kept.session } else { put.session },
                        wall_ms,
                        claim: was_claim || put.claim == ringfence_core::PutClaim::Join,
                        deleted: false,
                    },
                );
            }
            (Op::Delete(delete), OpReply::Delete { deleted, prev }) => {
                let gone: Vec<_> =
                    map.values().filter(|version| contains(&delete.span, &version.key)).cloned().collect();
                gone.iter().for_each(|version| drop(map.remove(&version.key)));
                assert_eq!(*deleted, gone.len() as u64);
                assert_eq!(*prev, if delete.prev { gone } else { Vec::new() });
            }
            (Op::Range(asked), result) => range(map, asked, result, level),
            (Op::Txn(inner), OpReply::Txn(inner_reply)) => {
                assert_eq!(inner_reply.revision, reply.revision);
                follow(before, map, inner, inner_reply, (wall_ms, level));
            }
            _ => panic!("{result:?} for {op:?}"),
        }
    }
}

fn map(state: &State) -> Map {
    state.read(&all(0)).unwrap().keys.into_iter().map(|version| (version.key.clone(), version)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn transactions_match_the_map_model(entries in level_2::entries(1..20), txns in prop::collection::vec(level_2::txn(), 1..6)) {
        let mut state = replay(&entries);
        for txn in txns {
            // First end the sessions whose deadlines have passed.
            state.apply(&Entry::default());
            let (before, revision) = (map(&state), stats(&state).revision);
            let read = state.read(&ReadTxn(txn.clone()));
            let outcome = state.apply(&Entry { wall_ms: 77, requests: vec![Command::Txn(txn.clone()).into()], ..Entry::default() });
            prop_assert_eq!(state.verify_invariants(), Ok(()));
            let mut after = before.clone();
            match &outcome.replies[0] {
                Ok(Reply::Txn(reply)) => {
                    prop_assert_eq!(reply.revision, revision + outcome.changes.len() as u64);
                    follow(&before, &mut after, &txn, reply, (77, stats(&state).level));
                    if let Ok(read) = read {
                        prop_assert_eq!(&read, reply);
                    }
                }
                Ok(other) => panic!("{other:?}"),
                Err(_) => prop_assert_eq!(stats(&state).revision, revision),
            }
            prop_assert_eq!(map(&state), after);
        }
    }
}
