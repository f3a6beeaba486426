//! The ways in which a session or a hold ends.

use std::fmt;

/// How a session, a lock or a leadership ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Loss {
    /// The lease ran out before a renewal was acknowledged.
    Lapsed,
    /// The cluster said that the session is over.
    Expired,
    /// This client closed the session or released the claim.
    Closed,
    /// The cluster has deleted the claim, because it was released by force or its session ended.
    Revoked,
    /// The lock has reached its [`max_hold`](crate::Lock::max_hold). The client has stopped
    /// renewing the session. The work must stop before the rest of the lease runs out.
    HeldTooLong,
    /// The work has made no progress for the lock's [`max_idle`](crate::Lock::max_idle). It must
    /// stop within a third of the TTL.
    Idle,
}

impl fmt::Display for Loss {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Loss::Lapsed => "its lease ran out before the cluster confirmed a renewal",
            Loss::Expired => "the cluster has ended its session",
            Loss::Closed => "this client has given it up",
            Loss::Revoked => "it was released by force, or its session ended",
            Loss::HeldTooLong => "it was held for longer than its limit",
            Loss::Idle => "its work made no progress for longer than its limit",
        })
    }
}

impl std::error::Error for Loss {}
