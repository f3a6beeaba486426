//! The state that a leader's clients share with [`crate::leadership::abdication`].

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

/// The slowest link on which no transfer is abandoned: 0.5 Mbit/s. A sender can't see bytes arrive
/// behind a proxy, so deadlines follow from sizes. The kernel ends a dead connection sooner.
const BYTES_PER_SECOND_MIN: u64 = 64 << 10;

/// The time that this many bytes may take to reach a member.
pub fn transfer_time(bytes: usize) -> Duration {
    Duration::from_millis(bytes as u64 * 1000 / BYTES_PER_SECOND_MIN)
}

/// A leader's outgoing requests. Clones share their state.
#[derive(Clone, Default)]
pub struct Traffic {
    largest_bytes: Arc<AtomicUsize>,
    is_muted: Arc<AtomicBool>,
}

impl Traffic {
    /// Records a replication request's size.
    pub fn sends(&self, bytes: usize) {
        self.largest_bytes.fetch_max(bytes, Ordering::Relaxed);
    }

    /// Returns the time that the largest request since the last call may take.
    pub fn take_longest(&self) -> Duration {
        transfer_time(self.largest_bytes.swap(0, Ordering::Relaxed))
    }

    /// Stops or resumes heartbeats and new replication streams. Open streams go on.
    pub fn set_muted(&self, is_muted: bool) {
        self.is_muted.store(is_muted, Ordering::Relaxed);
    }

    /// Whether this leader lets the others hold an election.
    pub fn is_muted(&self) -> bool {
        self.is_muted.load(Ordering::Relaxed)
    }
}
