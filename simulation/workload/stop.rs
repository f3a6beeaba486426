//! A signal that tells all workers to stop.

use std::{
    future::Future,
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

    /// Raises the signal.
    pub fn stop(&self) {
        self.inner.stopped.store(true, Ordering::Relaxed);
        self.inner.notify.notify_waiters();
    }

    /// Returns true if the signal was raised.
    #[must_use]
    pub fn stopped(&self) -> bool {
        self.inner.stopped.load(Ordering::Relaxed)
    }

    /// Waits for the signal.
    pub async fn wait(&self) {
        loop {
            let notify = self.inner.notify.notified();
            tokio::pin!(notify);
            notify.as_mut().enable();
            if self.stopped() {
                return;
            }
            notify.await;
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
