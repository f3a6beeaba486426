//! Estimates the time that requests take to apply, by the keys that they visit.
//!
//! A request of a few bytes can sort or delete a million keys. No renewal overtakes it in the log,
//! so a lane keeps only a bounded cost in flight. The unit is one key that is deleted, sorted or
//! returned.

use std::time::Duration;

use bytes::Bytes;
use ringfence_core::{
    Command, Compare, Op, Request, Span, State, Txn,
    query::{Range, ReadTxn, Select, Sort},
};
use ringfence_replica::Replica;

use super::pending_keys::PendingKeys;

/// The cost of a full entry. Deleting that many keys takes about 0.1 s. Counting takes time too, so
/// it stops here.
pub const KEYS_MAX: usize = 32_768;
/// A lane sends nothing more while it has this cost in flight. Costly requests fill an entry at
/// least this far, so such entries travel one at a time.
pub const KEYS_IN_FLIGHT: usize = KEYS_MAX / 2;
/// A costlier request waits with the key writes, even if it closes a session or releases a lock.
pub const URGENT_KEYS_MAX: usize = 4096;
/// This many keys that a request only counts or compares cost as much as one that it deletes.
const PASSED_PER_KEY: usize = 8;
/// A costly batch that took less than this has delayed nobody much.
const SLOW: Duration = Duration::from_millis(20);
const REST_MAX: Duration = Duration::from_millis(100);

/// How long a lane rests after a batch that visited these keys in this time.
///
/// Nobody can read the state while an entry is applied, and a renewal reads it several times on its
/// way. If costly entries followed each other closely, the renewal would wait for one at each read.
pub fn rest_after(keys: usize, took: Duration) -> Option<Duration> {
    (keys >= KEYS_IN_FLIGHT && took >= SLOW).then(|| (took / 4).min(REST_MAX))
}

/// Counts the keys that these requests visit without naming them, in this member's state.
pub fn keys_visited(requests: &[Request], replica: &Replica, pending: &PendingKeys) -> usize {
    requests.iter().fold(0, |sum, request| {
        let keys = match &request.command {
            _ if sum >= KEYS_MAX => 0,
            Command::Txn(txn) if has_spans(txn) => {
                Estimate { state: replica.state().1, pending }.txn(txn, KEYS_MAX - sum)
            }
            Command::CloseSession { id } => replica.state().1.session_ref(*id).map_or(0, |it| it.key_count()),
            _ => 0,
        };
        (sum + keys).min(KEYS_MAX)
    })
}

fn has_spans(txn: &Txn) -> bool {
    let is_wide = |span: &Span| !matches!(span, Span::Key(_));
    txn.compare.iter().any(|compare| is_wide(&compare.span))
        || txn.then.iter().chain(&txn.otherwise).any(|op| match op {
            Op::Delete(delete) => is_wide(&delete.span),
            Op::Range(range) => !matches!(range.select, Select::Span(Span::Key(_))),
            Op::Txn(inner) => has_spans(inner),
            Op::Put(_) | Op::End(_) => false,
        })
}

/// Each method returns a cost of at most `most`, and stops counting there.
struct Estimate<'a> {
    state: State,
    pending: &'a PendingKeys,
}

impl Estimate<'_> {
    fn txn(&self, txn: &Txn, most: usize) -> usize {
        let compared = txn.compare.iter().fold(0, |sum, compare| sum + self.span(&compare.span, 0, most - sum));
        let branch = |ops: &[Op]| ops.iter().fold(compared, |sum, op| sum + self.op(op, txn, most - sum));
        match self.verdict(&txn.compare) {
            Some(true) => branch(&txn.then),
            Some(false) => branch(&txn.otherwise),
            None => branch(&txn.then).max(branch(&txn.otherwise)),
        }
    }

    /// Whether the comparisons will hold; `None` if a write that is ahead may decide that. All
    /// rivals in a compare-and-swap would succeed now, yet all but one take the other branch.
    fn verdict(&self, compare: &[Compare]) -> Option<bool> {
        if compare.iter().any(|compare| self.pending.may_change(&compare.span)) {
            return None;
        }
        let only_compare = ReadTxn(Txn { compare: compare.to_vec(), ..Txn::default() });
        self.state.read(&only_compare).ok().map(|reply| reply.succeeded)
    }

    fn op(&self, op: &Op, within: &Txn, most: usize) -> usize {
        match op {
            Op::Delete(delete) => self.span(&delete.span, usize::MAX, most),
            // etcd's lock recipe asks for the owner, which the state takes from the queue's front.
            Op::Range(range) if range.sort == Sort::CreateRevision && within.joins_queue() => 0,
            Op::Range(range) => self.range(range, most),
            Op::Txn(inner) => self.txn(inner, most),
            Op::Put(_) | Op::End(_) => 0,
        }
    }

    fn range(&self, range: &Range, most: usize) -> usize {
        match &range.select {
            Select::Children(path) => self.children(path, most),
            Select::Span(span) if range.sort != Sort::Key || range.revision != 0 => self.span(span, usize::MAX, most),
            // The answer counts the keys beyond its limit too.
            Select::Span(span) => self.span(span, if range.count_only { 0 } else { range.limit }, most),
        }
    }

    /// The cost of handling the first `handled` keys of a span, and passing the others.
    fn span(&self, span: &Span, handled: usize, most: usize) -> usize {
        if matches!(span, Span::Key(_)) {
            return 0;
        }
        let mut keys = self.state.keys_in(span);
        let handled = keys.by_ref().take(handled.min(most)).count();
        handled + keys.take((most - handled) * PASSED_PER_KEY).count() / PASSED_PER_KEY
    }

    /// A list of children skips the keys below each child.
    fn children(&self, path: &Bytes, most: usize) -> usize {
        let prefix = if path.is_empty() { Vec::new() } else { [&path[..], b"/"].concat() };
        let mut start = Bytes::from(prefix.clone());
        let next_child = || {
            let key = self.state.keys_in(&Span::From(start.clone())).next()?.key;
            let name = key.strip_prefix(&prefix[..])?;
            // "0" follows "/" in byte order.
            start = match name.iter().skip(1).position(|byte| *byte == b'/') {
                Some(slash) => [&key[..=prefix.len() + slash], b"0"].concat().into(),
                None => [key, b"\0"].concat().into(),
            };
            Some(())
        };
        std::iter::from_fn(next_child).take(most).count()
    }
}
