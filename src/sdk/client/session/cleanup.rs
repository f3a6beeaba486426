//! Background cleanup: closes dropped sessions, and releases dropped claims.
//!
//! A destructor can't wait, and may run outside of the runtime. So it hands the work to a task that
//! the client started.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use ringfence_proto::v1;
use tokio::{
    sync::{
        OwnedRwLockReadGuard, RwLock,
        mpsc::{UnboundedReceiver, UnboundedSender},
    },
    time::{Instant, sleep},
};

use crate::call::{Dispatcher, Failure, Plan, Safety, SessionId, Token};

/// Nothing is pursued longer. A claim ends with its session, but the session may live on.
const CLEANUP_TIME_MAX: Duration = Duration::from_secs(60);
/// A claim that was on its way when its wait was given up may arrive after the release, on a
/// connection that had stalled. So that is repeated after these pauses.
const RELEASE_AGAIN_AFTER: [Duration; 2] = [Duration::from_secs(3), Duration::from_secs(7)];

/// Something to be given up in the cluster.
#[derive(Clone, Debug)]
pub(crate) enum Cleanup {
    Close {
        session: SessionId,
        ttl: Duration,
    },
    /// A session whose request with a claim got no answer. That request may still arrive.
    Abandon {
        session: SessionId,
    },
    Release {
        name: Bytes,
        session: SessionId,
        token: Token,
    },
    /// The claim that a session made, or was about to make, when its wait was given up.
    Withdraw {
        name: Bytes,
        session: SessionId,
        suffix: Bytes,
    },
    /// Drops the sender once all earlier cleanups have had their first attempt.
    Flush(UnboundedSender<()>),
}

/// Hands a cleanup in when it is dropped, unless it was disarmed.
#[derive(Debug)]
pub(crate) struct CleanupGuard {
    queue: UnboundedSender<Cleanup>,
    cleanup: Option<Cleanup>,
}

impl CleanupGuard {
    pub(crate) fn new(queue: UnboundedSender<Cleanup>, cleanup: Cleanup) -> Self {
        Self { queue, cleanup: Some(cleanup) }
    }

    pub(crate) fn disarm(&mut self) {
        self.cleanup = None;
    }
}

impl Drop for CleanupGuard {
    fn drop(&mut self) {
        if let Some(cleanup) = self.cleanup.take() {
            // It fails only if the runtime that would do it is gone.
            let _ = self.queue.send(cleanup);
        }
    }
}

/// Does what is handed in until nobody is left who could.
pub(super) async fn run(dispatcher: Arc<Dispatcher>, mut queue: UnboundedReceiver<Cleanup>) {
    // Each cleanup shares this lock during its first attempt. A flush waits for all of them, and
    // shares a new lock with later cleanups, so that it doesn't delay them.
    let mut running = Arc::new(RwLock::new(()));
    while let Some(cleanup) = queue.recv().await {
        let earlier = matches!(cleanup, Cleanup::Flush(_)).then(|| std::mem::take(&mut running));
        let first_attempt = running.clone().read_owned().await;
        let dispatcher = dispatcher.clone();
        tokio::spawn(async move {
            if let Some(earlier) = earlier {
                drop(earlier.write().await);
            }
            clean_up(&dispatcher, cleanup, Some(first_attempt)).await;
        });
    }
}

async fn clean_up(dispatcher: &Arc<Dispatcher>, cleanup: Cleanup, mut first_attempt: Option<OwnedRwLockReadGuard<()>>) {
    match cleanup {
        Cleanup::Flush(done) => drop(done),
        Cleanup::Close { session, ttl } => {
            let request = v1::SessionCloseRequest { session_id: session };
            let done = dispatcher.call(plan("close session", ttl.min(CLEANUP_TIME_MAX)), |_| request).await;
            #[cfg(madsim)]
            if let Err(Failure { error: crate::call::Error::SessionLost { .. }, repeated: false }) = &done {
                ringfence_probes::hit(ringfence_probes::marks::EXPIRED_WHILE_CUT_OFF);
            }
            log(done.err());
        }
        Cleanup::Abandon { session } => {
            let request = v1::SessionCloseRequest { session_id: session };
            for pause in [Duration::ZERO].into_iter().chain(RELEASE_AGAIN_AFTER) {
                sleep(pause).await;
                log(dispatcher.call(plan("close session", CLEANUP_TIME_MAX), |_| request).await.err());
                first_attempt.take();
            }
        }
        Cleanup::Release { name, session, token } => release(dispatcher, name, session, token, Bytes::new()).await,
        Cleanup::Withdraw { name, session, suffix } => {
            release(dispatcher, name.clone(), session, 0, suffix.clone()).await;
            drop(first_attempt);
            for pause in RELEASE_AGAIN_AFTER {
                sleep(pause).await;
                release(dispatcher, name.clone(), session, 0, suffix.clone()).await;
            }
        }
    }
}

async fn release(dispatcher: &Arc<Dispatcher>, name: Bytes, session: SessionId, token: Token, suffix: Bytes) {
    let request = v1::LockReleaseRequest { name, session_id: session, token, suffix };
    log(dispatcher.call(plan("release", CLEANUP_TIME_MAX), |_| request.clone()).await.err());
}

fn plan(what: &'static str, time: Duration) -> Plan {
    Plan::write(what, Safety::Idempotent, Instant::now() + time)
}

fn log(failure: Option<Failure>) {
    if let Some(Failure { error, .. }) = failure {
        tracing::debug!(%error, "a cleanup in the background came to nothing");
    }
}
