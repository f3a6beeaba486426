//! The writes that this member has acknowledged, but may not have applied yet.
//!
//! A follower relays the leader's reply to its client at once, but applies the write a moment
//! later. So that clients still see their own writes, the follower's stale reads and new watches
//! wait until the follower has applied those writes. Making reads wait is cheaper than delaying the
//! reply to every write.

use std::sync::atomic::{AtomicU64, Ordering};

use ringfence_core::{Refusal, Reply, Revision};

/// Tracks how far readers must catch up to see the forwarded writes that this member acknowledged.
#[derive(Default)]
pub(crate) struct Acknowledged {
    /// The highest revision in any relayed reply.
    revision: AtomicU64,
    /// The number of relayed replies that carried no revision. To be sure to see those writes, a
    /// reader needs a read index.
    unplaced: AtomicU64,
    /// How many of the `unplaced` writes are known to be applied.
    applied: AtomicU64,
    /// The number, among the `unplaced` writes, of the last one that a watch could notice.
    last_noticeable: AtomicU64,
    /// The highest token of any relayed claim, which is the revision of that claim's key.
    token: AtomicU64,
}

impl Acknowledged {
    /// Records the leader's replies. Call this before passing the replies on to the clients.
    pub fn note(&self, replies: &[Result<Reply, Refusal>]) {
        #[cfg(madsim)]
        ringfence_probes::plant!(OwnWriteMissed => return);
        for reply in replies.iter().flatten() {
            match reply {
                Reply::Txn(reply) => self.revision.fetch_max(reply.revision, Ordering::AcqRel),
                // Don't count renewals: they are frequent, and change no key.
                Reply::SessionsRenewed(_) => continue,
                _ => {
                    let number = self.unplaced.fetch_add(1, Ordering::AcqRel) + 1;
                    match reply {
                        Reply::SessionOpened { .. } | Reply::SessionClosed { deleted: 0 } | Reply::Compacted => {
                            continue;
                        }
                        Reply::Claimed(claim) => self.token.fetch_max(claim.token, Ordering::AcqRel),
                        _ => self.last_noticeable.fetch_max(number, Ordering::AcqRel),
                    }
                }
            };
        }
    }

    /// The revision of the newest acknowledged event that may not be applied yet. `None` if a reply
    /// didn't name its revision.
    pub fn newest_event(&self) -> Option<Revision> {
        let is_known = self.last_noticeable.load(Ordering::Acquire) <= self.applied.load(Ordering::Acquire);
        is_known.then(|| self.revision().max(self.token.load(Ordering::Acquire)))
    }

    /// The highest revision in any relayed reply.
    pub fn revision(&self) -> Revision {
        self.revision.load(Ordering::Acquire)
    }

    /// Returns the number of relayed replies without a revision, or `None` if all those writes are
    /// known to be applied.
    pub fn unplaced(&self) -> Option<u64> {
        Some(self.unplaced.load(Ordering::Acquire)).filter(|count| *count > self.applied.load(Ordering::Acquire))
    }

    /// Records that the first `count` writes without a revision are applied. `count` is a value
    /// that [`Self::unplaced`] returned.
    pub fn applied(&self, count: u64) {
        self.applied.fetch_max(count, Ordering::AcqRel);
    }
}
