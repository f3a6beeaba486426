//! Planted mistakes that need more than one line. Only the simulation compiles this file, and each
//! function changes nothing unless its mistake is enabled.

use ringfence_probes::{hit, marks, plant};

use crate::call::{Error, Failure, Revision};

/// Resumes a broken watch one revision too early or too late.
pub(crate) fn resume_watch(next: &mut Revision) {
    hit(marks::WATCH_RESUMED);
    plant!(WatchResumesEarly if *next > 1 => *next -= 1);
    plant!(WatchResumesLate => *next += 1);
}

/// Keeps the parts of a revision that a broken stream delivered, although the next stream sends
/// them again. `events` is the number of events in these parts.
pub(crate) fn kept_parts<P: Default>(events: usize, parts: &mut P) -> Option<P> {
    if events > 0 {
        hit(marks::BROKE_BETWEEN_PARTS);
    }
    plant!(PartsKeptAfterBreak).then(|| std::mem::take(parts))
}

/// Reports the refusal of a put's last attempt, although an earlier attempt may have been applied.
pub(crate) fn failure_of_put(mut failure: Failure, sequential: bool) -> Failure {
    let refused = matches!(failure.error, Error::Refused { .. });
    plant!(LastRefusalCounts if refused && !sequential => failure.repeated = false);
    failure
}

/// Delivers the answer of a cancelled call to the oldest call that still waits.
pub(crate) fn answered_call<'a>(id: u64, waiting: impl Iterator<Item = &'a u64> + Clone) -> u64 {
    let is_cancelled = || waiting.clone().all(|other| *other != id);
    plant!(ReplyToAnotherCall if is_cancelled() => return waiting.min().copied().unwrap_or(id));
    id
}
