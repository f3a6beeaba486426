//! The calls that asked for a claim.
//!
//! A client may send one request to several members, and each copy may arrive at any time. So a
//! claim belongs to all calls that asked for it. A call that reports a grant never withdraws, and
//! its id keeps the claim until a release or the session's end.

use bytes::Bytes;

use crate::ids::SessionId;

/// Maximum number of calls that a claim tells apart. A call stays listed if it reported the grant
/// or its member died. Beyond this, only a release or the session's end removes the claim.
pub const CLAIM_CALLS_MAX: usize = 8;

/// Attempt numbers at or above this value are chosen at random, on behalf of clients that don't
/// number their attempts.
pub const ATTEMPT_DRAWN: u64 = 1 << 63;

/// The attempt number of a call that only queues a claim, for a later call to wait for.
pub const ATTEMPT_OPENING: u64 = 0;

/// One arrival of a client's request at a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call {
    /// A random id from the member. 0 stands for any number of unknown calls.
    pub id: u64,
    /// The client's attempt number.
    pub attempt: u64,
}

impl Call {
    /// Stands for the calls of a claim that had too many. No call supersedes it.
    const OVERFLOW: Self = Self { id: 0, attempt: u64::MAX };

    /// Whether this call only queued its claim.
    pub fn is_opening(self) -> bool {
        self.id != 0 && self.attempt == ATTEMPT_OPENING
    }

    /// Whether the client sent this call to replace `other`.
    pub(crate) fn supersedes(self, other: Self) -> bool {
        let are_numbered = other.attempt != 0 && self.id != 0 && self.attempt < ATTEMPT_DRAWN;
        other.attempt < self.attempt && (are_numbered || other.is_opening())
    }

    /// Adds this call to a claim's calls.
    pub(crate) fn join(self, calls: &mut Vec<Self>) {
        if !calls.contains(&self) {
            calls.push(self);
        }
        if calls.len() > CLAIM_CALLS_MAX {
            *calls = vec![Self::OVERFLOW];
        }
    }

    /// Whether a claim with these calls belongs to this call too.
    pub fn is_among(self, calls: &[Self]) -> bool {
        calls.iter().any(|call| call.id == self.id || *call == Self::OVERFLOW)
    }
}

/// The claims that one call asked for: one lock's, or a set's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallClaims {
    /// The names of the queues, in the order of the request.
    pub names: Vec<Bytes>,
    /// The claims' session.
    pub session: SessionId,
    /// The claims' suffix.
    pub suffix: Bytes,
    /// The call.
    pub call: Call,
}
