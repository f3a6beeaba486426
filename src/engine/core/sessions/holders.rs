//! Says which keys may stand for a lock's holder, and has the state's record of holders.

use crate::command::SessionKind;
use crate::sessions::Session;

/// An ordinary key with a TTL of up to five minutes may be a lock, as Redis' are. Longer TTLs
/// belong to records and caches, which would keep a restored cluster waiting for days.
pub const KEY_HOLDER_TTL_MS_MAX: u64 = 300_000;

/// The state's knowledge of lock holders that it may not list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Holders {
    /// The longest TTL that a holder has had, also in the cluster from which this one was restored.
    pub ttl_ms_max: u64,
    /// The time by the state's clock from which a restored cluster grants locks.
    pub wait_ends_ms: u64,
}

/// Returns the TTL of the holder that an ordinary key with this TTL may have; 0 if it has none.
pub(crate) fn key_holder_ttl_ms(ttl_ms: u64) -> u64 {
    if ttl_ms <= KEY_HOLDER_TTL_MS_MAX { ttl_ms } else { 0 }
}

impl Session {
    /// Returns the TTL of the holder that one of this session's keys may have; 0 if it has none.
    /// ZooKeeper's locks are the ephemeral nodes of attached sessions.
    pub fn holder_ttl_ms(&self, is_claim: bool) -> u64 {
        if is_claim || self.kind == SessionKind::Attached { self.ttl_ms } else { key_holder_ttl_ms(self.ttl_ms) }
    }
}
