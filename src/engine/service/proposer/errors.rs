//! Why a write has no reply of the state, sorted by what the caller can do.

use ringfence_core::Refusal;

/// In the replies of one member to another a full state is a refusal with this name, which members
/// of earlier versions pass on to clients as it is.
const STATE_MEMORY: &str = "the state's memory";

/// Why a write has no reply of the state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// No leader could be reached in time. Surely not done: ask again.
    #[error("no leader could be reached in time; nothing was done")]
    NoLeader,
    /// It may be done, now or later, or never. A request with an id can be sent again as it is.
    #[error("it is not known whether the write was done")]
    Unknown,
    /// Too much waits here already. Surely not done: ask again after this time.
    #[error("too many writes wait; nothing was done")]
    Overloaded {
        /// When to ask again, in milliseconds.
        retry_after_ms: u64,
    },
    /// The state has no room for more keys and values. Surely not done, and no use to ask again
    /// before some are deleted.
    #[error("the state is full: {actual} bytes of at most {limit}; nothing was done")]
    StateFull {
        /// The most bytes that the state may take.
        limit: u64,
        /// The bytes that it takes.
        actual: u64,
    },
    /// This member stops. Surely not done: ask another one.
    #[error("this member is stopping; nothing was done")]
    Stopping,
}

impl WriteError {
    /// A full state, as one of the replies to an entry.
    pub(super) fn as_refusal(&self) -> Option<Refusal> {
        let Self::StateFull { limit, actual } = *self else { return None };
        Some(Refusal::LimitExceeded { what: STATE_MEMORY.to_owned(), limit, actual })
    }

    /// The reverse of [`Self::as_refusal`].
    pub(crate) fn of_refusal(refusal: &Refusal) -> Option<Self> {
        match refusal {
            Refusal::LimitExceeded { what, limit, actual } if what == STATE_MEMORY => {
                Some(Self::StateFull { limit: *limit, actual: *actual })
            }
            _ => None,
        }
    }
}
