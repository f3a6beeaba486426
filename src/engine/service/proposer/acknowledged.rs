//! The writes that this member has acknowledged, but may not have applied yet.
//!
//! A follower passes the leader's reply on at once, and learns of the commit a moment later. Its
//! stale reads and new watches wait until it has applied the write, which is cheaper than delaying
//! every write.

use std::sync::atomic::{AtomicU64, Ordering};

use ringfence_core::{Refusal, Reply, Revision};

/// Tracks how far readers must catch up to see the forwarded writes that this member acknowledged.
#[derive(Default)]
pub(crate) struct Acknowledged {
    /// The newest revision that a reply named.
    revision: AtomicU64,
    /// Counts the replies that carry no revision. Readers need a read index to be sure to see those
    /// writes.
    unplaced: AtomicU64,
    /// How many of the `unplaced` writes are known to be applied.
    applied: AtomicU64,
}

impl Acknowledged {
    /// Records the leader's replies. Call it before the callers get them.
    pub fn note(&self, replies: &[Result<Reply, Refusal>]) {
        for reply in replies.iter().flatten() {
            match reply {
                Reply::Txn(reply) => self.revision.fetch_max(reply.revision, Ordering::AcqRel),
                // Don't count renewals: they are frequent, and change no key.
                Reply::SessionsRenewed(_) => continue,
                _ => self.unplaced.fetch_add(1, Ordering::AcqRel),
            };
        }
    }

    /// Whether this member has ever passed on a reply to a write.
    pub fn is_used(&self) -> bool {
        self.revision() > 0 || self.unplaced.load(Ordering::Acquire) > 0
    }

    /// The newest revision that a reply named.
    pub fn revision(&self) -> Revision {
        self.revision.load(Ordering::Acquire)
    }

    /// The count of the replies without a revision, unless all their writes are known to be
    /// applied.
    pub fn unplaced(&self) -> Option<u64> {
        Some(self.unplaced.load(Ordering::Acquire)).filter(|count| *count > self.applied.load(Ordering::Acquire))
    }

    /// Records that the writes up to this count from [`Self::unplaced`] are applied.
    pub fn applied(&self, count: u64) {
        self.applied.fetch_max(count, Ordering::AcqRel);
    }
}
