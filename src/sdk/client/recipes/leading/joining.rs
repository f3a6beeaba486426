//! Joins an election's queue, again and again until the candidate is elected.

use std::{future::pending, time::Duration};

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::{
    call::{Backoff, Error, Result, caught},
    recipes::{claimant::Claimant, held::LockGuard, lock::Lock, request::LockRequest},
    session::Session,
};

/// A campaign that has waited this long wasn't refused.
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(2);
/// A candidate logs one kind of obstacle at most this often.
const REPORT_PAUSE: Duration = Duration::from_secs(10);

/// The progress of a candidate's wait, which other tasks can read. Public only for the packages of
/// other languages, which run the work themselves.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Joining {
    obstacle: Mutex<Option<Error>>,
}

impl Joining {
    /// The error that keeps the candidate out of the queue.
    pub fn obstacle(&self) -> Option<Error> {
        self.obstacle.lock().clone()
    }

    /// Waits for one term.
    pub async fn next_term(&self, lock: &Lock, has_led: bool) -> Result<LockGuard> {
        self.elected(lock, has_led, drop).await
    }

    /// Waits for the next term. Fails only with [a mistake](Error::ends_campaign). `opened` gets
    /// each session before that makes its claim, and `None` after a failed attempt. Dropping the
    /// future drops the session.
    pub(super) async fn elected(
        &self,
        lock: &Lock,
        has_led: bool,
        opened: impl Fn(Option<Session>),
    ) -> Result<LockGuard> {
        let request = lock.request();
        let mut backoff = Backoff::new(&request.client.dispatcher().retry);
        let began = Instant::now();
        let mut reported = began;
        loop {
            let error = match caught(Box::pin(self.attempt(request, &opened))).await.flatten() {
                Ok(guard) => {
                    let (election, token) = (guard.label(), guard.token());
                    let _ =
                        caught(async { tracing::info!(?election, token, "the candidate has won, and leads") }).await;
                    return Ok(guard);
                }
                Err(error) => error,
            };
            opened(None);
            if error.ends_campaign(if has_led { Duration::MAX } else { began.elapsed() }) {
                return Err(error);
            }
            let earlier = self.obstacle.lock().replace(error.clone());
            if earlier.is_none_or(|earlier| earlier.kind() != error.kind()) || reported.elapsed() > REPORT_PAUSE {
                reported = Instant::now();
                let name = request.label();
                let election = String::from_utf8_lossy(&name);
                let _ = caught(async { tracing::warn!(?election, %error, "the candidate tries again") }).await;
            }
            sleep(backoff.pause()).await;
        }
    }

    async fn attempt(&self, request: &LockRequest, opened: impl Fn(Option<Session>)) -> Result<LockGuard> {
        let claimant = Claimant::candidate(request.clone()).await?;
        opened(Some(claimant.session.clone()));
        let queued = async {
            sleep(REFUSAL_TIME_MAX).await;
            self.obstacle.lock().take();
            pending().await
        };
        let guard = tokio::select! {
            biased;
            granted = claimant.elected() => granted?,
            never = queued => never,
        };
        self.obstacle.lock().take();
        Ok(guard)
    }
}
