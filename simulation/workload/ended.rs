//! Classifies each client error for the history: either the call certainly had no effect, or its
//! outcome is unknown.

use ringfence_client::Error;

use crate::history::Ended;

/// Classifies the error of a write that is sent only once, or is numbered. For such writes, the
/// client's error itself says whether the outcome is unknown.
#[must_use]
pub fn write(error: &Error) -> Ended {
    match error {
        Error::Unavailable { .. }
        | Error::SessionLost { .. }
        | Error::LockHeld { .. }
        | Error::NotHeld { .. }
        | Error::Compacted { .. }
        | Error::Refused { .. }
        | Error::InvalidArgument { .. } => refused(error),
        _ => Ended::Unknown,
    }
}

/// Classifies the error of an idempotent call that the client retries. A refusal describes only the
/// last attempt, so the call counts as refused only if all attempts were answered.
#[must_use]
pub fn repeated(error: &Error, all_answered: bool) -> Ended {
    match error {
        Error::Unavailable { .. } => refused(error),
        _ if all_answered => write(error),
        _ => Ended::Unknown,
    }
}

/// Classifies the error of a call that the client keeps retrying in the background after the call
/// has returned. Only a refusal by the cluster ends those retries, so any other error leaves the
/// outcome unknown.
#[must_use]
pub fn pursued(error: &Error, all_answered: bool) -> Ended {
    match error {
        Error::NotHeld { .. } | Error::Refused { .. } if all_answered => refused(error),
        _ => Ended::Unknown,
    }
}

#[must_use]
pub fn read(error: &Error) -> Ended {
    match error {
        Error::Timeout { .. } | Error::Unknown { .. } | Error::Protocol { .. } => Ended::Unknown,
        _ => refused(error),
    }
}

fn refused(error: &Error) -> Ended {
    Ended::Refused(error.kind().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_call_without_effect_counts_as_refused() {
        let message = String::new;
        let surely = Error::Unavailable { message: message() };
        assert_eq!(write(&surely), Ended::Refused("unavailable".into()));
        assert_eq!(repeated(&surely, false), Ended::Refused("unavailable".into()));
        assert_eq!(pursued(&surely, true), Ended::Unknown, "it goes on in the background");
        for unsure in [
            Error::Unknown { message: message() },
            Error::Timeout { message: message() },
            Error::Protocol { message: message() },
            Error::AnswerLost { revision: 1, succeeded: true },
            Error::Closed,
        ] {
            assert_eq!(write(&unsure), Ended::Unknown);
            assert_eq!(repeated(&unsure, true), Ended::Unknown);
            assert_eq!(pursued(&unsure, true), Ended::Unknown);
        }
    }

    #[test]
    fn a_refusal_after_a_lost_answer_counts_as_unknown() {
        let held = Error::LockHeld { message: String::new() };
        assert_eq!(repeated(&held, true), Ended::Refused("lock_held".into()));
        assert_eq!(repeated(&held, false), Ended::Unknown);
        let gone = Error::NotHeld { token: 3, message: String::new() };
        assert_eq!(pursued(&gone, true), Ended::Refused("not_held".into()));
        assert_eq!(pursued(&gone, false), Ended::Unknown);
    }
}
