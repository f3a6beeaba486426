//! Properties that hold for every log.

mod access;
mod generate;
mod large_tree;
mod level_2;
mod level_3;
mod level_5;
mod model;
mod order;
mod released;
mod transactions;
mod tree;

use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use ringfence_core::access::Access;
use ringfence_core::query::{Changes, KeyHistory, Queue, Queues, Range, Select, Sessions, Stats, StatsAnswer};
use ringfence_core::snapshot::Record;
use ringfence_core::spill::SpillLimits;
use ringfence_core::{Change, Entry, Outcome, Request, Span, State};

use crate::model::Model;

/// The state that these entries lead to.
fn replay(entries: &[Entry]) -> State {
    let mut state = State::default();
    for entry in entries {
        state.apply(entry);
    }
    state
}

fn records(state: &State) -> Vec<Record> {
    state.records().map(Result::unwrap).collect()
}

fn stats(state: &State) -> StatsAnswer {
    state.read(&Stats).unwrap()
}

/// All keys at a revision, 0 for the newest.
fn all(revision: u64) -> Range {
    let select = Select::Span(Span::Prefix(Bytes::new()));
    Range { revision, ..Range::new(select) }
}

fn changes(state: &State) -> Vec<Arc<Change>> {
    let from = stats(state).compacted + 1;
    state.read(&Changes { from, bytes_max: usize::MAX, before: true }).unwrap()
}

/// Asserts that the two states answer every query alike.
fn assert_same_answers(one: &State, other: &State) {
    assert_eq!(stats(one), stats(other));
    assert_eq!(changes(one), changes(other));
    let StatsAnswer { revision, compacted, .. } = stats(one);
    let changed = changes(one).into_iter().map(|change| change.revision);
    for at in changed.chain([compacted, revision]).flat_map(|at| [at, at + 1]) {
        assert_eq!(one.read(&all(at)), other.read(&all(at)));
    }
    for view in one.read(&all(0)).unwrap().keys {
        let history = KeyHistory { key: view.key, limit: 1000 };
        assert_eq!(one.read(&history).unwrap().versions, other.read(&history).unwrap().versions);
    }
    assert_eq!(one.read(&Access), other.read(&Access));
    let sessions = Sessions { after: 0, limit: 1000 };
    assert_eq!(one.read(&sessions), other.read(&sessions));
    let queues = Queues { prefix: Bytes::new(), after: Bytes::new(), limit: 1000 };
    assert_eq!(one.read(&queues), other.read(&queues));
    for queue in one.read(&queues).unwrap() {
        let queue = Queue { name: queue.name, limit: 1000 };
        assert_eq!(one.read(&queue), other.read(&queue));
    }
}

/// Asserts that the views which spare a search find what that search finds.
fn assert_shortcuts_agree(state: &State) {
    for session in state.session_refs() {
        let searched = session.keys().filter_map(|key| state.claim_ref(key));
        let searched: Vec<_> = searched.map(|claim| (claim.token, claim.granted_wall_ms.is_some())).collect();
        let (keys, claims) = state.claims_of(session.id);
        assert_eq!((keys, claims.collect()), (session.key_count(), searched));
    }
    let names = Span::From(Bytes::new());
    let contended = state.queues_in(&names).filter(|queue| queue.waiting() > 0).map(|queue| queue.name);
    assert!(contended.eq(state.contended_queues_in(&names).map(|queue| queue.name)));
}

fn assert_same_outcome(one: &Outcome, other: &Outcome) {
    assert_eq!(format!("{one:?}"), format!("{other:?}"));
}

/// Generates a log of feature level 1 or 2.
fn logs(length: std::ops::Range<usize>) -> impl Strategy<Value = Vec<Entry>> {
    prop_oneof![generate::entries(length.clone()), level_2::entries(length)]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// Writing and restoring a snapshot at any point doesn't change the state, its hash or later
    /// outcomes. Two replicas that apply the same entries have the same hash.
    #[test]
    fn a_restored_state_behaves_like_the_original(entries in logs(1..40), cut in any::<prop::sample::Index>()) {
        let (before, after) = entries.split_at(cut.index(entries.len()));
        let mut original = State::default();
        let mut replica = State::default();
        for entry in before {
            assert_same_outcome(&original.apply(entry), &replica.apply(entry));
        }
        let written = records(&original);
        let mut restored = State::restore(written.clone()).unwrap();
        prop_assert_eq!(records(&restored), written);
        assert_same_answers(&original, &restored);
        for entry in after {
            let outcome = original.apply(entry);
            assert_same_outcome(&outcome, &restored.apply(entry));
            assert_same_outcome(&outcome, &replica.apply(entry));
            prop_assert_eq!(stats(&original), stats(&restored));
        }
        prop_assert_eq!(records(&original), records(&restored));
        prop_assert_eq!(stats(&original).hash, stats(&replica).hash);
        assert_same_answers(&original, &restored);
    }

    /// After every entry, all invariants hold, and the state agrees with a much simpler model.
    #[test]
    fn the_state_agrees_with_the_model(entries in logs(1..40), ranges in prop::collection::vec(generate::range(), 3)) {
        let mut state = State::default();
        let mut model = Model::default();
        for entry in &entries {
            let outcome = state.apply(entry);
            prop_assert_eq!(outcome.replies.len(), entry.requests.len());
            prop_assert_eq!(state.verify_invariants(), Ok(()));
            assert_shortcuts_agree(&state);
            model.follow(&state, &outcome);
        }
        model.compare_history(&state);
        for range in &ranges {
            model.compare_range(&state, range);
        }
    }

    /// A state that spills values gives the same answers and outcomes as a state that keeps all
    /// values in memory, no matter when the spills happen.
    #[test]
    fn a_spilled_state_is_the_same(entries in logs(1..40), each in 1..6_usize, step in 1..4_usize) {
        let (mut original, mut spilled) = (State::default(), State::default());
        for entries in entries.chunks(each) {
            for entry in entries {
                assert_same_outcome(&original.apply(entry), &spilled.apply(entry));
            }
            let upto = stats(&spilled).revision;
            let limits = SpillLimits { upto, revisions_max: 1 + each, bytes_max: 100, value_bytes_min: 1 };
            if let Some(replaced) = spilled.replaced(&limits) {
                let file = Arc::new(replaced.bytes().to_vec());
                let mut values = replaced.written_to(file, 0);
                while spilled.spill(&mut values, step) {}
            }
            prop_assert_eq!(spilled.verify_invariants(), Ok(()));
            assert_same_answers(&original, &spilled);
        }
        prop_assert_eq!(records(&original), records(&spilled));
    }

    /// A new cluster can start from any backup.
    #[test]
    fn a_backup_founds_a_cluster(entries in logs(1..40), later in logs(1..10), jump in 1..1_000_000_u64) {
        let state = replay(&entries);
        let before = stats(&state).revision;
        let mut founded = state.restored_from_backup(jump).unwrap();
        prop_assert_eq!(founded.verify_invariants(), Ok(()));
        prop_assert_eq!(stats(&founded).revision, before + jump);
        let mut restored = State::restore(records(&founded)).unwrap();
        for entry in &later {
            assert_same_outcome(&founded.apply(entry), &restored.apply(entry));
            prop_assert_eq!(founded.verify_invariants(), Ok(()));
        }
    }

    /// An entry with a refused request produces the same state as that entry without the request.
    #[test]
    fn a_refused_request_changes_nothing(entries in logs(1..25), command in level_2::command()) {
        let mut state = replay(&entries);
        let stamp = entries.last().cloned().unwrap_or_default();
        let with = Entry { requests: vec![Request::from(command)], ..stamp };
        let without = Entry { requests: Vec::new(), ..with };
        let mut untouched = state.clone();
        untouched.apply(&without);
        let outcome = state.apply(&with);
        if outcome.replies[0].is_err() {
            prop_assert_eq!(records(&state), records(&untouched));
            prop_assert!(outcome.queues.is_empty() || !outcome.expired.is_empty());
        }
    }

    /// Applying entries to a state doesn't change earlier clones of that state.
    #[test]
    fn applying_leaves_clones_alone(entries in logs(2..20)) {
        let (last, before) = entries.split_last().unwrap();
        let mut state = replay(before);
        let clone = state.clone();
        let written = records(&clone);
        state.apply(last);
        prop_assert_eq!(records(&clone), written);
        prop_assert_eq!(clone.verify_invariants(), Ok(()));
    }

    /// Restoring tampered records either fails, or gives a state in which all invariants hold. It
    /// never panics.
    #[test]
    fn damaged_records_are_refused(
        entries in logs(1..20),
        others in logs(1..20),
        at in any::<prop::sample::Index>(),
        from in any::<prop::sample::Index>(),
        kind in 0..4_u8,
    ) {
        let build = |entries: &[Entry]| records(&replay(entries));
        let (mut damaged, foreign) = (build(&entries), build(&others));
        let (at, from) = (at.index(damaged.len()), from.index(foreign.len()));
        match kind {
            0 => drop(damaged.remove(at)),
            1 => damaged[at] = foreign[from].clone(),
            2 => damaged.insert(at, foreign[from].clone()),
            _ => damaged.truncate(at),
        }
        if let Ok(mut state) = State::restore(damaged) {
            prop_assert_eq!(state.verify_invariants(), Ok(()));
            for entry in &others {
                state.apply(entry);
                prop_assert_eq!(state.verify_invariants(), Ok(()));
            }
        } else {
            prop_assert!(true);
        }
        if kind == 0 || kind == 3 {
            let mut damaged = build(&entries);
            damaged.truncate(at);
            prop_assert!(State::restore(damaged).is_err());
        }
    }
}
