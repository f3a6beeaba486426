//! Each version keeps its author through spills, compactions and snapshots, and an author takes
//! memory only as long as a version names it.

use std::net::Ipv4Addr;
use std::sync::Arc;

use ringfence_core::levels::LEVEL_AUTHORS;
use ringfence_core::query::{KeyHistory, Memory, Stats};
use ringfence_core::snapshot::Record;
use ringfence_core::spill::SpillLimits;
use ringfence_core::{Author, Command, Entry, Op, Put, Request, State, Txn, Writer};

/// So many authors that their numbers need two bytes.
const WRITERS: u32 = 300;

fn apply(state: &mut State, request: Request) {
    let outcome = state.apply(&Entry { clock_ms: 1, wall_ms: 1, requests: vec![request] });
    assert!(outcome.replies[0].is_ok(), "{:?}", outcome.replies);
    state.verify_invariants().unwrap();
}

fn writer(number: u32) -> Writer {
    Writer { address: Some(Ipv4Addr::from(number).into()), user: format!("user-{:03}", number % 7), is_machine: false }
}

fn written_by(writers: impl IntoIterator<Item = u32>) -> State {
    let mut state = State::default();
    apply(&mut state, Command::RaiseLevel { level: LEVEL_AUTHORS }.into());
    for number in writers {
        let put = Command::Txn(Txn { then: vec![Op::Put(Put::new("key", "value"))], ..Txn::default() });
        apply(&mut state, Request { writer: Some(writer(number)), ..put.into() });
    }
    state
}

fn authors(state: &State) -> Vec<Option<Author>> {
    state.read(&KeyHistory { key: "key".into(), limit: 1000 }).unwrap().authors
}

#[test]
fn authors_survive_spills_and_snapshots_and_leave_with_their_versions() {
    let mut state = written_by(0..WRITERS);
    let expected: Vec<_> = (0..WRITERS).rev().map(|number| Some(Author::Client(writer(number)))).collect();
    let limits = SpillLimits { upto: u64::MAX, revisions_max: 1000, bytes_max: 1 << 20, value_bytes_min: 0 };
    let batch = state.replaced(&limits).unwrap();
    let file = Arc::new(batch.bytes().to_vec());
    assert!(!file.is_empty());
    state.spill(&mut batch.written_to(file, 0), usize::MAX);
    state.verify_invariants().unwrap();
    assert_eq!(authors(&state), expected);
    assert_eq!(authors(&State::restore(state.records().map(Result::unwrap)).unwrap()), expected);

    let revision = state.read(&Stats).unwrap().revision;
    apply(&mut state, Command::Compact { revision }.into());
    assert_eq!(authors(&state), expected[..1]);
    let of_one = written_by([1, 1, 1]).read(&Memory).unwrap().authors;
    assert!(of_one > 0);
    assert_eq!(state.read(&Memory).unwrap().authors, of_one);
}

#[test]
fn the_hash_covers_the_author() {
    assert_eq!(written_by([1]).hash(), written_by([1]).hash());
    assert_ne!(written_by([1]).hash(), written_by([8]).hash());
}

#[test]
fn a_backup_has_no_record_that_the_last_release_would_refuse() {
    let state = written_by([1]);
    assert!(!state.backup_records().any(|record| matches!(record, Ok(Record::Author(_)))));
    assert_eq!(authors(&State::restore(state.backup_records().map(Result::unwrap)).unwrap()), [None]);
}
