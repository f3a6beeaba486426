//! Counts waiting claims without storing their lock names. The counts still let each caller see a
//! total for only the locks that it may see.
//!
//! The start and end keys of all access rules divide the range of lock names into sections, and
//! each section has its own count. A caller's total is the sum over the sections that the caller
//! may see completely.

use std::{collections::BTreeSet, ops::Bound};

use bytes::Bytes;
use ringfence_core::{Span, State, access::Access};

use super::elections::ElectionNames;
use crate::observe::keyset::{Interval, KeySet};

/// Maximum number of non-empty sections in a sample. If more sections have waiters, the sample
/// keeps only the overall total.
const SECTIONS_MAX: usize = 64;

/// The number of claims that were waiting for locks when a sample was taken. Election candidates
/// don't count.
#[derive(Default)]
pub(crate) struct Waiters {
    total: u64,
    sections: Option<Vec<(Interval, u64)>>,
}

impl Waiters {
    /// Counts the waiters in all queues. Call it on a blocking thread.
    pub(super) fn count(state: &State, elections: &ElectionNames) -> Self {
        let access = state.read(&Access).unwrap_or_default();
        let rules = access.roles.iter().flat_map(|role| &role.rules).map(|rule| rule.span.edges());
        let edges: BTreeSet<Bytes> = rules.flat_map(|(start, end)| end.into_iter().chain([start])).collect();
        let mut sections: Vec<(Interval, u64)> = Vec::new();
        let queues = state.contended_queues_in(&Span::From(Bytes::new()));
        for queue in queues.filter(|queue| !elections.contains(queue.name)) {
            let waiting = queue.waiting() as u64;
            match sections.last_mut() {
                Some(((_, end), count)) if end.as_ref().is_none_or(|end| queue.name < end) => *count += waiting,
                _ => {
                    let start = edges.range::<Bytes, _>(..=queue.name).next_back().cloned().unwrap_or_default();
                    let end = edges.range::<Bytes, _>((Bound::Excluded(queue.name), Bound::Unbounded)).next();
                    sections.push(((start, end.cloned()), waiting));
                }
            }
        }
        let total = sections.iter().map(|(_, count)| count).sum();
        Self { total, sections: (sections.len() <= SECTIONS_MAX).then_some(sections) }
    }

    /// Returns the number of waiters for these lock names, or `None` if the sample kept only a
    /// total.
    pub fn among(&self, names: &KeySet) -> Option<u64> {
        if names.is_everything() {
            return Some(self.total);
        }
        Some(self.sections.as_ref()?.iter().filter(|(section, _)| names.covers(section)).map(|(_, count)| count).sum())
    }
}
