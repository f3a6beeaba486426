//! A bug that the simulation plants in links on purpose. Only the simulation compiles this file.
//! The function has no effect unless its bug is enabled.

use ringfence_probes::plant;

/// Delivers the answer of a cancelled call to the oldest call that still waits.
pub(super) fn answered_call<'a>(id: u64, waiting: impl Iterator<Item = &'a u64> + Clone) -> u64 {
    let is_cancelled = || waiting.clone().all(|other| *other != id);
    plant!(ReplyToAnotherCall if is_cancelled() => return waiting.min().copied().unwrap_or(id));
    id
}
