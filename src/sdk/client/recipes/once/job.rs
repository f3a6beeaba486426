//! Waits for the caller's turn, and runs its job.

use std::{panic::resume_unwind, time::Duration};

use tokio::time::{Instant, timeout};

use super::mark::{Once, OnceRun, OnceTurn};
use crate::{
    call::{Error, Result},
    recipes::{
        held::{HeldLock, LockGuard},
        lock::Lock,
    },
};

impl Once {
    /// Changes the settings of the lock that [`Once::run`] takes, such as its `ttl`, `wait` or
    /// `max_hold`.
    pub fn with_lock(mut self, change: impl FnOnce(Lock) -> Lock) -> Self {
        *self.lock = change(*self.lock);
        self
    }

    /// Makes [`Once::run`] return `None` instead of waiting for another caller. In an outage, it
    /// fails with [`Error::Unavailable`] after a third of the client's deadline. The lock's `wait`
    /// doesn't apply.
    pub fn skip_if_busy(mut self) -> Self {
        self.skips_if_busy = true;
        self
    }

    /// Runs `job` under the run's lock, and returns its result. Returns `None` if the run has
    /// succeeded before on any machine, or is [skipped](Once::skip_if_busy). Drops the job as soon
    /// as the lock is lost.
    ///
    /// # Errors
    /// The job's error, and those of [`Lock::acquire`], [`Once::begin`] and [`OnceRun::finish`].
    /// The next caller then repeats the job, as it does after a panic or a cancellation.
    pub async fn run<T, E, W>(self, job: impl FnOnce(HeldLock) -> W) -> Result<Option<T>, E>
    where
        W: Future<Output = Result<T, E>>,
        E: From<Error>,
    {
        let Some((guard, run)) = Box::pin(self.for_present_period().turn()).await? else { return Ok(None) };
        let working = async {
            let output = guard.while_held(async { job(guard.handle()).await }).await??;
            run.finish().await?;
            Ok(Some(output))
        };
        let ended = guard.supervise(working).await;
        // A recorded success stands, even if the lock is lost now.
        let _ = guard.release_after_work().await;
        ended.unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// Waits until the caller must run the job. Returns `None` if it needn't. Only for
    /// the packages of other languages, which run the job themselves.
    #[doc(hidden)]
    pub async fn turn(&self) -> Result<Option<(LockGuard, OnceRun)>> {
        let began = Instant::now();
        let wait = self.lock.request().wait;
        // Check before locking, so that callers that arrive after the job has succeeded don't queue
        // for the lock. In that queue they could time out while waiting for each other.
        if self.has_succeeded(wait).await? {
            return Ok(None);
        }
        loop {
            let lock = self.lock.clone();
            let guard = match wait {
                _ if self.skips_if_busy => match self.briefly(Box::pin(lock.try_acquire())).await {
                    Err(Error::LockHeld { .. }) => return Ok(None),
                    granted => granted?,
                },
                None => lock.acquire().await?,
                Some(Duration::ZERO) => lock.try_acquire().await?,
                Some(wait) => match lock.wait(wait.saturating_sub(began.elapsed())).acquire().await {
                    Err(Error::Timeout { .. }) if self.finished().await?.is_some() => return Ok(None),
                    granted => granted?,
                },
            };
            match guard.unless_hung(Box::pin(self.begin(&guard))).await {
                Ok(OnceTurn::Ours(run)) => return Ok(Some((guard, run))),
                Err(Error::NotHeld { .. } | Error::SessionLost { .. } | Error::Unknown { .. }) => {}
                finished_or_failed => {
                    let _ = guard.release().await;
                    return finished_or_failed.map(|_| None);
                }
            }
        }
    }

    /// Keeps an outage from holding up a caller that skips, such as a scheduler.
    async fn briefly<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let limit = self.lock.request().client.out_of_time().saturating_duration_since(Instant::now()) / 3;
        timeout(limit, request).await.unwrap_or_else(|_| {
            let name = String::from_utf8_lossy(self.name());
            Err(Error::Unavailable { message: format!("no member answered for {name:?} within {limit:.1?}") })
        })
    }

    /// Returns false during an outage. The wait for the lock then outlasts or reports that outage.
    async fn has_succeeded(&self, wait: Option<Duration>) -> Result<bool> {
        let finished = match wait {
            _ if self.skips_if_busy => return Ok(self.briefly(Box::pin(self.finished())).await?.is_some()),
            Some(Duration::ZERO) => return Ok(self.finished().await?.is_some()),
            Some(wait) => timeout(wait, self.finished()).await.unwrap_or(Ok(None)),
            None => self.finished().await,
        };
        match finished {
            Err(error) if error.is_transient() => Ok(false),
            finished => Ok(finished?.is_some()),
        }
    }
}
