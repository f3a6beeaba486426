//! Marks the transactions that only renew or release locks which are stored as keys, as Redis' are.
//!
//! A marked transaction shares the lane of the claims, and may use a reserve beyond the storage
//! quotas and the state's bound, because unlocking can leave a message or a small key behind.
//!
//! The mark is a comparison with the clock that always holds. So it reaches a leader of any
//! version, and changes nothing in `apply`. No client can send a comparison with the clock.

use bytes::Bytes;
use ringfence_core::{Command, Compare, Relation, Target};

const NEVER_MS: u64 = u64::MAX;

/// Returns the mark, which must be the transaction's first comparison. The caller must be allowed
/// to read `key`.
pub fn mark(key: Bytes) -> Compare {
    Compare::new(key, Relation::Less, Target::Clock(NEVER_MS))
}

pub(crate) fn is_marked(command: &Command) -> bool {
    let Command::Txn(txn) = command else { return false };
    matches!(txn.compare.first(), Some(Compare { target: Target::Clock(NEVER_MS), .. }))
}
