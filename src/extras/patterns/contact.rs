//! Checks that the cluster still has a quorum. A watch can't detect a lost quorum, because a
//! partitioned member keeps reporting progress from its own stale state.

use std::time::Duration;

use parking_lot::Mutex;
use ringfence_client::Client;
use tokio::time::{Instant, sleep};

const PAUSE: Duration = Duration::from_secs(1);

/// The time of the last linearizable read.
#[derive(Default)]
pub(crate) struct Contact(Mutex<Option<Instant>>);

impl Contact {
    /// Reads one key below `prefix` each second, until the future is dropped.
    pub(crate) async fn keep(&self, client: &Client, prefix: &str) {
        let key = format!("{prefix}~");
        loop {
            *self.0.lock() = Some(Instant::now());
            sleep(PAUSE).await;
            // Retry only transient errors. A permanent error isn't an outage, and the caller's
            // watch reports it.
            while client.kv().get(&key).await.is_err_and(|error| crate::Error::from(error).is_transient()) {
                sleep(PAUSE).await;
            }
        }
    }

    /// Returns the time since the last read, or zero if `keep` hasn't started.
    pub(crate) fn silence(&self) -> Duration {
        self.0.lock().map_or(Duration::ZERO, |confirmed| confirmed.elapsed())
    }
}
