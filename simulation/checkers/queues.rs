//! The queues of all locks, computed from the log.

use std::collections::{BTreeMap, BTreeSet};

use super::facts::Facts;
use crate::history::{Entry, Mode};

/// The claims of one lock by token, each with its mode and a flag that is true for an owner.
pub(super) type Queue = BTreeMap<u64, (Option<Mode>, bool)>;

#[derive(Default)]
pub(super) struct Queues<'a>(pub BTreeMap<&'a str, Queue>);

impl<'a> Queues<'a> {
    /// Applies an entry, and returns the names of the locks that it touched.
    pub fn follow(&mut self, facts: &Facts<'_>, index: u64, entry: &'a Entry) -> BTreeSet<&'a str> {
        let mut touched: BTreeSet<&str> = BTreeSet::new();
        for (name, _, token, mode) in &entry.claimed {
            // A retried request reports its claim again. Don't add a claim that has already ended.
            if facts.claims[token].ended.is_none_or(|ended| ended >= index) {
                self.0.entry(name).or_default().entry(*token).or_insert((Some(*mode), false));
                touched.insert(name);
            }
        }
        for (name, _, token) in &entry.granted {
            self.0.entry(name).or_default().entry(*token).or_insert((facts.claims[token].mode, false)).1 = true;
            touched.insert(name);
        }
        for (name, _, token) in &entry.ended {
            self.0.entry(name).or_default().remove(token);
            touched.insert(name);
        }
        touched
    }
}
