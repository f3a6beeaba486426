//! Each key is linearizable: some order of the calls on that key respects real time and explains
//! every answer.
//!
//! The checker ignores revisions and stale reads, and splits a transaction by key. An unanswered
//! call may take effect at any time after its start, or never. But if a reader saw the value of an
//! unanswered write, that write took effect before the read ended.

use std::collections::{BTreeMap, BTreeSet};

use super::Findings;
use super::facts::{Facts, say};
use super::search::{Model, Order, Timed, search};
use crate::history::{Action, Answer, Call, Ended, Read, Seen, Time};
use crate::report::words;

/// Maximum search steps for one key.
const STEPS_MAX: u64 = 1_000_000;

/// A number that stands for a key's value. 0 means that the key is absent, and 1 stands for all
/// values that no call saw or expected.
type Value = u32;
const NONE: Value = 0;
const OTHER: Value = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Op {
    Write(Value),
    /// Compare-and-swap: writes the second value if the key currently has the first value.
    Swap(Value, Value),
    /// Observes that the key's value differs from this value.
    IsNot(Value),
    Is(Value),
    Delete,
}

/// An effect that unanswered calls may have had, with the sorted start times of those calls.
struct PossibleEffect {
    effect: Op,
    starts: Vec<Time>,
}

struct Key {
    possible: Vec<PossibleEffect>,
}

/// The key's value, and how many times the search has used each `PossibleEffect`.
type State = (Value, Vec<u32>);

impl Model for Key {
    type State = State;
    type Op = Op;

    fn step(&self, (value, used): &State, op: &Op) -> Option<State> {
        Some((effect(*value, *op)?, used.clone()))
    }

    fn reads_only(&self, op: &Op) -> bool {
        matches!(op, Op::Is(_) | Op::IsNot(_))
    }

    fn by_itself(&self, (value, used): &State, until: Time) -> Vec<State> {
        let mut states = Vec::new();
        for (kind, possible) in self.possible.iter().enumerate() {
            let begun = possible.starts.partition_point(|start| *start <= until);
            if let Some(after) = effect(*value, possible.effect).filter(|after| after != value)
                && (used[kind] as usize) < begun
            {
                let mut used = used.clone();
                used[kind] += 1;
                states.push((after, used));
            }
        }
        states
    }
}

fn effect(value: Value, op: Op) -> Option<Value> {
    match op {
        Op::Write(new) => Some(new),
        Op::Swap(expected, new) => (value == expected).then_some(new),
        Op::IsNot(expected) => (value != expected).then_some(value),
        Op::Is(expected) => (value == expected).then_some(value),
        Op::Delete => (value != NONE).then_some(NONE),
    }
}

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let calls = &facts.history.calls;
    let seen = seen_by(calls);
    let expected_values: BTreeSet<&str> = calls.iter().filter_map(expected).collect();
    let mut values: BTreeMap<&str, Value> = BTreeMap::new();
    let mut number = |value: &'_ str| -> Value {
        // Only values that a call saw or expected need a number of their own. All other values
        // share `OTHER`.
        let known = seen.get_key_value(value).map(|(known, _)| known).or(expected_values.get(value));
        let Some(known) = known else { return OTHER };
        let next = u32::try_from(values.len()).unwrap_or(u32::MAX - 2) + 2;
        *values.entry(known).or_insert(next)
    };
    let mut keys = BTreeMap::new();
    for call in calls {
        for key in keys_of(call) {
            keys.entry(key).or_insert_with(Gathered::default);
        }
    }
    for call in calls {
        gather(call, &seen, &mut number, &mut keys);
    }
    for (key, gathered) in keys {
        gathered.check(key, findings);
    }
}

/// The calls that read or write one key.
#[derive(Default)]
struct Gathered<'a> {
    calls: Vec<(Timed<Op>, &'a Call)>,
    possible: Vec<PossibleEffect>,
}

impl<'a> Gathered<'a> {
    fn must(&mut self, call: &'a Call, end: Time, op: Op) {
        self.calls.push((Timed { start: call.start, end, op }, call));
    }

    fn may(&mut self, start: Time, effect: Op) {
        match self.possible.iter_mut().find(|possible| possible.effect == effect) {
            Some(possible) => possible.starts.push(start),
            None => self.possible.push(PossibleEffect { effect, starts: vec![start] }),
        }
    }

    fn check(mut self, key: &str, findings: &mut Findings) {
        self.calls.sort_by_key(|(timed, _)| timed.start);
        self.possible.iter_mut().for_each(|possible| possible.starts.sort_unstable());
        let (timed, calls): (Vec<_>, Vec<_>) = self.calls.into_iter().unzip();
        let initial = (NONE, vec![0; self.possible.len()]);
        match search(&Key { possible: self.possible }, &timed, initial, STEPS_MAX) {
            Order::Legal => findings.judged_many("linearizable_keys", timed.len()),
            Order::TooLong => findings.unknown(format!("{key}: the search found no order within {STEPS_MAX} steps")),
            Order::None { stuck, .. } => {
                findings.judged("linearizable_keys");
                let call = calls[stuck];
                let showed = match (&call.action, &call.ended) {
                    (Action::List { .. }, Ended::Ok(Answer::Read { found, .. })) => {
                        let found: Vec<Seen> = found.iter().filter(|seen| seen.key == key).cloned().collect();
                        format!(", which showed {}", words::seen(&found))
                    }
                    _ => String::new(),
                };
                findings.broken(call.end, format!("{key}: no order of the calls explains {}{showed}", say(call)));
            }
        }
    }
}

/// Returns the value that a call's comparison expected.
fn expected(call: &Call) -> Option<&str> {
    match &call.action {
        Action::Swap { expected, .. } => expected.as_deref(),
        _ => None,
    }
}

/// Maps each value that a call saw to the earliest time at which a call that saw it ended.
fn seen_by(calls: &[Call]) -> BTreeMap<&str, Time> {
    let mut seen: BTreeMap<&str, Time> = BTreeMap::new();
    let mut note = |value, end: Time| {
        let first = seen.entry(value).or_insert(end);
        *first = end.min(*first);
    };
    for call in calls {
        match (&call.action, &call.ended) {
            (
                Action::Get { read: Read::Linearizable, .. } | Action::List { read: Read::Linearizable, .. },
                Ended::Ok(Answer::Read { found, .. }),
            ) => found.iter().for_each(|seen| note(seen.value.as_str(), call.end)),
            (Action::Swap { expected: Some(expected), .. }, Ended::Ok(Answer::Wrote { .. })) => {
                note(expected, call.end)
            }
            _ => {}
        }
    }
    seen
}

fn keys_of(call: &Call) -> Vec<&str> {
    match &call.action {
        // Watchers record stale reads of any key, also of keys whose writes this checker ignores.
        Action::Get { key, read: Read::Linearizable } | Action::Delete { key } => vec![key],
        // The checker `terms` verifies these.
        Action::PutOn { .. } => Vec::new(),
        action => action.puts().into_iter().map(|(key, _)| key).collect(),
    }
}

fn gather<'a>(
    call: &'a Call,
    seen: &BTreeMap<&'a str, Time>,
    number: &mut impl FnMut(&str) -> Value,
    keys: &mut BTreeMap<&'a str, Gathered<'a>>,
) {
    let changed = match &call.ended {
        Ended::Refused(_) => return,
        Ended::Ok(answer) => Some(!matches!(answer, Answer::Unchanged { .. })),
        Ended::Unknown => None,
    };
    let mut write = |key: &'a str, op: Op, refuted: Option<Op>, surely: Option<Time>| {
        let Some(gathered) = keys.get_mut(key) else { return };
        match (changed, surely) {
            (Some(true), _) => gathered.must(call, call.end, op),
            (Some(false), _) => refuted.into_iter().for_each(|op| gathered.must(call, call.end, op)),
            // Another call saw the value, so the write happened before that call ended.
            (None, Some(end)) => gathered.must(call, end, op),
            (None, None) => gathered.may(call.start, op),
        }
    };
    match &call.action {
        Action::Put { key, value, .. } | Action::FencedPut { key, value, .. } => {
            write(key, Op::Write(number(value)), None, seen.get(value.as_str()).copied());
        }
        Action::Swap { key, expected, value } => {
            let expected = expected.as_deref().map_or(NONE, &mut *number);
            let op = Op::Swap(expected, number(value));
            write(key, op, Some(Op::IsNot(expected)), seen.get(value.as_str()).copied());
        }
        Action::Delete { key } => write(key, Op::Delete, Some(Op::Is(NONE)), None),
        Action::PutAll { pairs } => {
            // The transaction is atomic, so if any call read one of the written values, all the
            // transaction's writes took effect.
            let surely = pairs.iter().filter_map(|(_, value)| seen.get(value.as_str())).min().copied();
            for (key, value) in pairs {
                write(key, Op::Write(number(value)), None, surely);
            }
        }
        Action::Get { key, read: Read::Linearizable } => {
            if let Ended::Ok(Answer::Read { found, .. }) = &call.ended
                && let Some(gathered) = keys.get_mut(key.as_str())
            {
                gathered.must(call, call.end, Op::Is(found.first().map_or(NONE, |seen| number(&seen.value))));
            }
        }
        Action::List { prefix, read: Read::Linearizable } => {
            if let Ended::Ok(Answer::Read { found, .. }) = &call.ended {
                let found: BTreeMap<&str, &str> = found.iter().map(|seen| (&*seen.key, &*seen.value)).collect();
                let under = keys.range_mut(prefix.as_str()..).take_while(|(key, _)| key.starts_with(prefix));
                for (key, gathered) in under {
                    gathered.must(call, call.end, Op::Is(found.get(key).map_or(NONE, |value| number(value))));
                }
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::super::hand::*;
    use super::check;
    use crate::history::{Action, Ended, Read, Seen};

    fn x() -> [Seen; 1] {
        [seen("k", "x", 0)]
    }
    fn y() -> [Seen; 1] {
        [seen("k", "y", 0)]
    }

    #[test]
    fn concurrent_calls_may_take_any_order() {
        let history = calls(vec![
            call(1, 10, 40, put("k", "x"), wrote(0)),
            call(2, 10, 40, put("k", "y"), wrote(0)),
            call(3, 20, 30, get("k"), read(&y(), 0)),
            call(3, 50, 60, get("k"), read(&x(), 0)),
            call(3, 50, 60, swap("k", Some("y"), "z"), unchanged(0)),
            call(3, 70, 80, delete("k"), wrote(0)),
            call(3, 85, 90, delete("k"), unchanged(0)),
            call(1, 91, 95, swap("k", None, "a"), wrote(0)),
        ]);
        accepts(check, &history);
    }

    #[test]
    fn a_call_without_an_answer_may_be_done_late_or_never() {
        let lost = || call(1, 10, 20, put("k", "x"), Ended::Unknown);
        let later = |first: &[Seen], second: &[Seen]| {
            calls(vec![lost(), call(2, 30, 40, get("k"), read(first, 0)), call(2, 50, 60, get("k"), read(second, 0))])
        };
        accepts(check, &later(&[], &[]));
        accepts(check, &later(&[], &x()));
        accepts(check, &later(&x(), &x()));
        rejects(check, &later(&x(), &[]), "no order");
        // A write that no call saw may still explain a failed comparison.
        let hidden =
            vec![lost(), call(2, 30, 40, swap("k", None, "y"), unchanged(0)), call(2, 50, 60, delete("k"), wrote(0))];
        accepts(check, &calls(hidden));
        let gone = vec![
            call(2, 1, 9, put("k", "x"), wrote(0)),
            call(1, 10, 20, delete("k"), Ended::Unknown),
            call(2, 30, 40, get("k"), read(&x(), 0)),
            call(2, 50, 60, get("k"), read(&[], 0)),
        ];
        accepts(check, &calls(gone));
    }

    #[test]
    fn an_old_value_that_reappears_is_rejected() {
        let history = calls(vec![
            call(1, 10, 20, put("k", "x"), wrote(0)),
            call(1, 30, 40, put("k", "y"), wrote(0)),
            call(2, 50, 60, get("k"), read(&x(), 0)),
        ]);
        rejects(check, &history, "client 2");
        // An unanswered write may take effect once, but not twice.
        let history = calls(vec![
            call(1, 10, 20, put("k", "x"), Ended::Unknown),
            call(2, 30, 40, get("k"), read(&x(), 0)),
            call(2, 50, 60, put("k", "y"), wrote(0)),
            call(2, 70, 80, get("k"), read(&x(), 0)),
        ]);
        rejects(check, &history, "no order");
    }

    #[test]
    fn a_lost_or_early_or_refused_write_is_rejected() {
        let lost = calls(vec![call(1, 10, 20, put("k", "x"), wrote(0)), call(2, 30, 40, get("k"), read(&[], 0))]);
        rejects(check, &lost, "no order");
        let early = calls(vec![call(2, 10, 20, get("k"), read(&x(), 0)), call(1, 30, 40, put("k", "x"), wrote(0))]);
        rejects(check, &early, "no order");
        let denied = calls(vec![call(1, 10, 20, put("k", "x"), refused()), call(2, 30, 40, get("k"), read(&x(), 0))]);
        rejects(check, &denied, "no order");
        let back = calls(vec![
            call(1, 10, 90, put("k", "x"), wrote(0)),
            call(2, 20, 30, get("k"), read(&x(), 0)),
            call(3, 40, 50, get("k"), read(&[], 0)),
        ]);
        rejects(check, &back, "client 3");
    }

    #[test]
    fn a_stale_read_does_not_make_a_numbered_key_a_register() {
        let found = [seen("q/1", "x", 0)];
        let stale = Action::Get { key: "q/1".into(), read: Read::Stale { min_revision: 0 } };
        let history = calls(vec![
            call(1, 10, 20, Action::PutNext { prefix: "q/".into(), value: "x".into() }, Ended::Unknown),
            call(2, 30, 40, Action::List { prefix: "q/".into(), read: Read::Linearizable }, read(&found, 0)),
            call(3, 50, 60, stale, read(&found, 0)),
        ]);
        accepts(check, &history);
    }

    #[test]
    fn comparisons_with_wrong_results_are_rejected() {
        let first = || call(1, 10, 20, put("k", "x"), wrote(0));
        let then = |action, ended| calls(vec![first(), call(2, 30, 40, action, ended)]);
        rejects(check, &then(swap("k", Some("x"), "y"), unchanged(0)), "no order");
        rejects(check, &then(swap("k", None, "y"), wrote(0)), "no order");
        rejects(check, &then(delete("k"), unchanged(0)), "no order");
        let two = vec![
            first(),
            call(2, 30, 60, swap("k", Some("x"), "y"), wrote(0)),
            call(3, 30, 60, swap("k", Some("x"), "z"), wrote(0)),
        ];
        rejects(check, &calls(two), "no order");
    }

    #[test]
    fn a_read_of_one_key_proves_the_whole_transaction() {
        let both = Action::PutAll { pairs: vec![("k".into(), "x".into()), ("l".into(), "v".into())] };
        let seen_then = |found: &[Seen]| {
            calls(vec![
                call(1, 10, 20, both.clone(), Ended::Unknown),
                call(2, 30, 40, get("k"), read(&x(), 0)),
                call(2, 50, 60, get("l"), read(found, 0)),
            ])
        };
        accepts(check, &seen_then(&[seen("l", "v", 0)]));
        rejects(check, &seen_then(&[]), "l: no order");
    }

    #[test]
    fn a_long_history_with_many_concurrent_calls_is_decided() {
        let mut all = Vec::new();
        for round in 0..500u64 {
            for client in 1..=8u64 {
                let value = format!("{round}-{client}");
                let ended = if client == 8 { Ended::Unknown } else { wrote(0) };
                all.push(call(client as u32, round * 100 + client, round * 100 + 60 - client, put("k", &value), ended));
            }
            let last = format!("{round}-{}", round % 7 + 1);
            all.push(call(9, round * 100 + 70, round * 100 + 80, get("k"), read(&[seen("k", &last, 0)], 0)));
        }
        accepts(check, &calls(all));
    }
}
