//! The one number that sizes all of a server's pools of threads.

use std::{num::NonZero, sync::OnceLock, thread::available_parallelism};

/// The default never exceeds this number. It is a guess: one task applies all writes, so further
/// threads should gain little, and each keeps its own free memory.
const DEFAULT_MAX: usize = 8;

static COUNT: OnceLock<usize> = OnceLock::new();

/// Replaces the default. This has no effect after the first pool was sized.
pub fn set(count: usize) {
    COUNT.get_or_init(|| count.max(1));
}

/// Returns the number that was [set], or else that of the CPUs, up to 8. The simulation has 1.
pub fn count() -> usize {
    if cfg!(madsim) {
        return 1;
    }
    *COUNT.get_or_init(|| available_parallelism().map_or(1, NonZero::get).min(DEFAULT_MAX))
}

/// Returns the number of the runtime's workers, which leaves a CPU for the log's writer. One more
/// would be woken for each message, and find nothing to do.
pub fn workers() -> usize {
    (count() - 1).max(1)
}

/// Returns the size of a pool for slow work, which must leave CPUs to the workers.
pub fn half() -> usize {
    (count() / 2).max(1)
}
