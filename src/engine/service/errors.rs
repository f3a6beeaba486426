//! The service's errors, independent of the protocol. Each protocol translates them into its own
//! error codes.

use std::borrow::Cow;

use ringfence_core::Refusal;

use crate::{proposer::WriteError, reader::ReadError};

pub(crate) type Result<T, E = ServiceError> = std::result::Result<T, E>;

/// The field `principal` names the caller, and is empty for an anonymous one.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ServiceError {
    /// The state machine refused the request. The service also returns this before proposing, if
    /// the request exceeds one of the state machine's limits.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// A write got no reply from the state machine.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// A read or wait couldn't get a fresh enough state.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// This member's state can't be used: the cluster isn't founded, the member lost its disk, or
    /// its state differs from the others'. Nothing was done.
    #[error("{0}")]
    Apart(String),
    /// The access rules forbid the request. Nothing was done.
    #[error(
        "{}{} may not {what}",
        if .principal.is_empty() { "nobody is logged in, and " } else { "" },
        caller(.principal)
    )]
    Forbidden { principal: String, what: String },
    /// Roles are off, and the caller's port doesn't serve it. Nothing was done.
    #[error("this caller may not use this port: {0}")]
    Closed(String),
    /// The caller's credentials are invalid: a bad token, or a wrong password. Nothing was done.
    #[error("{0}")]
    Unidentified(Cow<'static, str>),
    /// The caller has used up its quota on this member. Nothing was done.
    #[error(
        "{} may have {limit} {what} on this member, and has reached that quota; nothing was done. Try again shortly",
        caller(.principal)
    )]
    Bounded { principal: String, limit: u32, what: &'static str, retry_after_ms: u64 },
    /// The caller has used up its quota of sessions, keys or bytes. Nothing was done.
    #[error("{} may have {limit} {}", caller(.principal), explain_full(what, *.actual))]
    Full { principal: String, limit: u64, actual: u64, what: &'static str },
    #[error("the lock was not granted within the request's timeout, so its claim is withdrawn")]
    WaitTimeout,
    #[error("the claim was removed while it waited: it was released, released by force, or its session ended")]
    ClaimLost,
    #[error("the state machine returned the wrong kind of reply: this is a bug, please report it")]
    UnexpectedReply,
}

fn caller(principal: &str) -> &str {
    if principal.is_empty() { "the anonymous user" } else { principal }
}

fn explain_full(what: &str, actual: u64) -> String {
    const ADVICE: &str = "or ask an operator to raise its role's quota";
    match what {
        "sessions" => format!("sessions, and has {actual}; nothing was done. Close some, {ADVICE}"),
        _ => format!(
            "{what} in the ranges that its roles can write, and has {actual}; nothing was done. Delete some, {ADVICE}, \
             or to raise {what}_each"
        ),
    }
}

impl ServiceError {
    /// Whether the roles or the port have refused the caller.
    pub fn is_forbidden(&self) -> bool {
        matches!(self, Self::Forbidden { .. } | Self::Closed(_))
    }

    /// Whether the request may have been applied, or may still be applied later.
    pub fn may_be_done(&self) -> bool {
        matches!(self, Self::Write(WriteError::Unknown | WriteError::Stopping))
    }
}
