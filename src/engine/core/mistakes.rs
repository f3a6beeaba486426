//! Planted bugs, which the simulation switches on one at a time to prove that its checkers find
//! them. Most planted bugs are a line or two in the affected code, and this module holds the longer
//! ones. Production builds contain no planted bugs.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;
use imbl::OrdSet;
use ringfence_probes::{Bug, hit, marks, on};

use crate::claims::queues::{Queue, Queues};
use crate::command::{SessionId, Token, Which};
use crate::ids::Revision;
use crate::keyspace::Keyspace;
use crate::limits::TTL_MS_MIN;
use crate::query::Range;

/// Drops all these records if the bug is switched on.
pub(crate) fn forgotten<T>(bug: Bug, records: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
    records.filter(move |_| !on(bug))
}

/// With the bug on, returns the keys in a hash set's order, which differs between replicas.
#[allow(clippy::disallowed_types, reason = "that is the mistake")]
pub(crate) fn in_some_order(keys: OrdSet<Bytes>) -> Vec<Bytes> {
    if on(Bug::HashMapOrder) {
        return keys.into_iter().collect::<std::collections::HashSet<_>>().into_iter().collect();
    }
    keys.into_iter().collect()
}

/// Planted bug: whether a descending read of a queue skips this claim, because it is an owner.
pub(crate) fn is_missed(range: &Range, queue: &Queue, token: Token) -> bool {
    on(Bug::PredecessorMissed) && range.descending && queue.is_owner(token)
}

/// Planted bug: whether a read at the oldest retained revision is refused as compacted. The newest
/// revision always stays readable.
pub(crate) fn refuses_oldest(keyspace: &Keyspace) -> bool {
    on(Bug::OldestRevisionRefused) && keyspace.compacted < keyspace.revision
}

/// Planted bug: whether to treat this revision's versions as missing. That happens if it is the
/// oldest revision in the snapshot that was loaded.
pub(crate) fn lacks_versions(keyspace: &Keyspace, revision: Revision) -> bool {
    on(Bug::OldestVersionMissing) && keyspace.restored_oldest == Some(revision)
}

/// Returns the TTL to report when a dead session is renewed: `None`, unless the planted bug revives
/// the session. `expired` lists the sessions that expired in this entry, and `due_exactly` lists
/// the sessions whose deadline equals the entry's timestamp.
pub(crate) fn renewed_too_late(id: SessionId, expired: &[SessionId], due_exactly: &[SessionId]) -> Option<u64> {
    hit(marks::RENEWAL_AFTER_EXPIRY);
    if !expired.contains(&id) {
        return None;
    }
    hit(marks::RENEWAL_IN_LAST_ENTRY);
    let is_overlooked = due_exactly.iter().skip(1).any(|due| *due == id);
    (on(Bug::ExpiredSessionRenewed) && is_overlooked).then_some(TTL_MS_MIN)
}

/// Planted bug: if the claim to release is gone, returns the name's current owner instead.
pub(crate) fn successor(queue: Option<&Queue>, which: &Which) -> Option<Token> {
    let Which::Token(token) = which else { return None };
    let queue = queue.filter(|_| on(Bug::ReleaseFreesSuccessor))?;
    if queue.get(*token).is_some() {
        return None;
    }
    queue.iter().next().map(|(owner, _)| owner)
}

/// Planted bug: starts a page with the last name of the previous page.
pub(crate) fn page_start(start: Bound<&[u8]>) -> Bound<&[u8]> {
    match start {
        Bound::Excluded(last) if on(Bug::PageBeginsWithLast) => Bound::Included(last),
        start => start,
    }
}

/// Planted bug: removes from `names` the queues that have waiters but no owner, so that those
/// waiters aren't granted the lock.
pub(crate) fn skip_ownerless(names: &mut BTreeSet<Bytes>, queues: &Queues) {
    let is_ownerless = |name: &Bytes| queues.get(name).is_some_and(|queue| queue.owners() == 0 && queue.waiting() > 0);
    names.retain(|name| !is_ownerless(name) || !on(Bug::DeletedClaimHasNoHeir));
}
