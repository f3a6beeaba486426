//! Tests the limits on how much work a nested transaction may cause in one `apply`. These limits
//! are needed because each inner list of operations may be as long as the outer list.

use bytes::Bytes;
use ringfence_core::limits::{COMPARE_KEYS_MAX, SORT_KEYS_MAX, TXN_NESTED_MAX, TXN_OPS_MAX, TXN_WIDE_PARTS_MAX};
use ringfence_core::query::{Range, Select, Sort, Stats};
use ringfence_core::{
    Claim, Command, Compare, Entry, Op, OpenSession, Put, Refusal, Relation, Reply, SessionId, Span, State, Target, Txn,
};

fn all() -> Span {
    Span::Prefix(Bytes::new())
}

fn list(then: Vec<Op>) -> Txn {
    Txn { then, ..Txn::default() }
}

fn apply(state: &mut State, txn: Txn) -> Result<Reply, Refusal> {
    let outcome = state.apply(&Entry { requests: vec![Command::Txn(txn).into()], ..Entry::default() });
    outcome.replies.into_iter().next().unwrap()
}

/// Builds a state at level 2 with this many keys.
fn state(keys: usize) -> State {
    let mut state = State::default();
    state.apply(&Entry { requests: vec![Command::RaiseLevel { level: 2 }.into()], ..Entry::default() });
    for from in (0..keys).step_by(TXN_OPS_MAX) {
        let puts = (from..keys.min(from + TXN_OPS_MAX)).map(|key| Op::Put(Put::new(key.to_string(), "")));
        apply(&mut state, list(puts.collect())).unwrap();
    }
    state
}

/// Asserts that the transaction is refused for exceeding the limit named `expected`, and that the
/// state doesn't change.
fn refuses(state: &mut State, txn: Txn, expected: &str) {
    let before = state.read(&Stats).unwrap().revision;
    match apply(state, txn) {
        Err(Refusal::LimitExceeded { what, .. }) => assert_eq!(what, expected),
        other => panic!("{other:?}"),
    }
    assert_eq!(state.read(&Stats).unwrap().revision, before);
}

#[test]
fn the_total_number_of_nested_operations_is_limited() {
    let mut state = state(0);
    let full = || Op::Txn(list(vec![Op::Range(Range::new(Select::Span(Span::Key("a".into())))); TXN_OPS_MAX]));
    let fitting = TXN_NESTED_MAX / (TXN_OPS_MAX + 1);
    assert!(apply(&mut state, list(vec![full(); fitting])).is_ok());
    refuses(&mut state, list(vec![full(); fitting + 1]), "comparisons and operations");
}

#[test]
fn the_number_of_wide_ranges_is_limited_across_nested_lists() {
    let mut state = state(1);
    let half = || Op::Txn(list(vec![Op::Range(Range::new(Select::Span(all()))); TXN_OPS_MAX / 2]));
    assert!(apply(&mut state, list(vec![half(), half()])).is_ok());
    let put = Op::Put(Put::new("new", ""));
    refuses(&mut state, list(vec![put, half(), half(), half()]), "ranges");
}

#[test]
fn the_number_of_compared_keys_is_limited() {
    let mut state = state(COMPARE_KEYS_MAX / 2 + 1);
    let exist = Compare { span: all(), ..Compare::new(Bytes::new(), Relation::Greater, Target::Version(0)) };
    let put = || vec![Op::Put(Put::new("0", ""))];
    assert!(apply(&mut state, Txn { compare: vec![exist.clone()], then: put(), ..Txn::default() }).is_ok());
    refuses(&mut state, Txn { compare: vec![exist; 2], then: put(), ..Txn::default() }, "compared keys");
}

#[test]
fn the_number_of_sorted_keys_is_limited() {
    let mut state = state(SORT_KEYS_MAX);
    let sorted = || Op::Range(Range { sort: Sort::Value, limit: 1, ..Range::new(Select::Span(all())) });
    assert!(apply(&mut state, list(vec![sorted()])).is_ok());
    apply(&mut state, list(vec![Op::Put(Put::new("one more", ""))])).unwrap();
    refuses(&mut state, list(vec![Op::Put(Put::new("another", "")), sorted()]), "keys to sort");
}

#[test]
fn the_limit_on_sorted_keys_spares_a_queue_that_is_read_in_its_own_order() {
    let mut state = state(0);
    let waiter = |id| [Command::OpenSession(OpenSession::new(id, 60_000, "app")), Command::Claim(Claim::new("q", id))];
    let requests = (1..=SORT_KEYS_MAX as u64 + 1).map(SessionId).flat_map(waiter).map(Into::into).collect();
    state.apply(&Entry { requests, ..Entry::default() });
    let first =
        |sort| list(vec![Op::Range(Range { sort, limit: 1, ..Range::new(Select::Span(Span::Prefix("q/".into()))) })]);
    assert!(apply(&mut state, first(Sort::CreateRevision)).is_ok());
    refuses(&mut state, first(Sort::Value), "keys to sort");
}

#[test]
fn only_a_transaction_that_compares_expiry_times_may_be_wide_and_only_from_level_5() {
    let mut state = state(0);
    let raise = |level| Entry { requests: vec![Command::RaiseLevel { level }.into()], ..Entry::default() };
    let wide = |target, compares| Txn {
        compare: vec![Compare::new("a".into(), Relation::Equal, target); compares],
        ..list(vec![Op::Put(Put::new("a", ""))])
    };
    state.apply(&raise(4));
    refuses(&mut state, wide(Target::End(0), TXN_OPS_MAX + 1), "comparisons or operations");
    state.apply(&raise(5));
    refuses(&mut state, wide(Target::Version(0), TXN_OPS_MAX + 1), "comparisons or operations");
    refuses(&mut state, wide(Target::End(0), TXN_WIDE_PARTS_MAX), "comparisons and operations");
    assert!(apply(&mut state, wide(Target::End(0), TXN_WIDE_PARTS_MAX - 1)).is_ok());
}
