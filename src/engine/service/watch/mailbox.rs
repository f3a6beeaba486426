//! A queue of the watches on one stream that have work to do.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A queue of one stream's ready watches, identified by the numbers that the stream gave them.
/// Clones share one mailbox.
#[derive(Clone, Default)]
pub struct Mailbox(Arc<Shared>);

#[derive(Default)]
struct Shared {
    ready: Mutex<Ready>,
    notify: Notify,
}

#[derive(Default)]
struct Ready {
    turn: VecDeque<u64>,
    present: BTreeSet<u64>,
}

impl Mailbox {
    /// Queues a watch at the end, unless it is already queued.
    pub fn ready(&self, number: u64) {
        let mut ready = self.0.ready.lock();
        if ready.present.insert(number) {
            ready.turn.push_back(number);
            drop(ready);
            self.0.notify.notify_one();
        }
    }

    /// Takes the watch whose turn it is, if any is ready.
    pub fn take(&self) -> Option<u64> {
        let mut ready = self.0.ready.lock();
        let number = ready.turn.pop_front()?;
        ready.present.remove(&number);
        Some(number)
    }

    pub fn is_empty(&self) -> bool {
        self.0.ready.lock().turn.is_empty()
    }

    /// Waits until [`Mailbox::take`] would return a watch. Cancel safe. Only one task may wait at a
    /// time.
    pub async fn wait(&self) {
        while self.is_empty() {
            self.0.notify.notified().await;
        }
    }
}
