//! Runs the application's work under a lock.

use std::{
    any::Any,
    future::pending,
    panic::{AssertUnwindSafe, resume_unwind},
    pin::pin,
};

use futures::FutureExt as _;
use tokio::time::timeout;

use super::{end::JobEnd, guard::LockGuard, handle::HeldLock};
use crate::call::{Error, Result};

pub(crate) type Panic = Box<dyn Any + Send>;

impl LockGuard {
    /// Runs `work`, and then releases the lock, also after an error or a panic. Drops the work as
    /// soon as the lock is lost. [`Lock::run`](crate::Lock::run) also waits for the lock. The
    /// lock's history shows the hold as failed unless the work returns `Ok`.
    ///
    /// # Errors
    /// The work's error. [`Error::NotHeld`] or [`Error::SessionLost`] if the lock was lost, even if
    /// the work succeeded. An outage during the release is no error.
    pub async fn run<T, E, W>(self, work: impl FnOnce(HeldLock) -> W) -> Result<T, E>
    where
        W: Future<Output = Result<T, E>>,
        E: From<Error>,
    {
        // This report stands if the caller drops the future.
        self.report(JobEnd::Failed);
        let ended = self.supervise(self.while_held(async { work(self.handle()).await })).await;
        if matches!(ended, Ok(Ok(Ok(_)))) {
            self.report(JobEnd::Returned);
        }
        let released = self.release_after_work().await;
        let output = ended.unwrap_or_else(|panic| resume_unwind(panic))??;
        released?;
        Ok(output)
    }

    /// Awaits `work`, and catches its panic. Meanwhile, this watches for a loss, and lets the lease
    /// run out if the work hangs in a blocking call.
    pub(crate) async fn supervise<T>(&self, work: impl Future<Output = T>) -> Result<T, Panic> {
        let watched = pin!(async {
            let watching = async {
                self.watch().await;
                pending().await
            };
            tokio::select! {
                biased;
                never = watching => never,
                ended = AssertUnwindSafe(Box::pin(work)).catch_unwind() => ended,
            }
        });
        let ended = self.unless_hung(watched).await;
        // A panic must fail a simulation.
        ended.map_err(|panic| if cfg!(madsim) { resume_unwind(panic) } else { panic })
    }

    /// Awaits `work`, and lets the lock's own session expire if the calling task hangs.
    pub(crate) async fn unless_hung<T>(&self, work: impl Future<Output = T> + Unpin) -> T {
        if self.own { self.session().lease().tied_to(work).await } else { work.await }
    }

    /// Releases the lock, and fails only if it was lost. The work has ended within the lease, so an
    /// outage now does it no harm.
    pub(crate) async fn release_after_work(self) -> Result<()> {
        match timeout(self.session().remaining(), self.release()).await {
            Ok(result @ (Ok(()) | Err(Error::NotHeld { .. } | Error::SessionLost { .. }))) => result,
            _ => {
                tracing::warn!("the cluster didn't confirm a release; the client keeps trying");
                Ok(())
            }
        }
    }
}
