//! Selects the holds for one page of an answer.

use std::cmp::Reverse;

use bytes::Bytes;
use ringfence_core::{
    Span,
    tree::{ROOT_KEY, path_of},
};
use ringfence_proto::{
    peer::{HoldSearch, NameRange},
    v1::{LockHistoryRequest, RecordedHold},
};

use super::record::{self, Key};
use crate::observe::keyset::KeySet;

pub struct Search<'a> {
    pub wanted: &'a LockHistoryRequest,
    visible: KeySet,
    readable: KeySet,
    /// The node that the wanted name stands for.
    pub node: Option<Bytes>,
    before: Option<Key>,
    with_waiters: bool,
}

impl<'a> Search<'a> {
    pub fn of(search: &'a HoldSearch) -> Option<Self> {
        let span = |NameRange { start, end }| match end {
            Some(end) => Span::Between { start, end },
            None => Span::From(start),
        };
        let set = |ranges: &[NameRange]| KeySet::of(&ranges.iter().cloned().map(span).collect::<Vec<_>>());
        let wanted = search.wanted.as_ref()?;
        let before = wanted.before.as_ref().map(record::key);
        Some(Self {
            wanted,
            visible: set(&search.visible),
            readable: set(&search.readable),
            node: node_key(&wanted.name),
            before,
            with_waiters: search.with_waiters,
        })
    }

    /// Whether the search also wants the holds that their holders released.
    pub fn wants_all_ends(&self) -> bool {
        !self.wanted.lost && !self.wanted.name.is_empty()
    }

    pub fn wants(&self, hold: &RecordedHold) -> bool {
        (if record::is_node(hold) { self.wants_node(&hold.name) } else { self.wants_lock(&hold.name) })
            && (hold.ended.is_empty() || hold.ended_wall_ms >= self.wanted.since_wall_ms)
            && (self.with_waiters || hold.granted_wall_ms > 0)
            && self.before.as_ref().is_none_or(|before| record::key(hold) < *before)
    }

    fn wants_lock(&self, name: &[u8]) -> bool {
        (self.wanted.name.is_empty() || self.wanted.name == name) && self.visible.contains(name)
    }

    pub fn wants_node(&self, key: &[u8]) -> bool {
        let rest = self.node.as_ref().and_then(|node| key.strip_prefix(&node[..]));
        (self.wanted.name.is_empty() || matches!(rest, Some([] | [b'/', ..]))) && self.readable.contains(key)
    }

    /// One hold more than a page shows whether another page follows.
    pub fn enough(&self) -> usize {
        self.wanted.limit as usize + 1
    }

    /// Keeps enough of the wanted holds, each once, newest first. Of two records of one hold, keeps
    /// the one that says more: an older member knows neither remarks nor values.
    pub fn select(&self, holds: &mut Vec<RecordedHold>) {
        holds.retain(|hold| self.wants(hold));
        holds.sort_by_cached_key(|hold| Reverse((record::key(hold), hold.lost, hold.reason.len(), hold.holder.len())));
        holds.dedup_by(|one, other| record::key(one) == record::key(other));
        holds.truncate(self.enough());
    }
}

/// Returns the key of the node that `zk/PATH` or `/PATH` stands for.
pub fn node_key(name: &[u8]) -> Option<Bytes> {
    let path = path_of(name).or_else(|| name.starts_with(b"/").then_some(name))?;
    Some([ROOT_KEY, path.strip_suffix(b"/").unwrap_or(path)].concat().into())
}
