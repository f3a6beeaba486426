//! The longer planted mistakes of the proposer. [`ringfence_probes::Bug`] describes each.

use tokio::time::Instant;

use super::{
    errors::WriteError,
    group::{Group, Replies},
};

impl Group {
    /// For `LostAnswerForgotten`.
    pub(super) fn forget_attempts(&self, answer: Result<Replies, WriteError>) -> Result<Replies, WriteError> {
        if self.repeatable && self.deadline <= Instant::now() { answer.or(Err(WriteError::NoLeader)) } else { answer }
    }
}
