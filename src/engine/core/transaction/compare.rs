//! Evaluates a transaction's comparisons.

use crate::check::check_limit;
use crate::command::{Compare, Relation, Span, Target};
use crate::keyspace::PackedVersion;
use crate::keyspace::span::Interval;
use crate::limits::COMPARE_KEYS_MAX;
use crate::refusal::Refusal;
use crate::state::State;

/// Evaluates the comparisons in a transaction and in its nested transactions.
pub(super) struct Comparing<'a> {
    state: &'a State,
    /// The number of keys that range comparisons have visited.
    keys_visited: usize,
}

impl<'a> Comparing<'a> {
    pub fn new(state: &'a State) -> Self {
        Self { state, keys_visited: 0 }
    }

    /// Whether all comparisons hold. Stops at the first that fails.
    pub fn all_hold(&mut self, list: &[Compare]) -> Result<bool, Refusal> {
        for compare in list {
            if !self.holds(compare)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn holds(&mut self, compare: &Compare) -> Result<bool, Refusal> {
        let Span::Key(key) = &compare.span else { return self.holds_for_all(compare) };
        if let Target::Holds(token) = &compare.target {
            #[cfg(madsim)]
            if !self.state.is_owner(key, *token) {
                ringfence_probes::hit(ringfence_probes::marks::FENCED_WRITE_REFUSED);
            }
            return Ok(self.state.is_owner(key, *token));
        }
        Ok(satisfies(self.state, self.state.keyspace.get(key), compare))
    }

    fn holds_for_all(&mut self, compare: &Compare) -> Result<bool, Refusal> {
        let mut found = self.state.keyspace.scan(&Interval::from(&compare.span)).peekable();
        if found.peek().is_none() {
            return Ok(satisfies(self.state, None, compare));
        }
        for version in found {
            self.keys_visited += 1;
            check_limit("compared keys", self.keys_visited, COMPARE_KEYS_MAX)?;
            if !satisfies(self.state, Some(version), compare) {
                return Ok(false);
            }
            #[cfg(madsim)]
            ringfence_probes::plant!(FirstKeyCompared => break);
        }
        Ok(true)
    }
}

fn satisfies(state: &State, version: Option<&PackedVersion>, compare: &Compare) -> bool {
    let relation = compare.relation;
    let number = |of: fn(&PackedVersion) -> u64, operand: u64| relates(relation, &version.map_or(0, of), &operand);
    match &compare.target {
        Target::Value(value) => match version {
            Some(version) => relates(relation, &version.value(), &&value[..]),
            None => relation == Relation::NotEqual && !compare.value_required,
        },
        Target::CreateRevision(revision) => number(PackedVersion::create_revision, *revision),
        Target::ModRevision(revision) => number(PackedVersion::mod_revision, *revision),
        Target::Version(count) => number(PackedVersion::version, *count),
        Target::Session(id) => number(|version| version.session().map_or(0, |id| id.0), *id),
        Target::End(end_ms) => {
            relates(relation, &version.and_then(|version| state.ends.get(version.key())).unwrap_or(0), end_ms)
        }
        Target::Clock(clock_ms) => relates(relation, &state.clock_ms, clock_ms),
        // Unreachable: validation refuses `Holds` on a range.
        Target::Holds(_) => false,
    }
}

fn relates<T: Ord>(relation: Relation, target: &T, operand: &T) -> bool {
    match relation {
        Relation::Equal => target == operand,
        Relation::NotEqual => target != operand,
        Relation::Less => target < operand,
        Relation::Greater => target > operand,
    }
}
