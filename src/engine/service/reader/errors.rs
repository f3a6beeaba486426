//! The errors of reads.

/// Why a read can't be answered as fresh as it was asked for. Reads change nothing: ask again, here
/// or elsewhere.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader with a quorum was found in time.
    #[error("no leader with a majority behind it was found in time")]
    NoLeader,
    /// This node did not catch up in time, or can't while its disk stalls.
    #[error("this member has applied up to {applied}, and {wanted} was asked for")]
    Behind {
        /// The revision, or the log index, that was to be reached.
        wanted: u64,
        /// The revision or index that is applied.
        applied: u64,
    },
    /// Too many reads wait here already: ask again after this time.
    #[error("too many reads wait on this member")]
    Overloaded {
        /// When to ask again, in milliseconds.
        retry_after_ms: u64,
    },
    /// This node stops.
    #[error("this member is stopping")]
    Stopping,
}
