//! Knows whether a restart would find the log, because a member acknowledges nothing else.
//!
//! The mending needs Raft for its snapshot and purge, so Raft must never wait for the mending. The
//! log therefore goes on answering Raft, and the rule holds where an acknowledgement counts:
//!
//! - The peer port sends a vote or an acknowledgement only after [`Loss::is_mended_in_time`].
//! - A candidate asks for votes only after it, because its own vote must be durable first.
//! - A leader's own copy of an entry doesn't count towards a majority.
//!
//! The worker notes a loss before it answers Raft. So if there is none after Raft has answered,
//! the answer's write is in files that a restart would find.

use std::time::Duration;

use openraft_rt::AsyncRuntime as _;
use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

use crate::runtime::Runtime;

/// Most mendings take far less, and a refusal would cost a further election. After this time the
/// member refuses Raft's messages, and neither stands nor leads.
const MENDING_TIMEOUT: Duration = Duration::from_secs(1);

/// The time during which a restart wouldn't find the log.
#[derive(Default)]
pub struct Loss {
    since: Mutex<Option<Instant>>,
    changed: Notify,
}

impl Loss {
    /// Only a rewrite ends a loss, and only known damage leads to one.
    pub(super) fn begin(&self) {
        let mut since = self.since.lock();
        if since.is_none() {
            tracing::error!("a restart wouldn't find the log, so this member acknowledges nothing until it is mended");
            *since = Some(Instant::now());
            self.changed.notify_waiters();
        }
    }

    pub(super) fn end(&self) {
        *self.since.lock() = None;
        self.changed.notify_waiters();
    }

    pub fn is_present(&self) -> bool {
        self.since.lock().is_some()
    }

    /// Whether the loss has lasted for longer than answers wait.
    pub fn is_lasting(&self) -> bool {
        self.patience_left() == Some(Duration::ZERO)
    }

    /// Resolves when a loss begins or ends after this call. Cancel safe.
    pub fn changed(&self) -> tokio::sync::futures::Notified<'_> {
        self.changed.notified()
    }

    /// Waits for the end of a present loss. Returns false as soon as it is lasting. Cancel safe.
    pub async fn is_mended_in_time(&self) -> bool {
        loop {
            let changed = self.changed();
            match self.patience_left() {
                None => return true,
                Some(Duration::ZERO) => return false,
                Some(left) => _ = Runtime::timeout(left, changed).await,
            }
        }
    }

    fn patience_left(&self) -> Option<Duration> {
        self.since.lock().map(|since| MENDING_TIMEOUT.saturating_sub(since.elapsed()))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_answer_waits_for_a_quick_mending_and_is_refused_after_a_slow_one() {
        let loss = Loss::default();
        assert_eq!(loss.is_mended_in_time().now_or_never(), Some(true));
        loss.begin();
        let mut answer = Box::pin(loss.is_mended_in_time());
        assert!(futures::poll!(&mut answer).is_pending() && !loss.is_lasting());
        loss.end();
        assert!(answer.await);

        loss.begin();
        tokio::time::advance(MENDING_TIMEOUT).await;
        loss.begin();
        assert!(loss.is_lasting());
        assert_eq!(loss.is_mended_in_time().now_or_never(), Some(false));
    }
}
