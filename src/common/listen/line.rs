//! Lets a response follow and control the connection that carries it.

use std::sync::{Arc, OnceLock};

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
    /// The first cause counts: a read after a reset looks like a close, and a write after a close
    /// fails.
    end: OnceLock<End>,
}

/// How a connection has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// The client closed it.
    Closed,
    /// It was reset, timed out, or was given up by the server.
    Broken,
}

/// Counts a connection as broken when this value is dropped, unless it has ended before.
pub(crate) struct BreakOnDrop(pub(crate) Line);

impl Drop for BreakOnDrop {
    fn drop(&mut self) {
        self.0.note_end(End::Broken);
    }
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

    /// Whether the connection has ended without a close by the client, who may not know of the end.
    pub fn is_broken(&self) -> bool {
        self.0.end.get() == Some(&End::Broken)
    }

    pub(crate) fn note_end(&self, end: End) {
        let _ = self.0.end.set(end);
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
