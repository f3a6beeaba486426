//! When the leader was last heard.
//!
//! A node follows the leader of its vote, which it also finds on its disk: so one that starts
//! alone, or whose leader is long dead, still names that leader. Code that reports the leader to
//! users checks here that it is alive.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The sender and time of the last entries or heartbeat. Clones share their state.
#[derive(Clone, Default)]
pub struct LeaderContact {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    last: Mutex<Option<(u64, Instant)>>,
    changed: Notify,
}

impl LeaderContact {
    /// Records a message from this leader.
    pub fn note(&self, leader: u64) {
        let before = self.inner.last.lock().replace((leader, Instant::now()));
        if before.is_none_or(|(last, _)| last != leader) {
            self.inner.changed.notify_waiters();
        }
    }

    /// Forgets the last contact.
    pub fn forget(&self) {
        *self.inner.last.lock() = None;
    }

    /// Returns the leader that was heard last.
    pub fn last(&self) -> Option<u64> {
        self.inner.last.lock().map(|(last, _)| last)
    }

    /// Returns the leader that was heard last, and the time since.
    pub fn silence(&self) -> Option<(u64, Duration)> {
        self.inner.last.lock().map(|(last, at)| (last, at.elapsed()))
    }

    /// Waits until a different leader is heard; register before reading the state. Cancel safe.
    pub fn changed(&self) -> tokio::sync::futures::Notified<'_> {
        self.inner.changed.notified()
    }

    /// Whether this leader was the last one heard, at most `patience` ago.
    pub fn within(&self, leader: u64, patience: Duration) -> bool {
        self.inner.last.lock().is_some_and(|(last, at)| last == leader && at.elapsed() <= patience)
    }
}
