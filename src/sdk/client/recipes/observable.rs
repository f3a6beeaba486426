//! A shared value that notifies its readers of changes.

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A shared value with a version. A slow reader may skip values, but always sees the newest one.
/// Readers wake in the order in which they began to wait, so that simulations are reproducible.
#[derive(Debug)]
pub(crate) struct Observable<T> {
    value: Mutex<(u64, T)>,
    changed: Notify,
}

impl<T: Clone + PartialEq> Observable<T> {
    pub(crate) fn new(value: T) -> Self {
        Self { value: Mutex::new((1, value)), changed: Notify::new() }
    }

    pub(crate) fn get(&self) -> T {
        self.value.lock().1.clone()
    }

    /// Sets the value, and notifies readers if it differs from the current one.
    pub(crate) fn set(&self, value: T) {
        {
            let mut current = self.value.lock();
            if current.1 == value {
                return;
            }
            *current = (current.0 + 1, value);
        }
        self.changed.notify_waiters();
    }

    /// Waits until `pick` finds something in the value. Cancel safe.
    pub(crate) async fn until<U>(&self, pick: impl Fn(T) -> Option<U>) -> U {
        let mut seen = 0;
        loop {
            let value;
            (seen, value) = self.later(seen).await;
            if let Some(found) = pick(value) {
                return found;
            }
        }
    }

    /// Waits until the version is greater than `seen`, and returns the version and the value. If
    /// `seen` is 0, returns at once. Cancel safe.
    pub(crate) async fn later(&self, seen: u64) -> (u64, T) {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            {
                let current = self.value.lock();
                if current.0 > seen {
                    return current.clone();
                }
            }
            changed.await;
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[tokio::test]
    async fn a_reader_sees_the_newest_and_every_change_once() {
        let observable = Arc::new(Observable::new("a"));
        let (seen, value) = observable.later(0).await;
        assert_eq!(value, "a");
        observable.set("b");
        observable.set("c");
        let (seen, value) = observable.later(seen).await;
        assert_eq!(value, "c");
        observable.set("c");
        let waiter = tokio::spawn({
            let observable = observable.clone();
            async move { observable.later(seen).await.1 }
        });
        tokio::task::yield_now().await;
        assert!(!waiter.is_finished());
        observable.set("d");
        assert_eq!(waiter.await.ok(), Some("d"));
    }
}
