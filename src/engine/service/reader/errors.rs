//! The errors of reads.

/// Why a read can't be answered with the requested freshness. Reads change nothing, so retry on
/// this member or another.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("no leader with a majority was found in time")]
    NoLeader,
    /// This node did not catch up in time, or can't catch up because its disk is stalled.
    #[error("this member has applied up to {applied}, and {wanted} was asked for")]
    Behind {
        /// The revision or log index that the read needed.
        wanted: u64,
        /// The revision or log index that this member has applied.
        applied: u64,
    },
    #[error("too many reads are queued on this member")]
    Overloaded { retry_after_ms: u64 },
    #[error("this member is stopping")]
    Stopping,
}
