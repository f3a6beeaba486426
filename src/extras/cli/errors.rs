//! Maps the errors of `ringfence-patterns` to exit codes and suggested next steps.

use ringfence_patterns::Error;

use crate::output::exit;
use crate::output::failure::Failure;

/// Converts a pattern's error. It can't be a `From`, because both types belong to other crates.
pub fn to_failure(error: Error) -> Failure {
    match error {
        Error::Client(error) => error.into(),
        Error::Invalid { message } => Failure::usage(message),
        Error::NotFound { message } => Failure::no("NOT_FOUND", message).next("check the name and --endpoints"),
        Error::Conflict { message } => {
            Failure::new(exit::REFUSED, "CONFLICT", message).next("nothing was changed; correct the command")
        }
        Error::Unreadable { .. } => Failure::new(exit::REFUSED, "UNREADABLE", error.to_string())
            .next("`ringfence kv history KEY` shows the record's earlier values"),
        other => Failure::new(exit::REFUSED, "REFUSED", other.to_string()),
    }
}
