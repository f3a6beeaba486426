//! Selects the holds for one page of an answer.

use std::cmp::Reverse;

use ringfence_core::Span;
use ringfence_proto::{
    peer::{HoldSearch, NameRange},
    v1::{LockHistoryRequest, RecordedHold},
};

use super::record::{self, Key};
use crate::observe::keyset::KeySet;

pub struct Search<'a> {
    pub wanted: &'a LockHistoryRequest,
    visible: KeySet,
    before: Option<Key>,
    with_waiters: bool,
}

impl<'a> Search<'a> {
    pub fn of(search: &'a HoldSearch) -> Option<Self> {
        let span = |NameRange { start, end }| match end {
            Some(end) => Span::Between { start, end },
            None => Span::From(start),
        };
        let spans: Vec<_> = search.visible.iter().cloned().map(span).collect();
        let wanted = search.wanted.as_ref()?;
        let before = wanted.before.as_ref().map(record::key);
        Some(Self { wanted, visible: KeySet::of(&spans), before, with_waiters: search.with_waiters })
    }

    /// Whether the search also wants the holds that their holders released.
    pub fn wants_all_ends(&self) -> bool {
        !self.wanted.lost && !self.wanted.name.is_empty()
    }

    pub fn wants(&self, hold: &RecordedHold) -> bool {
        (self.wanted.name.is_empty() || self.wanted.name == hold.name)
            && (hold.ended.is_empty() || hold.ended_wall_ms >= self.wanted.since_wall_ms)
            && (self.with_waiters || hold.granted_wall_ms > 0)
            && self.visible.contains(&hold.name)
            && self.before.as_ref().is_none_or(|before| record::key(hold) < *before)
    }

    /// One hold more than a page shows whether another page follows.
    pub fn enough(&self) -> usize {
        self.wanted.limit as usize + 1
    }

    /// Keeps enough of the wanted holds, each once, newest first.
    pub fn select(&self, holds: &mut Vec<RecordedHold>) {
        holds.retain(|hold| self.wants(hold));
        holds.sort_by_cached_key(|hold| Reverse(record::key(hold)));
        holds.dedup_by(|one, other| record::key(one) == record::key(other));
        holds.truncate(self.enough());
    }
}
