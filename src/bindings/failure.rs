//! The engine's errors. Each error names the exception class that the Python and Node packages
//! raise for it.

use std::collections::BTreeMap;

use ringfence_client::Error;

pub type Result<T> = std::result::Result<T, Failure>;

#[derive(Clone, Debug)]
pub struct Failure {
    pub class: &'static str,
    pub code: String,
    pub message: String,
    pub metadata: BTreeMap<String, String>,
}

impl Failure {
    pub fn new(class: &'static str, code: &str, message: impl Into<String>) -> Self {
        Self { class, code: code.to_owned(), message: message.into(), metadata: BTreeMap::new() }
    }

    pub fn wrong_type(message: impl Into<String>) -> Self {
        Self::new("TypeError", "invalid_argument", message)
    }

    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new("InvalidArgumentError", "invalid_argument", message)
    }

    /// Converts the error of a wait for a lock. Only there does a timeout mean that others hold it.
    pub fn of_wait(error: Error) -> Self {
        match error {
            Error::Timeout { .. } => Self { class: "WaitTimeoutError", ..error.into() },
            other => other.into(),
        }
    }

    /// True if a lock was lost. A hand-over has the same class, but another code.
    pub fn is_loss(&self) -> bool {
        self.code == "not_held"
    }

    pub fn closed() -> Self {
        Self::new("RingfenceError", "closed", "the client is closed")
    }

    pub fn forked() -> Self {
        let message = "this lock, session or watch belongs to the parent process; make a new one after fork()";
        Self::new("ForkedError", "forked", message)
    }

    pub fn internal(cause: &str) -> Self {
        Self::new("RingfenceError", "internal", format!("a bug in Ringfence, please report it: {cause}"))
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let class = match &error {
            Error::Unavailable { .. } | Error::Timeout { .. } => "UnavailableError",
            Error::Untrusted { .. } => "UntrustedError",
            Error::Unknown { .. } | Error::AnswerLost { .. } => "UnknownOutcomeError",
            Error::LockHeld { .. } => "LockHeldError",
            Error::NotHeld { .. } => "LockLostError",
            Error::SessionLost { .. } => "SessionLostError",
            Error::Compacted { .. } | Error::TooSlow { .. } => "CompactedError",
            Error::InvalidArgument { .. } => "InvalidArgumentError",
            Error::Refused { reason, .. } if reason.starts_with("INVALID_") || reason == "TTL_OUT_OF_RANGE" => {
                "InvalidArgumentError"
            }
            Error::Refused { .. } => "RefusedError",
            _ => "RingfenceError",
        };
        let failure = Self::new(class, error.kind(), error.to_string());
        match error {
            Error::Refused { metadata, .. } => Self { metadata, ..failure },
            _ => failure,
        }
    }
}
