//! Keeps one value for each tokio runtime that uses a client.
//!
//! Sockets, timers and tasks belong to the runtime that made them. If runtimes shared them, one
//! that is blocked or has shut down would stall the calls of all others.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::pulse::Pulse;

#[cfg(not(madsim))]
type RuntimeId = Option<tokio::runtime::Id>;
/// A simulated client has one runtime.
#[cfg(madsim)]
type RuntimeId = Option<()>;

fn current_id() -> RuntimeId {
    #[cfg(not(madsim))]
    return tokio::runtime::Handle::try_current().ok().map(|runtime| runtime.id());
    #[cfg(madsim)]
    None
}

#[derive(Debug)]
pub(crate) struct PerRuntime<T>(Arc<Mutex<Vec<Entry<T>>>>);

#[derive(Debug)]
struct Entry<T> {
    id: RuntimeId,
    value: Arc<T>,
    pulse: Weak<Pulse>,
    /// Dropping this ends the task that answers the pulse.
    _in_use: oneshot::Sender<()>,
}

impl<T: Send + Sync + 'static> PerRuntime<T> {
    pub(crate) fn new() -> Self {
        Self(Arc::default())
    }

    /// Returns the value of the caller's runtime, and makes it at the first use.
    pub(crate) fn current(&self, make: impl FnOnce() -> T) -> Arc<T> {
        let id = current_id();
        let mut entries = self.0.lock();
        if let Some(entry) = entries.iter().find(|entry| entry.id == id) {
            return entry.value.clone();
        }
        let value = Arc::new(make());
        let pulse = Arc::<Pulse>::default();
        let (_in_use, unused) = oneshot::channel();
        entries.push(Entry { id, value: value.clone(), pulse: Arc::downgrade(&pulse), _in_use });
        // A runtime that is shutting down drops the task at once, and `Removal` takes this lock.
        drop(entries);
        if id.is_some() {
            let removal = Removal { entries: Arc::downgrade(&self.0), id };
            tokio::spawn(async move {
                let _removal = removal;
                drop(pulse.answer_during(unused).await);
            });
        }
        value
    }

    /// The pulse of the caller's runtime, if that has a value. It is gone after a shutdown.
    pub(super) fn pulse(&self) -> Weak<Pulse> {
        let id = current_id();
        self.0.lock().iter().find(|entry| entry.id == id).map(|entry| entry.pulse.clone()).unwrap_or_default()
    }

    pub(crate) fn all(&self) -> Vec<Arc<T>> {
        self.0.lock().iter().map(|entry| entry.value.clone()).collect()
    }
}

/// Removes a runtime's entry when that runtime drops its tasks.
struct Removal<T> {
    entries: Weak<Mutex<Vec<Entry<T>>>>,
    id: RuntimeId,
}

impl<T> Drop for Removal<T> {
    fn drop(&mut self) {
        if let Some(entries) = self.entries.upgrade() {
            entries.lock().retain(|entry| entry.id != self.id);
        }
    }
}
