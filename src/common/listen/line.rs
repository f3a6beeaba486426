//! Lets a response follow and control the connection that carries it.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A handle on a connection. Each HTTP request other than gRPC carries one as an extension.
#[derive(Clone, Default)]
pub struct Line(Arc<State>);

#[derive(Default)]
struct State {
    on_write: Mutex<Option<Box<dyn Fn() + Send>>>,
    cut: Notify,
    /// Each lock that the connection holds has a clone.
    locks: Arc<()>,
}

impl Line {
    /// Notes that the connection itself holds a lock, until the result is dropped. Meanwhile it
    /// notices a vanished client within [`crate::limits::SHORT_SILENCE_MAX`].
    #[must_use]
    pub fn hold_lock(&self) -> impl Send + Sync + use<> {
        self.0.locks.clone()
    }

    pub(crate) fn holds_lock(&self) -> bool {
        Arc::strong_count(&self.0.locks) > 1
    }

    /// Sets or removes the function that runs whenever an HTTP/1.1 connection has written bytes.
    pub fn on_write(&self, report: Option<Box<dyn Fn() + Send>>) {
        *self.0.on_write.lock() = report;
    }

    pub(crate) fn wrote(&self) {
        self.0.on_write.lock().iter().for_each(|report| report());
    }

    /// Closes an HTTP/1.1 connection, which frees the chunk that it is writing.
    pub fn cut(&self) {
        self.0.cut.notify_one();
    }

    pub(crate) async fn until_cut(&self) {
        self.0.cut.notified().await;
    }
}
