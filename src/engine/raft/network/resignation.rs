//! Records that this leader gives way, and why. The policy decides it, the senders of heartbeats
//! obey it, and the timeline shows the reason.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use ringfence_proto::peer::Motive;

#[derive(Default)]
pub struct Resignation {
    is_muted: AtomicBool,
    motive: Mutex<Option<(u64, Motive)>>,
}

impl Resignation {
    /// Stops or resumes heartbeats and new replication streams. Open streams go on.
    pub fn set_muted(&self, is_muted: bool) {
        self.is_muted.store(is_muted, Ordering::Relaxed);
    }

    /// Whether this leader lets the others hold an election.
    pub fn is_muted(&self) -> bool {
        self.is_muted.load(Ordering::Relaxed)
    }

    /// Records the term in which this member gives up leading, and why.
    pub fn set_motive(&self, motive: Option<(u64, Motive)>) {
        *self.motive.lock() = motive;
    }

    /// The last term in which this member gave up leading, and why.
    pub fn motive(&self) -> Option<(u64, Motive)> {
        *self.motive.lock()
    }
}
