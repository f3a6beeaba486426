//! The longer planted mistakes of writes. [`ringfence_probes::Bug`] describes each.

use crate::call::{Error, Failure};

/// For `LastRefusalCounts`.
pub(super) fn as_first_refusal(failure: Failure) -> Failure {
    Failure { repeated: failure.repeated && !matches!(failure.error, Error::Refused { .. }), ..failure }
}
