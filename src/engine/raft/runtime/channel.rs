//! A watch channel that wakes its receivers in the order in which they began to wait.
//!
//! tokio's watch channel picks among several waiter lists with randomness that no seed controls.
//! Two simulation runs with the same seed would therefore differ if they used that channel.
//!
//! openraft's loops drop and renew their waits at every turn. So a receiver stays registered until
//! the next change, at the price of one needless wake-up if it has stopped waiting.

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    task::{Context, Poll, Waker},
};

use openraft_rt::{
    Watch, WatchReceiver, WatchSender,
    watch::{RecvError, SendError},
};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};

/// Implements openraft's watch channel trait.
#[derive(Debug)]
pub struct Watching;

pub struct Sender<T>(Arc<Shared<T>>);

/// The receiving half, which sees only the newest value.
pub struct Receiver<T> {
    shared: Arc<Shared<T>>,
    seen: u64,
    /// Its number among the waiters, from its first wait on.
    number: Option<u64>,
}

struct Shared<T> {
    value: RwLock<T>,
    /// The number of changes so far. It is updated under the value's write lock.
    version: AtomicU64,
    waiters: Mutex<Waiters>,
    senders: AtomicUsize,
    receivers: AtomicUsize,
}

#[derive(Default)]
struct Waiters {
    last_number: u64,
    wakers: Vec<(u64, Waker)>,
}

impl<T> Shared<T> {
    fn wake_all(&self) {
        // A waker may drop a receiver, so none runs under the lock.
        let wakers = std::mem::take(&mut self.waiters.lock().wakers);
        wakers.into_iter().for_each(|(_, waker)| waker.wake());
    }
}

impl Watch for Watching {
    type Sender<T: Send + Sync> = Sender<T>;
    type Receiver<T: Send + Sync> = Receiver<T>;
    type Ref<'a, T: Send + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: Send + Sync>(init: T) -> (Sender<T>, Receiver<T>) {
        let shared = Arc::new(Shared {
            value: RwLock::new(init),
            version: AtomicU64::new(0),
            waiters: Mutex::default(),
            senders: AtomicUsize::new(1),
            receivers: AtomicUsize::new(1),
        });
        (Sender(shared.clone()), Receiver { shared, seen: 0, number: None })
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.senders.fetch_add(1, Ordering::AcqRel);
        Self(self.0.clone())
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.senders.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.wake_all();
        }
    }
}

impl<T: Send + Sync> WatchSender<Watching, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if self.0.receivers.load(Ordering::Acquire) == 0 {
            return Err(SendError(value));
        }
        self.send_if_modified(|current| {
            *current = value;
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        {
            let mut value = self.0.value.write();
            if !modify(&mut value) {
                return false;
            }
            self.0.version.fetch_add(1, Ordering::AcqRel);
        }
        self.0.wake_all();
        true
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.value.read_recursive()
    }

    fn subscribe(&self) -> Receiver<T> {
        self.0.receivers.fetch_add(1, Ordering::AcqRel);
        Receiver { shared: self.0.clone(), seen: self.0.version.load(Ordering::Acquire), number: None }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        self.shared.receivers.fetch_add(1, Ordering::AcqRel);
        Self { shared: self.shared.clone(), seen: self.seen, number: None }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.shared.receivers.fetch_sub(1, Ordering::AcqRel);
        if let Some(own) = self.number {
            let mut waiters = self.shared.waiters.lock();
            let place = waiters.wakers.iter().position(|(number, _)| *number == own);
            let _waker = place.map(|place| waiters.wakers.remove(place));
            drop(waiters);
        }
    }
}

impl<T> Receiver<T> {
    fn poll_changed(&mut self, context: &Context<'_>) -> Poll<Result<(), RecvError>> {
        // Take the lock before reading the version, so that no later change is missed.
        let Waiters { last_number, wakers } = &mut *self.shared.waiters.lock();
        let is_closed = self.shared.senders.load(Ordering::Acquire) == 0;
        let version = self.shared.version.load(Ordering::Acquire);
        if std::mem::replace(&mut self.seen, version) != version {
            return Poll::Ready(Ok(()));
        }
        if is_closed {
            return Poll::Ready(Err(RecvError(())));
        }
        let own = *self.number.get_or_insert_with(|| {
            *last_number += 1;
            *last_number
        });
        match wakers.iter_mut().find(|(number, _)| *number == own) {
            Some((_, waker)) => waker.clone_from(context.waker()),
            None => wakers.push((own, context.waker().clone())),
        }
        Poll::Pending
    }
}

impl<T: Send + Sync> WatchReceiver<Watching, T> for Receiver<T> {
    fn changed(&mut self) -> impl Future<Output = Result<(), RecvError>> + Send {
        poll_fn(|context| self.poll_changed(context))
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.shared.value.read_recursive()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.shared.value.read_recursive();
        self.seen = self.shared.version.load(Ordering::Acquire);
        value
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_receiver_registers_once_and_leaves_when_it_is_dropped() {
        let (sender, mut receiver) = Watching::channel(0);
        let registered = || sender.0.waiters.lock().wakers.len();
        let mut other = receiver.clone();
        for _ in 0..3 {
            assert!(receiver.changed().now_or_never().is_none());
            assert!(other.changed().now_or_never().is_none());
        }
        assert_eq!(registered(), 2);
        drop(other);
        assert_eq!(registered(), 1);
        sender.send(1).unwrap();
        assert_eq!(registered(), 0);
        assert!(matches!(receiver.changed().now_or_never(), Some(Ok(()))));
    }
}
