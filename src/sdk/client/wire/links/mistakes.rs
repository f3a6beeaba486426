//! The longer planted mistakes of links. [`ringfence_probes::Bug`] describes each.

use ringfence_probes::plant;

/// For `ReplyToAnotherCall`. The oldest call that still waits gets the answer.
pub(super) fn answered_call<'a>(id: u64, waiting: impl Iterator<Item = &'a u64> + Clone) -> u64 {
    let is_cancelled = || waiting.clone().all(|other| *other != id);
    plant!(ReplyToAnotherCall if is_cancelled() => return waiting.min().copied().unwrap_or(id));
    id
}
