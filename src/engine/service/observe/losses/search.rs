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
use crate::{
    ended::Hold,
    observe::{keyset::KeySet, needle::Needle},
};

pub struct Search<'a> {
    pub wanted: &'a LockHistoryRequest,
    visible: KeySet,
    readable: KeySet,
    listed: KeySet,
    /// The node that the wanted name stands for.
    pub node: Option<Bytes>,
    before: Option<Key>,
    with_waiters: bool,
    needle: Needle,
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
            listed: set(&search.listed),
            node: node_key(&wanted.name),
            before,
            with_waiters: search.with_waiters,
            needle: Needle::new(search.text.as_bytes()),
        })
    }

    /// Whether the search also wants the holds that their holders released.
    pub fn wants_all_ends(&self) -> bool {
        !self.wanted.lost && !self.wanted.failed && self.has_names()
    }

    /// Whether the caller gave a name or a prefix. Otherwise it wants the incidents of all locks.
    pub fn has_names(&self) -> bool {
        self.wanted.prefix || !self.wanted.name.is_empty()
    }

    /// Whether the search wants a hold that is still in memory, by the way in which it ended.
    pub fn wants_end(&self, hold: &Hold<&[u8]>) -> bool {
        hold.granted_wall_ms.is_some() && (hold.is_lost() || self.wants_outcome(hold.is_success()))
    }

    fn wants_outcome(&self, is_success: Option<bool>) -> bool {
        self.wants_all_ends() || (self.wanted.failed && is_success == Some(false))
    }

    pub fn wants(&self, hold: &RecordedHold) -> bool {
        (if record::is_node(hold) {
            self.wants_node(&hold.name, hold.is_public_node)
        } else {
            self.wants_lock(&hold.name)
        }) && (hold.ended.is_empty() || hold.ended_wall_ms >= self.wanted.since_wall_ms)
            && (hold.outcome.is_none() || self.wants_outcome(hold.is_success()))
            && (self.with_waiters || hold.granted_wall_ms > 0)
            && self.before.as_ref().is_none_or(|before| record::key(hold) < *before)
            && self.wants_text(&hold.name, hold.session_owner.as_bytes(), public_value(hold).as_bytes())
    }

    pub fn wants_text(&self, name: &[u8], owner: &[u8], value: &[u8]) -> bool {
        self.needle.is_in(name) || self.needle.is_in(owner) || self.needle.is_in(value)
    }

    pub fn wants_lock(&self, name: &[u8]) -> bool {
        self.wants_rest(name.strip_prefix(&self.wanted.name[..]), <[u8]>::is_empty) && self.visible.contains(name)
    }

    /// Judges a name by what follows the wanted one in it.
    fn wants_rest(&self, rest: Option<&[u8]>, is_exact: impl Fn(&[u8]) -> bool) -> bool {
        self.wanted.name.is_empty() || rest.is_some_and(|rest| self.wanted.prefix || is_exact(rest))
    }

    pub fn wants_node(&self, key: &[u8], is_public: bool) -> bool {
        let rest = self.node.as_ref().and_then(|node| key.strip_prefix(&node[..]));
        let is_too_far = self.wanted.name.ends_with(b"/") && !rest.is_none_or(is_at_or_below);
        let may_see = || self.readable.contains(key) || (is_public && self.listed.contains(key));
        self.wants_rest(rest, is_at_or_below) && !is_too_far && may_see()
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

/// The value that a holder's words quote. A search must not reveal a node's, which an ACL may
/// protect.
fn public_value(hold: &RecordedHold) -> &str {
    hold.holder.split_once(" value \"").filter(|_| !record::is_node(hold)).map_or("", |(_, value)| value)
}

fn is_at_or_below(rest: &[u8]) -> bool {
    matches!(rest, [] | [b'/', ..])
}

/// Returns the key of the node that `zk/PATH` or `/PATH` stands for.
pub fn node_key(name: &[u8]) -> Option<Bytes> {
    let path = path_of(name).or_else(|| name.starts_with(b"/").then_some(name))?;
    Some([ROOT_KEY, path.strip_suffix(b"/").unwrap_or(path)].concat().into())
}
