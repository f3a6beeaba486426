//! Tells an idle connection from one whose next request has begun.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;

/// When a connection last received bytes.
#[derive(Clone)]
pub struct LastHeard(Arc<Mutex<Instant>>);

impl LastHeard {
    /// Starts at the current time.
    pub(crate) fn now() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    /// The time of the last read.
    pub fn at(&self) -> Instant {
        *self.0.lock()
    }

    /// Records that bytes have just arrived.
    pub(crate) fn note(&self) {
        *self.0.lock() = Instant::now();
    }
}
