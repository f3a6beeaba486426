//! The reasons why a write got no reply from the state, grouped by what the caller can do.

use ringfence_core::Refusal;

/// The leader reports a full state to a follower as a `LimitExceeded` refusal with this limit name.
/// Older followers pass that refusal on to clients unchanged.
const STATE_MEMORY: &str = "the state's memory";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// No leader could be reached in time. The write wasn't applied: retry.
    #[error("no leader could be reached in time; nothing was done")]
    NoLeader,
    /// There is a leader, but the write waited too long in this member's queue, or during a pause
    /// of this member. The write wasn't applied: retry.
    #[error("this member couldn't send the write in time; nothing was done")]
    Delayed,
    /// The caller's own deadline has passed. The write wasn't applied.
    #[error("the call's deadline has passed; nothing was done")]
    PastDeadline,
    /// The write may have been applied, or may still be applied later. A request with an id can be
    /// resent unchanged.
    #[error("it is not known whether the write was done")]
    Unknown,
    /// The queue is full. The write wasn't applied: retry after this time.
    #[error("too many writes are queued; nothing was done")]
    Overloaded { retry_after_ms: u64 },
    /// The state has reached its memory limit. The write wasn't applied, and a retry fails until
    /// keys are deleted. `largest` is a sentence that names the largest prefix.
    #[error(
        "the state is full: {actual} bytes of at most {limit}; nothing was done{}",
        .largest.as_ref().map(|largest| format!(". {largest}")).unwrap_or_default()
    )]
    StateFull { limit: u64, actual: u64, largest: Option<Box<str>> },
    /// This member is stopping. The write wasn't applied: ask another member.
    #[error("this member is stopping; nothing was done")]
    Stopping,
}

impl WriteError {
    /// The refusal that stands for `StateFull`, so that the leader can send it to a follower as one
    /// of an entry's replies.
    pub(super) fn full_refusal(limit: u64, actual: u64) -> Refusal {
        Refusal::LimitExceeded { what: STATE_MEMORY.to_owned(), limit, actual }
    }

    /// Recognizes the refusal that [`Self::full_refusal`] makes, and converts it back.
    pub(crate) fn of_refusal(refusal: &Refusal) -> Option<Self> {
        match refusal {
            Refusal::LimitExceeded { what, limit, actual } if what == STATE_MEMORY => {
                Some(Self::StateFull { limit: *limit, actual: *actual, largest: None })
            }
            _ => None,
        }
    }
}
