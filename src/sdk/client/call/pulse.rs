//! Shows another thread whether a task still runs.
//!
//! That thread asks, and the task answers. A timer in the task would not do: one blocked worker can
//! hold up all timers of a runtime whose other workers are idle.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub(crate) struct Pulse {
    unanswered_since: Mutex<Option<Instant>>,
    asked: Notify,
}

impl Pulse {
    /// Asks the task for a sign of life. Returns how long it has owed one.
    pub(crate) fn silence(&self) -> Duration {
        let now = Instant::now();
        let since = *self.unanswered_since.lock().get_or_insert(now);
        self.asked.notify_one();
        now.saturating_duration_since(since)
    }

    /// Awaits `work`, and answers whenever the work yields.
    pub(crate) async fn answer_during<T>(&self, work: impl Future<Output = T>) -> T {
        let answering = async {
            loop {
                self.asked.notified().await;
                self.unanswered_since.lock().take();
            }
        };
        tokio::select! {
            biased;
            never = answering => never,
            output = work => output,
        }
    }
}
