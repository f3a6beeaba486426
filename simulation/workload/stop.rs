//! A signal that tells all workers to stop.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::sync::Notify;

/// A signal that is raised once. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Stop {
    inner: Arc<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    stopped: AtomicBool,
    notify: Notify,
}

impl Stop {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    pub fn stop(&self) {
        self.inner.stopped.store(true, Ordering::Relaxed);
        self.inner.notify.notify_waiters();
    }

    #[must_use]
    pub fn stopped(&self) -> bool {
        self.inner.stopped.load(Ordering::Relaxed)
    }

    pub async fn wait(&self) {
        // The future gets every notification from its creation on, even before it is polled.
        let notified = self.inner.notify.notified();
        if !self.stopped() {
            notified.await;
        }
    }

    /// Sleeps for `time`, or until the signal is raised.
    pub async fn sleep(&self, time: Duration) {
        self.or(tokio::time::sleep(time)).await;
    }

    /// Runs `work`, and drops it if the signal comes first.
    pub async fn or<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.wait() => None,
            done = work => Some(done),
        }
    }
}
