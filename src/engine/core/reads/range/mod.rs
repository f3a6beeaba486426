//! Range reads, which return the keys in an interval or the children of a path, at the newest or an
//! earlier revision.

mod budget;
mod sorted;
#[cfg(test)]
mod tests;

use std::borrow::Borrow;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::command::{Revision, Span};
use crate::keyspace::span::Interval;
use crate::keyspace::version::KeyVersion;
use crate::keyspace::{Keyspace, PackedVersion, PastVersion, after};
use crate::levels::{LEVEL_ETCD, LEVEL_LARGE_TREE, LEVEL_TREE};
use crate::limits::{RANGE_BYTES_MAX, RANGE_ENTRIES_MAX};
use crate::query::{Filter, LargerThan, Page, Query, Range, RangeAnswer, Select, Sort, WholeRange};
use crate::refusal::Refusal;
use crate::state::State;
pub(crate) use budget::Budget;
pub(crate) use sorted::check_sortable;

/// How a descending range orders entries with equal sort values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ties {
    /// Ties are in ascending key order, as in an ascending range.
    Ascending,
    /// Ties are in descending key order.
    Descending,
}

/// Returns the feature level whose limit on key length applies to queries. At level 3, queries use
/// the larger limit of level 4: if a page ends with a node key of maximum length, the next page's
/// start key is one byte longer. Using the larger limit is safe, since queries don't enter the log.
fn query_level(state: &State) -> u32 {
    if state.level == LEVEL_TREE { LEVEL_LARGE_TREE } else { state.level }
}

impl Query for Range {
    type Answer = RangeAnswer;

    fn answer(&self, state: &State) -> Result<RangeAnswer, Refusal> {
        self.check(query_level(state))?;
        fill(state, self, true, &mut Budget::of(RANGE_BYTES_MAX), Ties::Ascending)
    }
}

impl Query for WholeRange {
    type Answer = RangeAnswer;

    fn answer(&self, state: &State) -> Result<RangeAnswer, Refusal> {
        let range = Range { whole: true, ..self.0.clone() };
        range.check(query_level(state))?;
        fill(state, &range, true, &mut Budget::unbounded(), Ties::Ascending)
    }
}

impl Query for Page {
    type Answer = RangeAnswer;

    fn answer(&self, state: &State) -> Result<RangeAnswer, Refusal> {
        self.range.check(query_level(state))?;
        if self.range.sort != Sort::Key || self.range.whole {
            return Err(Refusal::InvalidArgument(
                "a paged read must be sorted by key, and can't ask for the whole range".to_owned(),
            ));
        }
        fill(state, &self.range, false, &mut Budget::of(self.bytes_max.min(RANGE_BYTES_MAX)), Ties::Ascending)
    }
}

impl Query for LargerThan {
    type Answer = bool;

    fn answer(&self, state: &State) -> Result<bool, Refusal> {
        let within = match &self.select {
            Select::Span(span) => Interval::from(span),
            Select::Children(path) => Interval::prefix(&below(path)),
        };
        Ok(state.keyspace.scan(&within).nth(self.keys).is_some())
    }
}

/// Validates the revision that a read requests. Returns `None` if the read is at the newest
/// revision.
fn revision(keyspace: &Keyspace, requested: Revision) -> Result<Option<Revision>, Refusal> {
    #[cfg(madsim)]
    ringfence_probes::plant!(OldestRevisionRefused => crate::mistakes::refuse_oldest(keyspace, requested)?);
    #[cfg(madsim)]
    ringfence_probes::plant!(OldestVersionMissing => let requested = crate::mistakes::skip_lost(keyspace, requested));
    match requested {
        0 => Ok(None),
        requested if requested > keyspace.revision => {
            Err(Refusal::RevisionFuture { requested, newest: keyspace.revision })
        }
        requested if requested < keyspace.compacted => {
            Err(Refusal::RevisionCompacted { requested, compacted: keyspace.compacted })
        }
        requested if requested == keyspace.revision => Ok(None),
        requested => Ok(Some(requested)),
    }
}

/// Runs a range read within a transaction. The transaction must already be validated. The read sees
/// the transaction's earlier writes.
///
/// A transaction's reply is stored in a retry table, so an entry must give the same reply in every
/// release. At feature levels 1 and 2, a descending range therefore lists ties in descending key
/// order, as the releases with those levels did.
///
/// # Errors
/// As for [`fill`].
pub(crate) fn read(state: &State, range: &Range, counts: bool, budget: &mut Budget) -> Result<RangeAnswer, Refusal> {
    let ties = if state.level > LEVEL_ETCD { Ties::Ascending } else { Ties::Descending };
    fill(state, range, counts, budget, ties)
}

/// Runs a range read that is already validated. If `counts` is true, the answer's count also
/// includes the entries that don't fit.
///
/// # Errors
/// If the revision can't be read, or if `range.whole` is set and the entries don't fit in the
/// answer.
fn fill(state: &State, range: &Range, counts: bool, budget: &mut Budget, ties: Ties) -> Result<RangeAnswer, Refusal> {
    let keyspace = &state.keyspace;
    let is_bounded = range.whole && budget.is_bounded();
    let limit = if is_bounded { range.limit.min(RANGE_ENTRIES_MAX) } else { range.limit };
    let mut builder = AnswerBuilder { range, limit, budget, counts, ties, answer: RangeAnswer::default() };
    match revision(keyspace, range.revision)? {
        Some(revision) if range.sort == Sort::Key => builder.earlier(keyspace, revision)?,
        Some(revision) => builder.earlier_sorted(keyspace, revision)?,
        None if range.sort == Sort::Key => builder.newest(keyspace),
        None => builder.newest_sorted(state),
    }
    let answer = builder.answer;
    if is_bounded && answer.more && answer.keys.len() < range.limit {
        let limit = RANGE_ENTRIES_MAX as u64;
        return Err(match answer.keys.len() {
            RANGE_ENTRIES_MAX => Refusal::LimitExceeded { what: "range entries".to_owned(), limit, actual: limit + 1 },
            _ => budget.refusal(),
        });
    }
    Ok(answer)
}

/// Returns the next key in `rest` that existed at a past revision, and shrinks the interval `rest`
/// to exclude that key.
fn next_at(keyspace: &Keyspace, rest: &mut Interval, revision: Revision, descending: bool) -> Option<PastVersion> {
    if descending {
        let found = keyspace.last_at(rest, revision)?;
        rest.end = Some(found.own_key());
        Some(found)
    } else {
        let found = keyspace.first_at(rest, revision)?;
        rest.start = after(found.key());
        Some(found)
    }
}

/// Builds the answer to a range read.
struct AnswerBuilder<'a> {
    range: &'a Range,
    /// Maximum number of entries.
    limit: usize,
    budget: &'a mut Budget,
    counts: bool,
    ties: Ties,
    answer: RangeAnswer,
}

impl AnswerBuilder<'_> {
    fn newest(&mut self, keyspace: &Keyspace) {
        let descending = self.range.descending;
        match &self.range.select {
            Select::Span(Span::Prefix(prefix)) if self.range.count_only && prefix.is_empty() => {
                self.answer.count = keyspace.len() as u64;
            }
            // Fast path for by far the most frequent read.
            Select::Span(Span::Key(key)) => {
                if let Some(version) = keyspace.get(key) {
                    let _ = self.add(version);
                }
            }
            Select::Span(span) => {
                let mut found = keyspace.scan(&Interval::from(span));
                let _ = if descending {
                    found.rev().try_for_each(|version| self.add(version))
                } else {
                    found.try_for_each(|version| self.add(version))
                };
            }
            Select::Children(path) => {
                let found = children(
                    path,
                    descending,
                    |rest| keyspace.scan(rest).next().cloned(),
                    |key| keyspace.get(key).is_some(),
                );
                let _ = found.iter().try_for_each(|child| match child {
                    Child::Key(version) => self.add(version),
                    Child::Path(path) => self.add_path(path),
                });
            }
        }
    }

    fn earlier(&mut self, keyspace: &Keyspace, revision: Revision) -> Result<(), Refusal> {
        match &self.range.select {
            Select::Span(span) => {
                let mut rest = Interval::from(span);
                while let Some(version) = next_at(keyspace, &mut rest, revision, self.range.descending) {
                    if self.add_past(keyspace, revision, &version)?.is_break() {
                        break;
                    }
                }
            }
            Select::Children(path) => {
                let found = children(
                    path,
                    self.range.descending,
                    |rest| keyspace.first_at(rest, revision),
                    |key| keyspace.get_at(key, revision).is_some(),
                );
                for child in found {
                    let added = match child {
                        Child::Key(version) => self.add_past(keyspace, revision, &version)?,
                        Child::Path(path) => self.add_path(&path),
                    };
                    if added.is_break() {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds a version to the answer. Returns `Break` once further versions can't change the answer.
    fn add(&mut self, version: &PackedVersion) -> ControlFlow<()> {
        if !self.passes(version) {
            self.answer.count += u64::from(self.counts);
            return ControlFlow::Continue(());
        }
        if self.has_space(version.key(), || version.size())? {
            self.push_version(version);
        }
        ControlFlow::Continue(())
    }

    fn push_version(&mut self, version: &PackedVersion) {
        self.answer.keys.push(if self.range.keys_only { version.unpack_key() } else { version.unpack() });
    }

    /// Adds a past version to the answer, like [`Self::add`]. A spilled version is read back only
    /// if it goes into the answer or a filter must examine it.
    fn add_past(
        &mut self,
        keyspace: &Keyspace,
        revision: Revision,
        version: &PastVersion,
    ) -> Result<ControlFlow<()>, Refusal> {
        if self.range.filter != Filter::default() {
            return Ok(self.add(&keyspace.read(version, revision)?));
        }
        let space = self.has_space(version.key(), || version.size());
        if space == ControlFlow::Continue(true) {
            self.push_version(&keyspace.read(version, revision)?);
        }
        Ok(space.map_continue(drop))
    }

    /// Adds a path to the answer, like [`Self::add`]. The path isn't a key itself, but has keys
    /// below it.
    fn add_path(&mut self, path: &Bytes) -> ControlFlow<()> {
        if self.has_space(path, || path.len())? {
            self.answer.keys.push(KeyVersion { key: path.clone(), ..KeyVersion::default() });
        }
        ControlFlow::Continue(())
    }

    /// Counts an entry, and returns whether the entry goes into the answer. `size` returns the
    /// bytes of the entry's key and value.
    fn has_space(&mut self, key: &[u8], size: impl FnOnce() -> usize) -> ControlFlow<(), bool> {
        let Self { range, limit, budget, counts, answer, .. } = self;
        answer.count += 1;
        if range.count_only || answer.more {
            return ControlFlow::Continue(false);
        }
        let bytes = if range.keys_only { key.len() } else { size() };
        // A page always accepts its first entry, however large, so that paging makes progress.
        let fits = budget.holds(1, bytes) || (!*counts && answer.keys.is_empty());
        if answer.keys.len() == *limit || !fits {
            answer.more = true;
            return if *counts { ControlFlow::Continue(false) } else { ControlFlow::Break(()) };
        }
        budget.spend(bytes);
        ControlFlow::Continue(true)
    }
}

/// The prefix of all keys below a path.
fn below(path: &Bytes) -> Bytes {
    if path.is_empty() { Bytes::new() } else { [&path[..], b"/"].concat().into() }
}

/// A direct child of a path.
enum Child<V> {
    Key(V),
    /// A path that isn't a key itself, but has keys below it.
    Path(Bytes),
}

impl<V: Borrow<[u8]>> Child<V> {
    fn key(&self) -> &[u8] {
        match self {
            Self::Key(version) => version.borrow(),
            Self::Path(path) => path,
        }
    }
}

/// Returns the direct children of a path, in order. A child is either an existing key
/// `<path>/<name>`, or a path that isn't a key but has keys below it. The callback `first` must
/// return the first key in an interval, and `is_key` must say whether a key exists.
///
/// For the empty path, the children are the first segments of the keys: `a` for `a/b`, and `/a` for
/// `/a/b`.
fn children<V: Borrow<[u8]>>(
    path: &Bytes,
    descending: bool,
    first: impl Fn(&Interval) -> Option<V>,
    is_key: impl Fn(&[u8]) -> bool,
) -> Vec<Child<V>> {
    let prefix = below(path);
    let mut rest = Interval::prefix(&prefix);
    let mut found = Vec::new();
    while let Some(version) = first(&rest) {
        let Some(child) = parent_below(version.borrow(), prefix.len()) else {
            rest.start = after(version.borrow());
            found.push(Child::Key(version));
            continue;
        };
        // "0" follows "/" in byte order, so this skips all keys below the child.
        rest.start = [&child[..], b"0"].concat().into();
        #[cfg(madsim)]
        ringfence_probes::plant!(PathListedTwice => rest.start = after(version.borrow()));
        if !is_key(&child) {
            found.push(Child::Path(child));
        }
    }
    // Sort the children, because the scan can find them out of order: the key "a-b" comes before
    // "a/b", but the child "a" comes before "a-b".
    found.sort_by(|one, other| if descending { other.key().cmp(one.key()) } else { one.key().cmp(other.key()) });
    found
}

/// If the key is deeper than a direct child, returns the path of the direct child that is the key's
/// ancestor.
fn parent_below(key: &[u8], prefix: usize) -> Option<Bytes> {
    let leading = usize::from(prefix == 0 && key.starts_with(b"/"));
    let from = prefix + leading;
    let slash = key.get(from..)?.iter().position(|&byte| byte == b'/')?;
    Some(Bytes::copy_from_slice(&key[..from + slash]))
}
