//! Filters the entries of a range read, and sorts them by a field other than the key.

use super::{AnswerBuilder, Ties};
use crate::check::check_limit;
use crate::claims::keys::name_above;
use crate::claims::queues::Queue;
use crate::command::Revision;
use crate::keyspace::span::Interval;
use crate::keyspace::{Keyspace, PackedVersion};
use crate::limits::SORT_KEYS_MAX;
use crate::query::{Filter, Range, Select, Sort};
use crate::refusal::Refusal;
use crate::state::State;

/// Refuses a range read within a transaction if sorting its keys would take too long.
pub(crate) fn check_sortable(state: &State, range: &Range) -> Result<(), Refusal> {
    let Select::Span(span) = &range.select else { return Ok(()) };
    if range.sort == Sort::Key || queue(state, range).is_some() {
        return Ok(());
    }
    let many = state.keyspace.scan(&span.into()).nth(SORT_KEYS_MAX).is_some();
    check_limit("keys to sort", SORT_KEYS_MAX + usize::from(many), SORT_KEYS_MAX)
}

/// Returns a lock's queue if the range read can be answered from that queue alone. For that, the
/// range must select exactly the queue's claims and sort them by create revision, which is the
/// queue's own order. etcd clients implement locks with such reads, to find the owner and the claim
/// just ahead of their own. This shortcut keeps those reads cheap in a long queue.
fn queue<'a>(state: &'a State, range: &Range) -> Option<&'a Queue> {
    let Select::Span(span) = &range.select else { return None };
    let by_creation = range.sort == Sort::CreateRevision && range.filter.mod_revision == Filter::default().mod_revision;
    let keys = Interval::from(span);
    let name = name_above(&keys).filter(|_| by_creation)?;
    state.queues.get(name).filter(|queue| !queue.is_mixed())
}

impl AnswerBuilder<'_> {
    /// Whether the filter lets a version through.
    pub(super) fn passes(&self, version: &PackedVersion) -> bool {
        let Filter { create_revision, mod_revision } = self.range.filter;
        let within = |(min, max): (Revision, Revision), revision| (min..=max).contains(&revision);
        self.range.filter == Filter::default()
            || (within(mod_revision, version.mod_revision()) && within(create_revision, version.create_revision()))
    }

    pub(super) fn newest_sorted(&mut self, state: &State) {
        let Select::Span(span) = &self.range.select else { return };
        if let Some(queue) = queue(state, self.range) {
            let (min, max) = self.range.filter.create_revision;
            let claims = queue.between(min, max);
            #[cfg(madsim)]
            let claims = claims.filter(|(token, _)| !crate::mistakes::is_missed(self.range, queue, *token));
            let keys = claims.map(|(_, claim)| &claim.key[..]);
            let found = |key: &[u8]| state.keyspace.get(key);
            if self.range.descending {
                self.add_first(keys.rev().filter_map(found));
            } else {
                self.add_first(keys.filter_map(found));
            }
            self.answer.count = (queue.owners() + queue.waiting()) as u64;
            return;
        }
        let mut count = 0;
        let found = state.keyspace.scan(&span.into()).inspect(|_| count += 1).filter(|version| self.passes(version));
        let found = found.collect();
        self.add_sorted(found);
        self.answer.count = count;
    }

    pub(super) fn earlier_sorted(&mut self, keyspace: &Keyspace, revision: Revision) -> Result<(), Refusal> {
        let Select::Span(span) = &self.range.select else { return Ok(()) };
        let (mut rest, mut found, mut count) = (Interval::from(span), Vec::new(), 0);
        while let Some(version) = super::next_at(keyspace, &mut rest, revision, false) {
            count += 1;
            found.push(keyspace.read(&version, revision)?);
        }
        self.add_sorted(found.iter().filter(|version| self.passes(version)).collect());
        self.answer.count = count;
        Ok(())
    }

    fn add_sorted(&mut self, mut found: Vec<&PackedVersion>) {
        let Range { sort, descending, .. } = *self.range;
        let ties = self.ties;
        let order = |one: &&PackedVersion, other: &&PackedVersion| {
            let by_target = match sort {
                Sort::Key => one.cmp(other),
                Sort::Version => one.version().cmp(&other.version()),
                Sort::CreateRevision => one.create_revision().cmp(&other.create_revision()),
                Sort::ModRevision => one.mod_revision().cmp(&other.mod_revision()),
                Sort::Value => one.value().cmp(other.value()),
            };
            let by_target = if descending { by_target.reverse() } else { by_target };
            by_target.then_with(|| match ties {
                Ties::Descending if descending => other.cmp(one),
                _ => one.cmp(other),
            })
        };
        // Keep one entry beyond the limit, to detect that more entries follow. The entries after
        // that one needn't be sorted.
        if self.limit < found.len() {
            found.select_nth_unstable_by(self.limit, order);
            found.truncate(self.limit + 1);
        }
        found.sort_unstable_by(order);
        self.add_first(found.into_iter());
    }

    /// Adds the sorted versions to the answer, and stops at the first version that doesn't fit.
    fn add_first<'a>(&mut self, versions: impl Iterator<Item = &'a PackedVersion>) {
        for version in versions {
            if self.range.count_only || self.add(version).is_break() || self.answer.more {
                return;
            }
        }
    }
}
