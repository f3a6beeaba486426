//! One owned share, and the task that runs its work.

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
    time::Duration,
};

use futures::future::BoxFuture;
use ringfence_client::{Error as ClientError, Session, Token};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use xxhash_rust::xxh3::xxh3_64;

use crate::task::{backoff, catch_panic};

/// The pause before a share is released after its work returned early. Without the pause, the share
/// would pass from process to process at full speed.
const PAUSE_AFTER_RETURN: Duration = Duration::from_secs(1);
const PAUSE_AFTER_PANIC_MAX: Duration = Duration::from_secs(30);

pub(super) type Work = Arc<dyn Fn(Share) -> BoxFuture<'static, ()> + Send + Sync>;

/// The share that a key belongs to: its 64-bit XXH3 hash modulo `count`.
pub fn share_of(key: impl AsRef<[u8]>, count: u32) -> u32 {
    (xxh3_64(key.as_ref()) % u64::from(count.max(1))) as u32
}

/// A share that this process owns. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Share {
    pub(super) number: u32,
    pub(super) count: u32,
    pub(super) lock: Arc<str>,
    pub(super) token: Token,
    pub(super) session: Session,
    /// Carries no messages: the sender is dropped to ask the work to stop.
    pub(super) stay: watch::Receiver<()>,
    /// Set once the work has released the lock itself.
    pub(super) is_released: Arc<AtomicBool>,
}

impl Share {
    /// The share's number, from 0.
    pub fn number(&self) -> u32 {
        self.number
    }

    /// The total number of shares.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// Whether a key belongs to this share, by [`share_of`].
    pub fn contains(&self, key: impl AsRef<[u8]>) -> bool {
        share_of(key, self.count) == self.number
    }

    /// The name of the share's lock, to pass to `Txn::when_holds`.
    pub fn lock(&self) -> &str {
        &self.lock
    }

    /// The fencing token: greater than the token of every earlier owner of this share.
    pub fn token(&self) -> Token {
        self.token
    }

    /// The session that holds all shares of this process.
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// Whether the work should return, because the share is being handed over or was lost.
    pub fn is_leaving(&self) -> bool {
        self.stay.has_changed().is_err() || !self.session.is_valid()
    }

    /// Waits until [`Share::is_leaving`] is true. Cancel safe.
    pub async fn leaving(&self) {
        let _ = self.stay.clone().changed().await;
    }

    /// Releases a share that is leaving, before its work returns. The work may go on for the rest
    /// of its grace period, with whatever other locks protect.
    pub(crate) async fn release_early(&self) -> crate::error::Result<()> {
        self.is_released.store(true, Ordering::Release);
        match self.session.client().locks().release(self.lock(), self.session.id(), self.token).await {
            Ok(_) | Err(ClientError::NotHeld { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Runs the work until it returns, the grace period is over, or the lease ends.
    pub(super) async fn run(&self, work: &Work, grace: Duration) {
        // Check the lease at every poll: after the process was suspended, the work may be woken
        // before the lease's timer fires.
        let lapsed = poll_fn(|_| if self.session.is_valid() { Poll::Pending } else { Poll::Ready(()) });
        let overdue = async {
            self.leaving().await;
            sleep(grace).await;
        };
        tokio::select! {
            biased;
            () = lapsed => {}
            _ = self.session.lost() => {}
            () = self.restarting(work) => {}
            () = overdue => tracing::warn!(share = self.lock(), ?grace, "work did not stop in time and is dropped"),
        }
    }

    async fn restarting(&self, work: &Work) {
        let mut panics = 0;
        while !self.is_leaving() {
            let began = Instant::now();
            let Err(panic) = catch_panic(async { work(self.clone()).await }).await else { break };
            panics = if began.elapsed() > PAUSE_AFTER_PANIC_MAX { 1 } else { panics + 1 };
            tracing::error!(share = self.lock(), panic, "work panicked and restarts after a pause");
            let _ = timeout(backoff(panics, PAUSE_AFTER_PANIC_MAX, self.token), self.leaving()).await;
        }
        let _ = timeout(PAUSE_AFTER_RETURN, self.leaving()).await;
    }
}
