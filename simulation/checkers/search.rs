//! Searches for a legal order of calls, with Wing & Gong's algorithm ("Testing and verifying
//! concurrent objects", 1993) and Lowe's cache ("Testing for linearizability", 2017).
//!
//! The search builds the order by placing one call at a time. A call can be placed only after all
//! calls that ended before it began. The search backtracks when no call fits, and visits each
//! combination of placed calls and state only once. Three rules keep the search short:
//!
//! - A read that matches the current state is placed immediately, since postponing it can't help.
//! - Among the other calls, the one that ended first is tried first.
//! - Expiries and unanswered calls aren't placed. The model treats them as optional state changes.
//!
//! The crate `todc-utils` doesn't support unanswered calls, and `stateright` needs histories in the
//! form of its actor model.

use std::collections::HashSet;
use std::hash::Hash;

use crate::history::Time;

/// A call that the order must include.
#[derive(Clone, Debug)]
pub(super) struct Timed<O> {
    pub start: Time,
    pub end: Time,
    pub op: O,
}

/// The sequential specification of an object.
pub(super) trait Model {
    type State: Clone + Eq + Hash;
    type Op;

    /// Returns the state after the call, or `None` if the call's answer is impossible in this
    /// state.
    fn step(&self, state: &Self::State, op: &Self::Op) -> Option<Self::State>;

    /// Returns true if the call never changes the state.
    fn reads_only(&self, op: &Self::Op) -> bool;

    /// Returns the states that `state` can change into without a call being placed, for example
    /// through an expiry or an unanswered call. Considers only changes that could have happened by
    /// the time `until`.
    fn by_itself(&self, state: &Self::State, until: Time) -> Vec<Self::State>;
}

/// The result of a search.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Order<S> {
    /// There is a legal order.
    Legal,
    /// No order is legal. The fields describe the attempt that got furthest: `stuck` is the call
    /// that didn't fit, and `state` is the state at that point.
    None { stuck: usize, state: S },
    /// The search ran out of steps.
    TooLong,
}

/// A linked list of the calls that aren't placed yet, in order of their starts.
struct Remaining {
    next: Vec<usize>,
    before: Vec<usize>,
    taken: Vec<u64>,
    count: usize,
}

impl Remaining {
    /// Creates a list of `count` calls, with call `n` at position `n + 1`. The list is circular,
    /// and its head is at position 0.
    fn all(count: usize) -> Self {
        let next = (0..=count).map(|at| if at == count { 0 } else { at + 1 }).collect();
        let before = (0..=count).map(|at| if at == 0 { count } else { at - 1 }).collect();
        Self { next, before, taken: vec![0; count / 64 + 1], count }
    }

    fn take(&mut self, call: usize) {
        let (before, next) = (self.before[call + 1], self.next[call + 1]);
        self.next[before] = next;
        self.before[next] = before;
        self.taken[call / 64] |= 1 << (call % 64);
        self.count -= 1;
    }

    /// Undoes the last [`Self::take`].
    fn put_back(&mut self, call: usize) {
        let (before, next) = (self.before[call + 1], self.next[call + 1]);
        self.next[before] = call + 1;
        self.before[next] = call + 1;
        self.taken[call / 64] &= !(1 << (call % 64));
        self.count += 1;
    }
}

/// A node of the search tree.
struct Place<S> {
    /// The calls placed since the parent node.
    taken: Vec<usize>,
    /// The remaining choices, with the best one last.
    choices: Vec<(Option<usize>, S)>,
}

/// Searches for at most `steps_max` steps. `calls` must be in order of their starts.
pub(super) fn search<M: Model>(
    model: &M,
    calls: &[Timed<M::Op>],
    initial: M::State,
    steps_max: u64,
) -> Order<M::State> {
    let left = Remaining::all(calls.len());
    Search { model, calls, left, seen: HashSet::new(), farthest: None, steps: steps_max }.run(initial)
}

struct Search<'a, M: Model> {
    model: &'a M,
    calls: &'a [Timed<M::Op>],
    left: Remaining,
    seen: HashSet<(usize, Box<[u64]>, M::State)>,
    /// The attempt that got furthest: the number of calls that it left unplaced, the unplaced call
    /// that ended first, and the state.
    farthest: Option<(usize, usize, M::State)>,
    steps: u64,
}

impl<M: Model> Search<'_, M> {
    fn run(&mut self, initial: M::State) -> Order<M::State> {
        let mut places = Vec::new();
        places.extend(self.enter(None, initial));
        while self.left.count > 0 {
            if self.steps == 0 {
                return Order::TooLong;
            }
            let Some(place) = places.last_mut() else {
                return match self.farthest.take() {
                    Some((_, stuck, state)) => Order::None { stuck, state },
                    None => Order::TooLong,
                };
            };
            match place.choices.pop() {
                Some((call, state)) => places.extend(self.enter(call, state)),
                None => {
                    let place = places.pop();
                    place.iter().flat_map(|place| place.taken.iter().rev()).for_each(|call| self.left.put_back(*call));
                }
            }
        }
        Order::Legal
    }

    /// Places a call, and returns the new node, or `None` if the search has been there before.
    fn enter(&mut self, call: Option<usize>, state: M::State) -> Option<Place<M::State>> {
        let mut taken = Vec::new();
        if let Some(call) = call {
            self.left.take(call);
            taken.push(call);
        }
        let (choices, until) = loop {
            let (until, first, open) = self.open();
            let reads = open.iter().filter(|call| self.model.reads_only(&self.calls[**call].op));
            let fits: Vec<usize> =
                reads.filter(|call| self.model.step(&state, &self.calls[**call].op).is_some()).copied().collect();
            if fits.is_empty() {
                self.note(first, &state);
                break (open, until);
            }
            for call in fits {
                self.left.take(call);
                taken.push(call);
            }
        };
        if self.left.count > 0 && !self.news(until, &state) {
            taken.iter().rev().for_each(|call| self.left.put_back(*call));
            return None;
        }
        let choices = self.choices(choices, &state, until);
        Some(Place { taken, choices })
    }

    /// Finds the unplaced call that ends first. Returns its end time, its index, and the unplaced
    /// calls that have begun by then. One of those must be placed next.
    fn open(&self) -> (Time, usize, Vec<usize>) {
        let (mut until, mut first, mut open, mut at) = (Time::MAX, 0, Vec::new(), self.left.next[0]);
        while at != 0 && self.calls[at - 1].start <= until {
            if self.calls[at - 1].end < until {
                (until, first) = (self.calls[at - 1].end, at - 1);
            }
            open.push(at - 1);
            at = self.left.next[at];
        }
        open.retain(|call| self.calls[*call].start <= until);
        (until, first, open)
    }

    fn news(&mut self, until: Time, state: &M::State) -> bool {
        let reach = self.calls.partition_point(|call| call.start <= until);
        self.steps = self.steps.saturating_sub(1);
        let head = self.left.next[0].saturating_sub(1) / 64;
        let words = self.left.taken.get(head..(reach / 64 + 1).min(self.left.taken.len())).unwrap_or_default();
        self.seen.insert((head, words.into(), state.clone()))
    }

    fn choices(&mut self, open: Vec<usize>, state: &M::State, until: Time) -> Vec<(Option<usize>, M::State)> {
        let mut calls: Vec<usize> =
            open.into_iter().filter(|call| !self.model.reads_only(&self.calls[*call].op)).collect();
        calls.sort_by_key(|call| std::cmp::Reverse(self.calls[*call].end));
        self.steps = self.steps.saturating_sub(calls.len() as u64);
        let alone = self.model.by_itself(state, until).into_iter().map(|state| (None, state));
        let called =
            calls.into_iter().filter_map(|call| Some((Some(call), self.model.step(state, &self.calls[call].op)?)));
        alone.chain(called).collect()
    }

    fn note(&mut self, first: usize, state: &M::State) {
        let left = self.left.count;
        if left > 0 && self.farthest.as_ref().is_none_or(|(fewest, ..)| left < *fewest) {
            self.farthest = Some((left, first, state.clone()));
        }
    }
}
