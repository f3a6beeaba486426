//! Translates the service's errors into Redis' error replies.

use std::time::Duration;

use ringfence_core::Refusal;
use ringfence_service::{ServiceError, metrics::Outcome, proposer::WriteError, reader::ReadError};

use crate::reply::{Error, Reply};

pub const NO_LOGIN: Error = Error::fixed("NOAUTH Authentication required.");

/// Why a command has no ordinary reply.
#[derive(Clone, Debug)]
pub enum Failure {
    /// The command changed nothing.
    Refused(Error),
    /// The connection must close. Clients take every error reply to mean that nothing was done, so
    /// closing is the only way to report an unknown outcome.
    Close,
}

impl Failure {
    pub fn is_loading(&self) -> bool {
        matches!(self, Self::Refused(Error(text)) if text.starts_with("LOADING "))
    }
}

/// The error for a member that can't serve now. Most clients retry after this error. Jedis and
/// go-redis recognize it by its first words, so those words must not change.
pub fn loading(why: impl std::fmt::Display) -> Error {
    Error::new(format!("LOADING Redis is loading the dataset in memory. Ringfence: {why}. Try again"))
}

/// Returns how long to wait before retrying after this error, if its cause is a rate limit or a
/// full queue.
pub fn pause(error: &ServiceError) -> Option<Duration> {
    match error {
        ServiceError::Bounded { retry_after_ms, .. }
        | ServiceError::Write(WriteError::Overloaded { retry_after_ms })
        | ServiceError::Read(ReadError::Overloaded { retry_after_ms }) => Some(Duration::from_millis(*retry_after_ms)),
        _ => None,
    }
}

/// Classifies a command's result for the metrics.
pub fn outcome(result: &Result<Reply, Failure>) -> Outcome {
    match result {
        Ok(Reply::Error(Error(text))) | Err(Failure::Refused(Error(text))) => {
            let is_own_fault = ["LOADING ", "TRYAGAIN ", "OOM "].iter().any(|code| text.starts_with(code));
            if is_own_fault { Outcome::Failed } else { Outcome::Refused }
        }
        Ok(_) => Outcome::Ok,
        Err(Failure::Close) => Outcome::Failed,
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

impl From<ServiceError> for Failure {
    fn from(error: ServiceError) -> Self {
        Self::Refused(match &error {
            _ if error.may_be_done() => return Self::Close,
            ServiceError::Refused(Refusal::ReplyNotKept { .. }) | ServiceError::UnexpectedReply => return Self::Close,
            ServiceError::Write(WriteError::StateFull { .. }) | ServiceError::Full { .. } => {
                Error::new(format!("OOM {error}"))
            }
            ServiceError::Refused(Refusal::LevelTooLow { .. } | Refusal::AfterRestore { .. })
            | ServiceError::Write(_)
            | ServiceError::Read(_)
            | ServiceError::Apart(_) => loading(&error),
            ServiceError::Forbidden { principal, .. } if principal.is_empty() => NO_LOGIN,
            _ if error.is_forbidden() => Error::new(format!("NOPERM {error}")),
            // Clients log in only when they connect, so after `NOAUTH` their pools never recover.
            ServiceError::Unidentified(_) => return Self::Close,
            _ => Error::new(format!("ERR {error}")),
        })
    }
}
