//! The client's errors, grouped by what the caller can do about them.

use std::{collections::BTreeMap, time::Duration};

use super::ids::{Revision, SessionId, Token};

/// The result of a call.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// No member could be reached in time, or none of them knows a leader. The request certainly
    /// wasn't applied: try again later.
    #[error("the cluster is not available, try again later: {message}")]
    Unavailable {
        /// The last failure.
        message: String,
    },
    /// The client and the members don't trust each other's certificates, or only one side uses TLS.
    /// Nothing was sent. The error persists until the certificates or the client's settings are
    /// fixed.
    #[error("can't establish a trusted connection: {message}")]
    Untrusted {
        /// The TLS failure at the last member tried, and how to fix it.
        message: String,
    },
    /// The connection broke or the deadline passed after a write was sent. The write may already be
    /// applied, may be applied later, or may never be applied. Compare the key's revision, or
    /// write through [`Session::kv`](crate::Session::kv), which applies a write only once even if
    /// it is retried.
    #[error("it is not known whether the write was done, and it may still take effect: {message}")]
    Unknown {
        /// The last failure.
        message: String,
    },
    /// The write was applied once, but its response was lost. The cluster can't resend the
    /// response, because it was too large to store. Read the result; don't repeat the write. Only
    /// writes through [`Session::kv`](crate::Session::kv) that ask for many previous values can
    /// fail this way.
    #[error("the write was done, by revision {revision}, and its answer was too large to be kept: read the result")]
    AnswerLost {
        /// The state's revision after the write; 0 if unknown.
        revision: Revision,
        /// For a transaction, whether all comparisons held. Always true for other writes.
        succeeded: bool,
    },
    /// A read got no answer in time, or a wait for a lock timed out. In the second case, the
    /// waiting claim was withdrawn.
    ///
    /// Nothing was changed permanently: try again, with more time.
    #[error("out of time, try again or allow more time: {message}")]
    Timeout {
        /// Describes the operation that timed out.
        message: String,
    },
    /// The session has expired, was closed, or never existed. Its keys and claims are deleted, or
    /// soon will be. Open a new session.
    #[error("session {session:016x} is over")]
    SessionLost {
        /// The session's id.
        session: SessionId,
    },
    /// The lock isn't free, and the call doesn't wait. Try later, or wait.
    #[error("{message}")]
    LockHeld {
        /// Names the holder.
        message: String,
    },
    /// The claim was released, is still waiting, or belongs to another session. Stop the work that
    /// the claim protects.
    #[error("the claim with token {token} is not held: {message}")]
    NotHeld {
        /// The claim's token; 0 if it never got one.
        token: Token,
        /// The cluster's message.
        message: String,
    },
    /// The revision was compacted away: start from the current state, or from `compacted` + 1.
    #[error("history up to revision {compacted} was compacted away, start from the present state")]
    Compacted {
        /// History is compacted up to this revision.
        compacted: Revision,
    },
    /// The watcher was read too slowly, and the history that it still needed was compacted. The
    /// events from `next` to `compacted` can't be delivered. Start from the current state.
    #[error(
        "the watch was too slow: it needed revision {next}, and history up to {compacted} was compacted away, \
             start from the present state"
    )]
    TooSlow {
        /// The next revision that the watcher would have delivered.
        next: Revision,
        /// History is compacted up to this revision.
        compacted: Revision,
    },
    /// The cluster understood the request and refuses it: change the request.
    #[error("refused, {reason}: {message}")]
    Refused {
        /// The reason's upper-case name, such as `LIMIT_EXCEEDED`. The protocol definition lists
        /// the possible reasons for each call.
        reason: String,
        /// A human-readable message.
        message: String,
        /// Machine-readable details, such as `limit` and `actual`.
        metadata: BTreeMap<String, String>,
    },
    /// The session, latch or watcher was closed by its owner.
    #[error("closed")]
    Closed,
    /// An argument is invalid. Nothing was sent.
    #[error("not acceptable: {message}")]
    InvalidArgument {
        /// Names the argument and the problem.
        message: String,
    },
    /// The client doesn't understand a member's response: the client's and the member's versions
    /// are incompatible.
    #[error("unexpected answer: {message}")]
    Protocol {
        /// Describes the unexpected response.
        message: String,
    },
    /// A leader must stop its work, for a better candidate or for its shutdown. It still leads, so
    /// it can save its work before it returns.
    #[error("the claim with token {token} is being handed over")]
    HandedOver {
        /// The term's token.
        token: Token,
    },
}

impl Error {
    /// The error for a background task that has ended with its runtime.
    pub(crate) fn runtime_gone(task: &str) -> Self {
        Error::InvalidArgument { message: format!("the tokio runtime that {task} has shut down") }
    }

    /// Whether the cluster has refused the client's token, which may soon be renewed.
    pub(crate) fn is_login_refused(&self) -> bool {
        self.kind() == "UNIDENTIFIED"
    }

    /// Whether the same call may succeed later without any change, and is safe to repeat.
    pub fn is_transient(&self) -> bool {
        matches!(self, Error::Unavailable { .. } | Error::Timeout { .. } | Error::LockHeld { .. })
    }

    /// Whether a candidate gives up at this error, as with an invalid name. It outlasts a stale
    /// token and a full cluster. A missing right is a mistake only in a campaign's first five
    /// seconds: later, somebody is probably changing the roles. `age` is the time since the
    /// campaign began, or [`Duration::MAX`] once the candidate has led.
    pub fn ends_campaign(&self, age: Duration) -> bool {
        match self {
            Error::Refused { reason, .. } if reason == "FORBIDDEN" => age < Duration::from_secs(5),
            // The other limits are counts, such as that of sessions.
            _ if let Some(limit) = self.exceeded_limit() => limit.ends_with(" bytes"),
            Error::Refused { reason, .. } => {
                reason.starts_with("INVALID_") || matches!(reason.as_str(), "TTL_OUT_OF_RANGE" | "REQUEST_TOO_LARGE")
            }
            _ => matches!(self, Error::Protocol { .. } | Error::InvalidArgument { .. } | Error::Closed),
        }
    }

    /// Names the size or count that a request has exceeded, such as `value bytes` or `sessions`.
    /// `None` unless the error is the refusal `LIMIT_EXCEEDED`.
    pub fn exceeded_limit(&self) -> Option<&str> {
        let Error::Refused { reason, metadata, .. } = self else { return None };
        metadata.get("what").filter(|_| reason == "LIMIT_EXCEEDED").map(String::as_str)
    }

    /// Returns a short name for the kind of error, such as `unavailable`, `unknown` or `timeout`,
    /// for use in logs and to choose exit codes. For [`Error::Refused`], the name is the refusal's
    /// reason.
    pub fn kind(&self) -> &str {
        match self {
            Error::Unavailable { .. } => "unavailable",
            Error::Untrusted { .. } => "untrusted",
            Error::Unknown { .. } => "unknown",
            Error::AnswerLost { .. } => "answer_lost",
            Error::Timeout { .. } => "timeout",
            Error::SessionLost { .. } => "session_lost",
            Error::LockHeld { .. } => "lock_held",
            Error::NotHeld { .. } => "not_held",
            Error::HandedOver { .. } => "handed_over",
            Error::Compacted { .. } => "compacted",
            Error::TooSlow { .. } => "too_slow",
            Error::Refused { reason, .. } => reason,
            Error::Closed => "closed",
            Error::InvalidArgument { .. } => "invalid_argument",
            Error::Protocol { .. } => "protocol",
        }
    }
}
