//! Maps the errors of `ringfence-patterns` to exit codes and suggested next steps.

use ringfence_patterns::Error;

use super::exit;
use super::failure::Failure;

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Client(error) => error.into(),
            Error::Invalid { message } => Self::usage(message),
            Error::NotFound { message } => Self::no("NOT_FOUND", message).next("check the name and --endpoints"),
            Error::Conflict { message } => {
                Self::new(exit::REFUSED, "CONFLICT", message).next("nothing was changed; correct the command")
            }
            Error::Unreadable { .. } => Self::new(exit::REFUSED, "UNREADABLE", error.to_string())
                .next("`ringfence kv history KEY` shows the record's earlier values"),
            other => Self::new(exit::REFUSED, "REFUSED", other.to_string()),
        }
    }
}
