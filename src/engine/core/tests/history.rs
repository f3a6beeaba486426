//! Tests histories that are long enough to span several chunks of the persistent lists.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ringfence_core::query::{ChangeOf, Changes, Excess, KeyHistory, Range, Revisions, Select, Stats};
use ringfence_core::snapshot::Record;
use ringfence_core::spill::SpillLimits;
use ringfence_core::{Command, Delete, Entry, Op, Put, Refusal, Request, Span, State, Txn};

const KEYS: u64 = 7;
const WRITES: u64 = 6000;
/// Every write whose number is a multiple of this deletes its key.
const DELETES: u64 = 11;

fn key(number: u64) -> Bytes {
    Bytes::from(format!("key/{}", number % KEYS))
}

/// Returns the key and the value of the write with this number. A value of `None` means that the
/// write deletes the key.
fn write(number: u64) -> (Bytes, Option<Bytes>) {
    (key(number), (!number.is_multiple_of(DELETES)).then(|| Bytes::from(number.to_string())))
}

fn apply(state: &mut State, command: Command) {
    let outcome = state.apply(&Entry { clock_ms: 1, wall_ms: 1, requests: vec![Request::from(command)] });
    assert!(outcome.replies.iter().all(Result::is_ok), "{:?}", outcome.replies);
}

/// A state in which each revision is one write.
fn written() -> State {
    let mut state = State::default();
    for number in 1..=WRITES {
        let (key, value) = write(number);
        let op = match value {
            Some(value) => Op::Put(Put::new(key, value)),
            None => Op::Delete(Delete::new(Span::Key(key))),
        };
        // Hold a clone of the state during the write, as readers do, so that the write must copy
        // shared map nodes.
        let _reader = state.clone();
        apply(&mut state, Command::Txn(Txn { then: vec![op], ..Txn::default() }));
    }
    state
}

fn records(state: &State) -> Vec<Record> {
    state.records().map(Result::unwrap).collect()
}

/// Returns the expected keys and values at a revision.
fn model(revision: u64) -> BTreeMap<Bytes, Bytes> {
    let mut keys = BTreeMap::new();
    for (key, value) in (1..=revision).map(write) {
        match value {
            Some(value) => keys.insert(key, value),
            None => keys.remove(&key),
        };
    }
    keys
}

fn at(state: &State, revision: u64) -> BTreeMap<Bytes, Bytes> {
    let select = Select::Span(Span::Prefix(Bytes::from("key/")));
    let range = Range { revision, descending: revision.is_multiple_of(2), ..Range::new(select) };
    state.read(&range).unwrap().keys.into_iter().map(|view| (view.key, view.value)).collect()
}

/// Checks that the history after `compacted` matches the original writes, and that reads of earlier
/// changes are refused.
fn holds(state: &State, compacted: u64) {
    let froms = [compacted + 1, compacted + 2, WRITES / 2, WRITES - 65, WRITES - 64, WRITES, WRITES + 1];
    for (from, before) in froms.into_iter().filter(|from| *from > compacted).zip([true, false].into_iter().cycle()) {
        let changes = state.read(&Changes { from, bytes_max: usize::MAX, before }).unwrap();
        assert_eq!(
            changes.iter().map(|change| change.revision).collect::<Vec<_>>(),
            (from..=WRITES).collect::<Vec<_>>()
        );
        for change in changes {
            let (key, value) = write(change.revision);
            let [event] = &change.events[..] else { panic!("{} events", change.events.len()) };
            assert_eq!((event.key(), event.version().value), (&key[..], value.unwrap_or_default()));
            let prev = change.revision.checked_sub(KEYS).filter(|prev| before && *prev > 0);
            assert_eq!(event.prev().map(|prev| prev.value), prev.and_then(|prev| write(prev).1));
        }
    }
    assert!(compacted == 0 || state.read(&Changes { from: compacted, bytes_max: 1, before: true }).is_err());
    for revision in (compacted.max(1)..=WRITES).step_by(97).chain([WRITES]) {
        assert_eq!(at(state, revision), model(revision), "at revision {revision}");
    }
    for number in 0..KEYS {
        let history = state.read(&KeyHistory { key: key(number), limit: 1000 }).unwrap().versions;
        let after = (1..=WRITES).rev().filter(|write| write % KEYS == number).take_while(|write| *write > compacted);
        let listed = history.iter().map(|version| version.mod_revision);
        assert!(listed.clone().filter(|revision| *revision > compacted).eq(after), "key {number}");
        // Compaction keeps each key's newest version, unless that version is a tombstone.
        let base = listed.filter(|revision| *revision <= compacted).collect::<Vec<_>>();
        let newest = (1..=compacted).rev().find(|write| write % KEYS == number);
        assert_eq!(base, newest.filter(|write| write % DELETES != 0).into_iter().collect::<Vec<_>>(), "key {number}");
    }
}

#[test]
fn long_histories_survive_compactions_and_snapshots() {
    let mut state = written();
    holds(&state, 0);
    for compacted in [1, 64, 65, 1000, 4097, WRITES - 70, WRITES - 1] {
        let before = state.clone();
        apply(&mut state, Command::Compact { revision: compacted });
        holds(&state, compacted);
        let restored = State::restore(records(&state)).unwrap();
        holds(&restored, compacted);
        assert!(records(&restored) == records(&state));
        assert_eq!(at(&before, WRITES), at(&state, WRITES), "a reader's state is its own");
    }
}

#[test]
fn compaction_reaches_the_byte_limit_in_bounded_steps() {
    let mut state = written();
    let history = |state: &State| state.read(&Stats).unwrap().history_bytes;
    let (all, at_once) = (history(&state), 100);
    for bytes_max in [all, all / 2, all / 3, all / 100] {
        let excess = Excess { bytes_max, revisions_max: at_once };
        let mut compacted = state.read(&Stats).unwrap().compacted;
        while let Some(revision) = state.read(&excess).unwrap() {
            assert!((1..=at_once as u64).contains(&(revision - compacted)), "from {compacted} to {revision}");
            apply(&mut state, Command::Compact { revision });
            compacted = revision;
        }
        holds(&state, compacted);
        // Compaction drops no more than necessary.
        assert!(history(&state) <= bytes_max && history(&state) + 2 * (all / WRITES) > bytes_max, "{bytes_max}");
        assert_eq!(history(&State::restore(records(&state)).unwrap()), history(&state));
    }
}

/// Spills the versions replaced up to a revision, in small batches, and returns the bytes written.
fn spill(state: &mut State, upto: u64) -> usize {
    let limits = SpillLimits { upto, revisions_max: 500, bytes_max: 5000, value_bytes_min: 3 };
    let mut bytes = 0;
    while let Some(replaced) = state.replaced(&limits) {
        bytes += replaced.bytes().len();
        // Put other data first in the file, to test the offset.
        let file = [b"another's", replaced.bytes()].concat();
        let mut spilled = replaced.written_to(Arc::new(file), 9);
        while state.spill(&mut spilled, 97) {}
        assert_eq!(state.verify_invariants(), Ok(()));
    }
    bytes
}

#[test]
fn spilled_histories_read_like_those_in_memory() {
    let (mut state, before) = (written(), written());
    assert!(spill(&mut state, 1000) > 3000);
    holds(&state, 0);
    assert_eq!(spill(&mut state, 1000), 0, "they are gone from memory");
    spill(&mut state, WRITES);
    for compacted in [1, 499, 500, 501, 1000, 4097, WRITES - 70, WRITES - 1] {
        let clone = state.clone();
        apply(&mut state, Command::Compact { revision: compacted });
        assert_eq!(state.verify_invariants(), Ok(()));
        holds(&state, compacted);
        holds(&State::restore(records(&state)).unwrap(), compacted);
        assert_eq!(at(&clone, compacted), at(&before, compacted), "a reader's state keeps what it needs");
    }
}

#[test]
fn unreadable_spilled_history_is_refused_as_compacted() {
    let mut state = written();
    let limits = SpillLimits { upto: 3000, revisions_max: 3000, bytes_max: usize::MAX, value_bytes_min: 3 };
    let replaced = state.replaced(&limits).unwrap();
    let damaged = replaced.bytes().iter().map(|byte| byte ^ 1).collect::<Vec<_>>();
    assert!(!state.spill(&mut replaced.written_to(Arc::new(damaged), 0), usize::MAX));
    let range = |revision| Range { revision, ..Range::new(Select::Span(Span::Prefix(Bytes::new()))) };
    let refused = |requested| Refusal::RevisionCompacted { requested, compacted: 3000 };
    let changes = |from| state.read(&Changes { from, bytes_max: usize::MAX, before: false });
    assert_eq!(state.read(&range(2000)).err(), Some(refused(2000)));
    assert_eq!(changes(2000).err(), Some(refused(2000)));
    assert_eq!(state.read(&Range { count_only: true, ..range(2000) }).unwrap().count, model(2000).len() as u64);
    assert_eq!(at(&state, 3000), model(3000));
    assert_eq!(changes(3001).unwrap().len() as u64, WRITES - 3000);
    let error = state.records().find_map(Result::err).unwrap();
    assert_eq!(error.to_string(), "history up to revision 3000 can't be read back: a version isn't what was written");
}

fn spans() -> [Span; 6] {
    let between = |start, end| Span::Between { start: key(start), end: key(end) };
    [
        Span::Key(key(3)),
        Span::Key("absent".into()),
        Span::Prefix("key/".into()),
        between(2, 5),
        between(5, 2),
        Span::From(key(6)),
    ]
}

#[test]
fn a_search_finds_what_reading_all_changes_finds() {
    let mut state = written();
    let both = [2, 6].map(|number| Op::Put(Put::new(key(number), "both")));
    apply(&mut state, Command::Txn(Txn { then: both.into(), ..Txn::default() }));
    apply(&mut state, Command::Compact { revision: 1000 });
    let newest = state.read(&Stats).unwrap().revision;
    for (span, from) in spans().iter().flat_map(|span| [1001, 5990, newest, newest + 1].map(|from| (span, from))) {
        let mut expected = Vec::new();
        for change in state.read(&Changes { from, bytes_max: usize::MAX, before: true }).unwrap() {
            let shown = |event: &ringfence_core::Event| (event.version(), event.prev());
            let own: Vec<_> = change.events.iter().filter(|event| span.contains(event.key())).map(shown).collect();
            let found = state.read(&ChangeOf { span, revision: change.revision, before: true }).unwrap();
            assert_eq!(found.events.iter().map(shown).collect::<Vec<_>>(), own, "{span:?} at {}", change.revision);
            expected.extend((!own.is_empty()).then_some(change.revision));
        }
        for visits_max in [0, 1, 50, 3000, usize::MAX] {
            let found = state.read(&Revisions { span, from, visits_max }).unwrap();
            let known = &expected[..expected.partition_point(|revision| *revision <= found.upto)];
            assert_eq!(found.revisions, known, "{span:?} from {from} in {visits_max} visits");
            assert!(found.upto == newest || visits_max < usize::MAX);
        }
    }
    let compacted = state.read(&Revisions { span: &spans()[1], from: 1000, visits_max: usize::MAX });
    assert_eq!(compacted, Err(Refusal::RevisionCompacted { requested: 1000, compacted: 1000 }));
}

#[test]
fn a_search_for_a_quiet_key_passes_over_the_changes_of_other_keys() {
    let mut state = written();
    apply(&mut state, Command::Txn(Txn { then: vec![Op::Put(Put::new("quiet", "x"))], ..Txn::default() }));
    let newest = state.read(&Stats).unwrap().revision;
    let found = state.read(&Revisions { span: &Span::Prefix("qu".into()), from: 1, visits_max: 3 }).unwrap();
    assert_eq!((found.revisions, found.upto), (vec![newest], newest));
}
