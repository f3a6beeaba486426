//! Counts the work that clients got done while links between servers were cut.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::history::{Condition, History, Machine, Time, Told};

/// The work under partitions. A hand-over is a grant to another session than the previous one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partitioned {
    pub locks_handed_over: u64,
    /// Hand-overs in the clients' elections, which the workload names `e/…`.
    pub elections_handed_over: u64,
    pub watch_events: u64,
}

impl Partitioned {
    #[must_use]
    pub fn of(history: &History) -> Self {
        let changes = partitions(history);
        let is_cut = |at: Time| changes.range(..=at).next_back().is_some_and(|(_, is_cut)| *is_cut);
        let mut work = Self::default();
        let mut owners = BTreeMap::new();
        let mut newest = 0;
        for applied in &history.applied {
            if applied.index <= newest {
                continue;
            }
            newest = applied.index;
            for (name, session, _) in history.entries.get(&newest).into_iter().flat_map(|entry| &entry.granted) {
                if owners.insert(name, session).is_some_and(|before| before != session) && is_cut(applied.at) {
                    match name.starts_with("e/") {
                        true => work.elections_handed_over += 1,
                        false => work.locks_handed_over += 1,
                    }
                }
            }
        }
        for (at, told) in history.watches.iter().flat_map(|watch| &watch.told) {
            if let (Told::Events(events), true) = (told, is_cut(*at)) {
                work.watch_events += events.len() as u64;
            }
        }
        work
    }

    pub(super) fn add(&mut self, other: Self) {
        self.locks_handed_over += other.locks_handed_over;
        self.elections_handed_over += other.elections_handed_over;
        self.watch_events += other.watch_events;
    }
}

/// Returns each time at which a link between servers changed, and whether any was cut afterwards.
fn partitions(history: &History) -> BTreeMap<Time, bool> {
    let mut cut = BTreeSet::new();
    let mut changes = BTreeMap::new();
    for changed in &history.conditions {
        match changed.now {
            Condition::Cut(Machine::Server(from), Machine::Server(to)) => cut.insert((from, to)),
            Condition::Mended(Machine::Server(from), Machine::Server(to)) => cut.remove(&(from, to)),
            _ => continue,
        };
        changes.insert(changed.at, !cut.is_empty());
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{history::SECOND, report::sample};

    #[test]
    fn work_after_the_repair_does_not_count() {
        let mut history = sample::history();
        let work = Partitioned { locks_handed_over: 1, elections_handed_over: 0, watch_events: 1 };
        assert_eq!(Partitioned::of(&history), work);
        history.conditions.iter_mut().for_each(|changed| changed.at = changed.at.min(3 * SECOND));
        assert_eq!(Partitioned::of(&history), Partitioned::default());
    }
}
