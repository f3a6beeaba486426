//! Background cleanup: closes dropped sessions, and releases dropped claims.
//!
//! A destructor can't wait, and may run outside the runtime. So the destructor hands the work to a
//! task that the client started. The task keeps retrying during an outage. Sessions don't expire
//! during an outage, because the cluster's clock stops. So a claim that was left behind could still
//! block its lock for a whole TTL after the outage.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use ringfence_proto::v1;
use tokio::{
    sync::{
        Mutex, OwnedRwLockReadGuard, RwLock,
        mpsc::{self, UnboundedReceiver, UnboundedSender},
    },
    time::{Instant, sleep},
};

use crate::{
    call::{Dispatcher, Error, Failure, Plan, Safety, SessionId, Token},
    wire::{Remark, UnaryRequest},
};

/// The timeout of one cleanup attempt, which is one call with all of that call's retries.
/// `Client::flush` waits for each cleanup's first attempt.
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(60);
const ATTEMPT_PAUSE: Duration = Duration::from_millis(200);
/// A cleanup also waits for a renewed token. Otherwise its claim would block others for a TTL.
const STALE_TOKEN_PAUSE: Duration = Duration::from_secs(2);
/// How long cleanups keep retrying after their client was dropped. The limit keeps them from piling
/// up if the cluster is gone for good.
const TIME_WITHOUT_CLIENT: Duration = Duration::from_secs(600);
/// The pauses after which the client repeats a release. Repeating is necessary because an abandoned
/// lock request may be stuck on a stalled connection, and reach the cluster after the first
/// release.
const RELEASE_AGAIN_AFTER: [Duration; 2] = [Duration::from_secs(3), Duration::from_secs(7)];

/// A session or a claim to release in the background. Its `cause` is fixed when the holder lets
/// go, so that an ordinary release stays one through an outage.
#[derive(Clone, Debug)]
pub(crate) enum Cleanup {
    Close {
        session: SessionId,
        ttl: Duration,
        cause: Option<Remark>,
        outcome: Option<v1::JobOutcome>,
    },
    /// Closes a session that may or may not exist: the request to open it and make its first claim
    /// got no response. That request may still reach the cluster later, so the close is repeated.
    Abandon {
        session: SessionId,
    },
    Release {
        name: Bytes,
        session: SessionId,
        token: Token,
        cause: Option<Remark>,
        outcome: Option<v1::JobOutcome>,
    },
    /// Withdraws the claim of a cancelled wait. The request that makes the claim may not have
    /// reached the cluster yet.
    Withdraw {
        name: Bytes,
        session: SessionId,
        suffix: Bytes,
        cause: Option<Remark>,
    },
    /// Drops the sender once all earlier cleanups have had their first attempt.
    Flush(UnboundedSender<()>),
}

/// A guard that queues its cleanup when the guard is dropped, unless `disarm` was called.
#[derive(Debug)]
pub(crate) struct CleanupGuard {
    queue: UnboundedSender<Cleanup>,
    cleanup: Option<Cleanup>,
    counter: Option<Arc<AtomicU64>>,
}

impl CleanupGuard {
    pub(crate) fn new(queue: UnboundedSender<Cleanup>, cleanup: Cleanup) -> Self {
        Self { queue, cleanup: Some(cleanup), counter: None }
    }

    /// Makes the guard raise `counter` once it has queued its cleanup.
    pub(super) fn counted(mut self, counter: Arc<AtomicU64>) -> Self {
        self.counter = Some(counter);
        self
    }

    pub(crate) fn disarm(&mut self) {
        self.cleanup = None;
    }
}

impl Drop for CleanupGuard {
    fn drop(&mut self) {
        if let Some(cleanup) = self.cleanup.take() {
            // Sending fails only if the cleanup task's runtime is gone.
            let _ = self.queue.send(cleanup);
            if let Some(counter) = &self.counter {
                counter.fetch_add(1, Ordering::Release);
            }
        }
    }
}

/// The state that all cleanups of a client share.
struct Cleaner {
    dispatcher: Arc<Dispatcher>,
    /// In a long outage, only the cleanup that holds this mutex retries. The other cleanups wait
    /// for the mutex.
    turn: Mutex<()>,
    /// When the last clone of the client was dropped.
    orphaned: OnceLock<Instant>,
}

/// A guard that a cleanup holds during its first attempt. Flushes wait until the guard is dropped.
type FirstAttempt = Option<OwnedRwLockReadGuard<()>>;

/// Runs the cleanups from the queue, until the client is gone and all of them have ended.
pub(super) async fn run(dispatcher: Arc<Dispatcher>, mut queue: UnboundedReceiver<Cleanup>) {
    let cleaner = Arc::new(Cleaner { dispatcher, turn: Mutex::default(), orphaned: OnceLock::new() });
    // Each cleanup holds a read lock during its first attempt. A flush takes the write lock, and so
    // waits for those attempts. Before that, the flush installs a new `RwLock` for later cleanups,
    // so that it doesn't delay them.
    let mut running = Arc::new(RwLock::new(()));
    let (unfinished, mut all_finished) = mpsc::channel::<()>(1);
    while let Some(cleanup) = queue.recv().await {
        let earlier = matches!(cleanup, Cleanup::Flush(_)).then(|| std::mem::take(&mut running));
        let first_attempt = running.clone().read_owned().await;
        let cleaner = cleaner.clone();
        let unfinished = unfinished.clone();
        tokio::spawn(async move {
            if let Some(earlier) = earlier {
                drop(earlier.write().await);
            }
            cleaner.clean_up(cleanup, Some(first_attempt)).await;
            drop(unfinished);
        });
    }
    let _ = cleaner.orphaned.set(Instant::now());
    drop(unfinished);
    all_finished.recv().await;
}

impl Cleaner {
    async fn clean_up(&self, cleanup: Cleanup, mut first: FirstAttempt) {
        match cleanup {
            Cleanup::Flush(done) => drop(done),
            Cleanup::Close { session, ttl, cause, outcome } => {
                let request = v1::SessionCloseRequest { session_id: session, outcome };
                let _failure = self.retry_until_answered(request, cause, ttl.min(ATTEMPT_TIME_MAX), &mut first).await;
                #[cfg(madsim)]
                if let Some(Failure { error: Error::SessionLost { .. }, repeated: false }) = &_failure {
                    ringfence_probes::hit(ringfence_probes::marks::EXPIRED_WHILE_CUT_OFF);
                }
            }
            Cleanup::Abandon { session } => {
                self.repeat(v1::SessionCloseRequest { session_id: session, outcome: None }, None, first).await
            }
            Cleanup::Release { name, session, token, cause, outcome } => {
                let request =
                    v1::LockReleaseRequest { name, session_id: session, token, suffix: Bytes::new(), outcome };
                self.retry_until_answered(request, cause, ATTEMPT_TIME_MAX, &mut first).await;
            }
            Cleanup::Withdraw { name, session, suffix, cause } => {
                let request = v1::LockReleaseRequest { name, session_id: session, token: 0, suffix, outcome: None };
                self.repeat(request, cause, first).await;
            }
        }
    }

    /// Sends a cleanup request several times, because the original request, which the cleanup must
    /// undo, may still be in flight.
    async fn repeat<Q: UnaryRequest>(&self, request: Q, cause: Option<Remark>, mut first: FirstAttempt) {
        // A refusal may mean that the cleanup arrived before the original request. Repeat the
        // cleanup at once, because an exiting program can't wait for the pauses below.
        if self.retry_until_answered(request.clone(), cause.clone(), ATTEMPT_TIME_MAX, &mut first).await.is_some() {
            self.retry_until_answered(request.clone(), cause.clone(), ATTEMPT_TIME_MAX, &mut first).await;
        }
        drop(first);
        for pause in RELEASE_AGAIN_AFTER {
            sleep(pause).await;
            self.retry_until_answered(request.clone(), cause.clone(), ATTEMPT_TIME_MAX, &mut None).await;
        }
    }

    /// Sends the request until the cluster answers. Returns the failure, if there is one.
    async fn retry_until_answered<Q: UnaryRequest>(
        &self,
        request: Q,
        cause: Option<Remark>,
        time: Duration,
        first: &mut FirstAttempt,
    ) -> Option<Failure> {
        let mut failure = self.attempt(request.clone(), cause.clone(), time).await;
        if is_unanswered(failure.as_ref()) {
            first.take();
            let _turn = self.turn.lock().await;
            let is_wanted = || self.orphaned.get().is_none_or(|since| since.elapsed() < TIME_WITHOUT_CLIENT);
            while is_unanswered(failure.as_ref()) && is_wanted() {
                sleep(if is_token_stale(failure.as_ref()) { STALE_TOKEN_PAUSE } else { ATTEMPT_PAUSE }).await;
                failure = self.attempt(request.clone(), cause.clone(), ATTEMPT_TIME_MAX).await;
            }
        }
        failure.inspect(|failure| tracing::debug!(error = %failure.error, "a cleanup in the background failed"))
    }

    async fn attempt<Q: UnaryRequest>(&self, request: Q, cause: Option<Remark>, time: Duration) -> Option<Failure> {
        let plan = Plan::write("cleanup", Safety::Idempotent, Instant::now() + time);
        self.dispatcher.release(plan, request, cause).await.err()
    }
}

fn is_unanswered(failure: Option<&Failure>) -> bool {
    let error = failure.map(|failure| &failure.error);
    is_token_stale(failure)
        || matches!(error, Some(Error::Unavailable { .. } | Error::Unknown { .. } | Error::Timeout { .. }))
}

fn is_token_stale(failure: Option<&Failure>) -> bool {
    failure.is_some_and(|failure| failure.error.is_login_refused())
}
