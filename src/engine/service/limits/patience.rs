//! Says how long a request waits on a member that is cut off, or whose disk stalls.
//!
//! Most such outages are hiccups, and most callers take an error for a failure, so requests wait.
//! But a caller that retries by itself, or has a short lease, does better at another member.

use std::time::Duration;

use ringfence_consensus::Outage;

/// How long a request waits for a leader, and a read also for a quorum and for this member to catch
/// up. It is long enough for several elections.
pub const PATIENCE: Duration = Duration::from_secs(5);
/// A holder needs this much of its lease to notice a cut-off leader, and to renew at the next one.
const LEASE_FOR_FAILOVER: Duration = Duration::from_secs(2);
/// The pause after a failed attempt, unless the leader changes sooner.
pub(crate) const BACK_OFF: Duration = Duration::from_millis(25);
/// Minimum timeout for a forwarded batch, so that it doesn't time out right after it is sent.
pub(crate) const FORWARD_TIME_MIN: Duration = Duration::from_millis(200);

const _: () = {
    assert!(BACK_OFF.as_millis() < FORWARD_TIME_MIN.as_millis(), "an attempt outlasts the pause before it");
    assert!(FORWARD_TIME_MIN.as_millis() <= PATIENCE.as_millis(), "a batch's timeout lies between the two");
    assert!(LEASE_FOR_FAILOVER.as_millis() < PATIENCE.as_millis(), "a request outlasts a failover");
};

/// The length of an [`Outage`] that a caller sits out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Patience {
    /// While the outage may be a hiccup, but no longer than this.
    AtMost(Duration),
    /// This long, for a caller that loses much by moving to another member.
    Exactly(Duration),
}

impl Default for Patience {
    fn default() -> Self {
        Self::AtMost(Duration::MAX)
    }
}

impl Patience {
    /// The patience of a caller that retries at another member by itself.
    pub const NONE: Self = Self::AtMost(Duration::ZERO);

    /// Shortens the patience to what the renewal of a lease with this TTL can spare.
    #[must_use]
    pub fn for_lease(self, ttl_ms: u64) -> Self {
        let spare = Duration::from_millis(ttl_ms).saturating_sub(LEASE_FOR_FAILOVER) / 3;
        match self {
            Self::AtMost(time) => Self::AtMost(time.min(spare)),
            Self::Exactly(time) => Self::Exactly(time.min(spare)),
        }
    }

    /// Returns how much longer the caller waits for this outage to end; `None` if it gives up.
    pub(crate) fn left(self, outage: Outage) -> Option<Duration> {
        let whole = match self {
            Self::AtMost(time) => time.min(outage.doubt),
            Self::Exactly(time) => time,
        };
        whole.checked_sub(outage.lasted).filter(|left| !left.is_zero())
    }

    /// The longest that one request waits, through all outages and elections.
    pub(crate) fn in_total(self) -> Duration {
        match self {
            Self::AtMost(_) => PATIENCE,
            Self::Exactly(time) => time.max(PATIENCE),
        }
    }
}
