//! Tells a silent client from one behind a narrow link.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::limits::{BACKLOG_TIME_MAX, BYTES_PER_SECOND_MIN};

/// When a connection last received bytes, and how long its sent bytes may still be on their way.
#[derive(Clone)]
pub struct LastHeard(Arc<Mutex<Times>>);

struct Times {
    read: Instant,
    delivered: Instant,
}

impl LastHeard {
    /// Starts at the current time.
    pub(crate) fn now() -> Self {
        Self(Arc::new(Mutex::new(Times { read: Instant::now(), delivered: Instant::now() })))
    }

    /// The time of the last read.
    pub fn at(&self) -> Instant {
        self.0.lock().read
    }

    /// Records that bytes have just arrived.
    pub(crate) fn note(&self) {
        self.0.lock().read = Instant::now();
    }

    /// When a ping that is sent now reaches a client behind the narrowest link.
    pub(crate) fn delivery(&self) -> Instant {
        self.0.lock().delivered.max(Instant::now())
    }

    /// Records that bytes were written.
    pub(crate) fn wrote(&self, bytes: usize) {
        let (mut times, now) = (self.0.lock(), Instant::now());
        let takes = Duration::from_secs(bytes as u64) / BYTES_PER_SECOND_MIN;
        times.delivered = (times.delivered.max(now) + takes).min(now + BACKLOG_TIME_MAX);
    }
}
