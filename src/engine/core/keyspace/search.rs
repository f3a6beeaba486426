//! Finds the changes of some keys, without reading the changes of all other keys.

use std::iter;

use super::history::Unreadable;
use super::span::Interval;
use super::{Keyspace, PackedVersion, PastVersion};
use crate::command::{Revision, Span};
use crate::outcome::Change;
use crate::query::RevisionsAnswer;

impl Keyspace {
    /// See [`crate::query::Revisions`].
    ///
    /// Going through the interval's keys is quick if they are few, and going through the revisions
    /// is quick if those are few. The search does both in step, and ends when either is done.
    pub fn search(&self, interval: &Interval, from: Revision, visits_max: usize) -> RevisionsAnswer {
        let all = |revisions| RevisionsAnswer { revisions, upto: self.revision };
        if interval.is_empty() {
            return all(Vec::new());
        }
        let mut keys = self.visit_keys(interval, from);
        let (mut by_key, mut by_revision, mut visits) = (Vec::new(), Vec::new(), 0);
        for written in self.history.revisions_from(from) {
            for _ in written.versions() {
                if visits == visits_max {
                    return RevisionsAnswer { revisions: by_revision, upto: written.revision() - 1 };
                }
                visits += 1;
                let Some(revision) = keys.next() else {
                    by_key.sort_unstable();
                    by_key.dedup();
                    return all(by_key);
                };
                by_key.extend(revision);
            }
            if written.versions().iter().any(|version| interval.contains(version.key())) {
                by_revision.push(written.revision());
            }
        }
        all(by_revision)
    }

    /// Yields the revision of each version of these keys from `from` on, in no order. It yields
    /// `None` for a visit that finds nothing, so that the caller can count the work.
    fn visit_keys(&self, interval: &Interval, from: Revision) -> impl Iterator<Item = Option<Revision>> {
        let live = self.scan(interval).map(move |version| Some(version.mod_revision()).filter(|at| *at >= from));
        let past = self.history.keys_in(interval).flat_map(move |versions| {
            let newest_first = versions.iter().rev().map(|version| version.mod_revision());
            iter::once(None).chain(newest_first.take_while(move |at| *at >= from).map(Some))
        });
        live.chain(past)
    }

    /// Visits the deleted keys of an interval whose deletions are still in the history, each with
    /// its tombstone. Leaves out claims.
    pub fn deleted(&self, interval: &Interval) -> impl Iterator<Item = &PackedVersion> + use<'_> {
        let keys = (!interval.is_empty()).then(|| self.history.keys_in(interval)).into_iter().flatten();
        keys.filter_map(|versions| {
            let mut newest_first = versions.iter().rev();
            let tombstone = newest_first.next()?.tombstone()?;
            let was_claim = newest_first.next().is_some_and(PastVersion::is_claim);
            (!was_claim && self.get(tombstone.key()).is_none()).then_some(tombstone)
        })
    }

    /// Visits the keys of an interval that have a live or a past version, in order.
    pub fn known_keys(&self, interval: &Interval) -> impl Iterator<Item = &[u8]> + use<'_> {
        let past = (!interval.is_empty()).then(|| self.history.keys_in(interval)).into_iter().flatten();
        let mut past = past.filter_map(|versions| versions.get(0)).map(PastVersion::key).peekable();
        let mut live = self.scan(interval).map(PackedVersion::key).peekable();
        iter::from_fn(move || {
            let key = *[live.peek(), past.peek()].into_iter().flatten().min()?;
            live.next_if_eq(&key);
            past.next_if_eq(&key);
            Some(key)
        })
    }

    /// Returns the first revision of the history from `from` on, with its wall clock.
    pub fn dated_revision(&self, from: Revision) -> Result<Option<(Revision, u64)>, Unreadable> {
        let first = self.history.revisions_from(from).next().and_then(|written| written.versions().first());
        let date = |first: &PastVersion| Ok((first.mod_revision(), self.history.read(first)?.fields().wall_ms));
        first.map(date).transpose()
    }

    /// Returns the events of one revision for the keys of `span`.
    pub fn change_of(&self, span: &Span, revision: Revision, before: bool) -> Result<Change, Unreadable> {
        let events = if let Span::Key(key) = span {
            let version = self.version_at(key, revision).filter(|version| version.mod_revision() == revision);
            version.iter().map(|version| self.event(version, before)).collect::<Result<_, _>>()?
        } else {
            let written = self.history.revisions_from(revision).next().filter(|found| found.revision() == revision);
            let versions = written.into_iter().flat_map(|written| written.versions());
            let own = versions.filter(|version| span.contains(version.key()));
            own.map(|version| self.event(version, before)).collect::<Result<_, _>>()?
        };
        Ok(Change { revision, events })
    }
}
