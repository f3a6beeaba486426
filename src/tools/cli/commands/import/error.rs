//! Temporary and permanent failures of an import.

use std::error::Error;

use tonic::{Code, Status};

use crate::output::exit;
use crate::output::failure::Failure;

/// The reason why an import stopped.
#[derive(Debug)]
pub enum ImportError {
    /// A retry may succeed, for example after a change of membership, a compaction or a lease's
    /// expiry.
    Transient(String),
    /// The operator must fix the cause.
    Fatal(Failure),
    /// Another import has taken over, and may already have finished.
    Replaced,
}

impl From<Failure> for ImportError {
    fn from(failure: Failure) -> Self {
        Self::Fatal(failure)
    }
}

impl From<ringfence_client::Error> for ImportError {
    fn from(error: ringfence_client::Error) -> Self {
        use ringfence_client::Error::{AnswerLost, SessionLost, Timeout, Unavailable, Unknown};
        match error {
            Unavailable { .. } | Unknown { .. } | Timeout { .. } | SessionLost { .. } | AnswerLost { .. } => {
                Self::Transient(error.to_string())
            }
            error => Self::Fatal(error.into()),
        }
    }
}

impl ImportError {
    /// Classifies a gRPC error as transient or fatal. `side` names the system that returned the
    /// error: etcd or the cluster.
    pub fn of(side: &str, status: &Status) -> Self {
        let text = status.message();
        let said = || format!("{side} says: {}", cause(status));
        if text.contains("required revision has been compacted") {
            return Self::Transient(format!("{side} has compacted the history that was needed next"));
        }
        let denied = |reason, why: String| {
            let is_foreign = side == "etcd";
            let step = match is_foreign {
                true => "name a --from-user that may read all keys below --prefix; the role root may read everything",
                false => "log in as an admin: `ringfence login NAME`",
            };
            Self::Fatal(Failure { is_foreign, ..Failure::new(exit::REFUSED, reason, why).next(step) })
        };
        if text.contains("user name is empty") {
            return denied("UNIDENTIFIED", format!("{side} requires a login"));
        }
        match status.code() {
            Code::PermissionDenied => denied("FORBIDDEN", said()),
            // Both errors are temporary: a lease expired before a key was bound to it, or etcd's
            // token expired.
            Code::NotFound | Code::Unauthenticated => Self::Transient(said()),
            Code::Unavailable | Code::Unknown | Code::DeadlineExceeded | Code::Cancelled | Code::Internal => {
                Self::Transient(said())
            }
            Code::ResourceExhausted if !text.contains("space exceeded") => Self::Transient(said()),
            _ => Self::Fatal(Failure::new(exit::REFUSED, "REFUSED", said())),
        }
    }
}

/// Returns the message of an error's innermost cause, which is the most specific.
pub fn cause(mut error: &(dyn Error + 'static)) -> String {
    // A status without a source came from the server itself, so its message is the cause.
    if let Some(status) = error.downcast_ref::<Status>().filter(|status| status.source().is_none()) {
        return status.message().to_owned();
    }
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
