//! Brings this member's copy of the state's clock up to date.
//!
//! A replica's clock is the timestamp of its last entry, which can be hours old in an idle cluster.

use std::sync::atomic::{AtomicU64, Ordering};

use ringfence_core::{Command, Txn};
use tokio::{sync::Mutex, time::timeout};

use super::service::Service;
use crate::{
    errors::ServiceError,
    proposer::{PATIENCE, WriteError},
    reader::ReadError,
};

/// Advances the state's clock by proposing an empty entry. Concurrent callers share one entry.
#[derive(Default)]
pub struct FreshClock {
    begun: AtomicU64,
    /// The number of the last successful round of proposing. The mutex is held for a whole round.
    done: Mutex<u64>,
}

impl FreshClock {
    /// Waits until this member has applied an entry whose timestamp was taken after this call
    /// began. By then the member has also applied every write that was acknowledged before the
    /// call. Cancel safe.
    ///
    /// # Errors
    /// No leader answered in time. [`may_be_done`](ServiceError::may_be_done) is always false for
    /// the error.
    pub async fn wait(&self, service: &Service) -> Result<(), ServiceError> {
        let begun_before = self.begun.load(Ordering::SeqCst);
        let wait = async {
            let mut done = self.done.lock().await;
            if *done <= begun_before {
                let round = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
                tick(service).await?;
                *done = round;
            }
            Ok(())
        };
        timeout(PATIENCE, wait).await.unwrap_or(Err(ReadError::NoLeader.into()))
    }
}

async fn tick(service: &Service) -> Result<(), ServiceError> {
    service.taking_part().await?;
    loop {
        match service.member().proposer.propose_one(Command::Txn(Txn::default()).into()).await {
            Ok(_) => return service.catch_up().await,
            // Retry after an unknown outcome: a second empty entry does no harm.
            Err(WriteError::Unknown) => service.catch_up().await?,
            Err(WriteError::Stopping) => return Err(ReadError::Stopping.into()),
            Err(error) => return Err(error.into()),
        }
    }
}
