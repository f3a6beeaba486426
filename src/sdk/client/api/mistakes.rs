//! Bugs that the simulation plants in watches on purpose. Only the simulation compiles this file. A
//! function has no effect unless its bug is enabled.

use ringfence_probes::{hit, marks, plant};

/// Resumes a broken watch one revision too early or too late.
pub(super) fn resume_watch(next: &mut u64) {
    hit(marks::WATCH_RESUMED);
    plant!(WatchResumesEarly if *next > 1 => *next -= 1);
    plant!(WatchResumesLate => *next += 1);
}

/// Planted bug: after a stream breaks, keeps the partly received revision, so its events arrive
/// twice. `events` is their number.
pub(super) fn kept_parts<P: Default>(events: usize, parts: &mut P) -> Option<P> {
    if events > 0 {
        hit(marks::BROKE_BETWEEN_PARTS);
    }
    plant!(PartsKeptAfterBreak).then(|| std::mem::take(parts))
}
