//! Tests the order of keys with equal values in descending ranges.

use bytes::Bytes;

use crate::query::{Range, ReadTxn, Select, Sort};
use crate::{Command, Entry, Op, OpReply, Put, Reply, Span, State, Txn};

fn apply(state: &mut State, command: Command) -> Reply {
    let outcome = state.apply(&Entry { requests: vec![command.into()], ..Entry::default() });
    outcome.replies.into_iter().next().unwrap().unwrap()
}

/// Builds a state at this level, whose keys all have the same value except for `c`.
fn state(level: u32) -> State {
    let mut state = State::default();
    apply(&mut state, Command::RaiseLevel { level });
    for (key, value) in [("a", "1"), ("b", "1"), ("c", "2"), ("d", "1")] {
        let put = Op::Put(Put::new(key, value));
        apply(&mut state, Command::Txn(Txn { then: vec![put], ..Txn::default() }));
    }
    state
}

fn greatest(limit: usize) -> Range {
    Range { sort: Sort::Value, descending: true, limit, ..Range::new(Select::Span(Span::Prefix(Bytes::new()))) }
}

fn keys(result: &OpReply) -> String {
    let OpReply::Range(answer) = result else { panic!("{result:?}") };
    answer.keys.iter().map(|version| std::str::from_utf8(&version.key).unwrap()).collect()
}

#[test]
fn reads_have_ties_in_the_order_of_keys() {
    let mut state = state(2);
    let newest = state.read(&greatest(10)).unwrap();
    assert_eq!(keys(&OpReply::Range(newest)), "cabd");
    assert_eq!(keys(&OpReply::Range(state.read(&greatest(2)).unwrap())), "ca");
    let revision = state.keyspace.revision;
    apply(&mut state, Command::Txn(Txn { then: vec![Op::Put(Put::new("a", "3"))], ..Txn::default() }));
    let earlier = Range { revision, ..greatest(3) };
    assert_eq!(keys(&OpReply::Range(state.read(&earlier).unwrap())), "cab");
}

/// The replies at a given feature level must never change, because members that run older releases
/// apply the same log and store the replies.
#[test]
fn replies_to_writes_change_only_with_the_feature_level() {
    for (level, expected) in [(2, ["cdba", "cd"]), (3, ["cabd", "ca"])] {
        let mut state = state(level);
        let ranges = || vec![Op::Range(greatest(10)), Op::Range(greatest(2))];
        let read = state.read(&ReadTxn(Txn { then: ranges(), ..Txn::default() })).unwrap();
        let then = [vec![Op::Put(Put::new("c", "4"))], ranges()].concat();
        let Reply::Txn(written) = apply(&mut state, Command::Txn(Txn { then, ..Txn::default() })) else { panic!() };
        assert_eq!(written.results[1..].iter().map(keys).collect::<Vec<_>>(), expected);
        assert_eq!(read.results.iter().map(keys).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_page_can_start_after_the_longest_node_of_level_3() {
    let mut longest = b"zk/".to_vec();
    longest.resize(crate::limits::KEY_BYTES_MAX, b'n');
    let next = Span::From([&longest[..], b"\0"].concat().into());
    assert_eq!(state(3).read(&Range::new(Select::Span(next))).unwrap().keys, []);
}
