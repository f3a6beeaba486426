//! The server's shutdown signal, for all tasks that must close a port, connection or stream when
//! the server stops.

use std::{
    future::poll_fn,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
};

use tokio::sync::Notify;

/// A flag that is raised once, and that tasks can wait for. Clones share the flag.
#[derive(Clone, Default)]
pub struct Stopping {
    signal: Arc<Signal>,
}

#[derive(Default)]
struct Signal {
    raised: AtomicBool,
    notify: Notify,
}

impl Stopping {
    /// Creates a signal that isn't raised.
    pub fn new() -> Self {
        Self::default()
    }

    /// Raises the signal permanently, and wakes all waiters in the order in which they began to
    /// wait.
    pub fn stop(&self) {
        self.signal.raised.store(true, Ordering::SeqCst);
        self.signal.notify.notify_waiters();
    }

    /// Whether the signal has been raised.
    pub fn is_stopping(&self) -> bool {
        self.signal.raised.load(Ordering::SeqCst)
    }

    /// Waits until the signal is raised. Cancel safe.
    pub async fn wait(&self) {
        let mut notified = pin!(self.signal.notify.notified());
        // Register before checking the flag, so that a signal between the check and the wait isn't
        // missed.
        notified.as_mut().enable();
        if !self.is_stopping() {
            notified.await;
        }
    }

    /// Runs `work` until it ends or the signal is raised. Returns `None` if the signal is raised,
    /// even if `work` is ready too.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        let mut stopped = pin!(self.wait());
        poll_fn(|context| match stopped.as_mut().poll(context) {
            Poll::Ready(()) => Poll::Ready(None),
            Poll::Pending => work.as_mut().poll(context).map(Some),
        })
        .await
    }
}
