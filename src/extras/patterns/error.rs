//! The error type of all patterns.

use std::fmt::Display;

/// The result of a call.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A call to the cluster failed.
    #[error(transparent)]
    Client(#[from] ringfence_client::Error),
    /// A name, number, definition or input is invalid. Nothing was changed.
    #[error("{message}")]
    Invalid {
        /// Names the invalid value and the problem.
        message: String,
    },
    /// The request contradicts what the cluster has stored.
    #[error("{message}")]
    Conflict {
        /// Describes the request and the stored state.
        message: String,
    },
    /// The requested item doesn't exist in the cluster.
    #[error("{message}")]
    NotFound {
        /// Names the missing item.
        message: String,
    },
    /// A stored record can't be decoded.
    #[error("the record {key:?} is unreadable: {message}")]
    Unreadable {
        /// The record's key.
        key: String,
        /// The decoder's message.
        message: String,
    },
    /// A consumer's handler reports that something it needs is down.
    #[error("the handler reports an outage: {message}")]
    Outage {
        /// The handler's error.
        message: String,
    },
    /// A consumer repeats an event that has failed, and the later events wait.
    #[error("the event {key:?} fails, and blocks the later ones: {message}")]
    Blocked {
        /// The event's key.
        key: String,
        /// The last failure.
        message: String,
    },
}

impl Error {
    /// Whether the cause may go away by itself: an outage, a lost session, overload or a cluster
    /// whose state has reached its size limit. A write that failed in this way may have been
    /// applied.
    pub fn is_transient(&self) -> bool {
        use ringfence_client::Error::{AnswerLost, NotHeld, Refused, SessionLost, Unknown};
        match self {
            Self::Client(Unknown { .. } | AnswerLost { .. } | SessionLost { .. } | NotHeld { .. }) => true,
            Self::Client(Refused { reason, .. }) => {
                matches!(reason.as_str(), "OVERLOADED" | "STATE_FULL" | "SEQUENCE_TOO_OLD" | "LEVEL_TOO_LOW")
            }
            Self::Client(error) => error.is_transient(),
            Self::Outage { .. } => true,
            _ => false,
        }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::Invalid { message: message.into() }
    }

    pub(crate) fn unreadable(key: impl AsRef<[u8]>, why: impl Display) -> Self {
        Self::Unreadable { key: String::from_utf8_lossy(key.as_ref()).into_owned(), message: why.to_string() }
    }
}
