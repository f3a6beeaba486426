//! Wakes waiters by name when a claim is granted or removed, or when a queue's owners change.
//!
//! A grant therefore wakes only its own waiter, however many other clients wait.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The names that have listeners.
#[derive(Clone, Default)]
pub struct Signals {
    cells: Arc<Mutex<BTreeMap<Bytes, Arc<Cell>>>>,
}

#[derive(Default)]
struct Cell {
    /// The number of times that the signal was raised.
    raised: AtomicU64,
    notify: Notify,
}

impl Cell {
    fn raise(&self) {
        self.raised.fetch_add(1, Ordering::SeqCst);
        self.notify.notify_waiters();
    }
}

impl Signals {
    /// Listens to a name from now on.
    pub fn listen(&self, name: Bytes) -> Signal {
        let cell = self.cells.lock().entry(name.clone()).or_default().clone();
        let seen = cell.raised.load(Ordering::SeqCst);
        Signal { signals: self.clone(), name, cell, seen }
    }

    pub fn raise(&self, name: &[u8]) {
        if let Some(cell) = self.cells.lock().get(name) {
            cell.raise();
        }
    }

    pub fn raise_all(&self) {
        self.cells.lock().values().for_each(|cell| cell.raise());
    }

    pub fn is_empty(&self) -> bool {
        self.cells.lock().is_empty()
    }
}

pub struct Signal {
    signals: Signals,
    name: Bytes,
    cell: Arc<Cell>,
    seen: u64,
}

impl Signal {
    /// Like [`Signal::raised`], but waits at most `time`.
    pub(crate) async fn raised_within(&mut self, time: Duration) {
        let _ = tokio::time::timeout(time, self.raised()).await;
    }

    /// Waits until the signal is raised. Returns at once if it was raised since the previous call,
    /// or since the listener was created. Several raises count as one. Cancel safe.
    pub async fn raised(&mut self) {
        loop {
            let mut notified = std::pin::pin!(self.cell.notify.notified());
            notified.as_mut().enable();
            let raised = self.cell.raised.load(Ordering::SeqCst);
            if raised != self.seen {
                self.seen = raised;
                return;
            }
            notified.await;
        }
    }
}

impl Drop for Signal {
    fn drop(&mut self) {
        let mut cells = self.signals.cells.lock();
        // Remove the cell if this is its last listener. (The map holds the second reference.) The
        // map's lock keeps new listeners out meanwhile.
        if Arc::strong_count(&self.cell) == 2 {
            cells.remove(&self.name);
        }
    }
}
