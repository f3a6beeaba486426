//! One period of leadership.

use std::{ops::Deref, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::{
    api::copy,
    call::{Error, Result},
    recipes::held::HeldLock,
    session::Loss,
};

/// One period of leadership, with all methods of a [`HeldLock`]. Cheap to clone. A term that has
/// ended never becomes valid again, even if its candidate leads again.
#[derive(Clone, Debug)]
pub struct Term {
    lock: HeldLock,
    /// Ends when the newest call of `proclaim` has.
    proclaiming: Arc<Mutex<Option<oneshot::Receiver<()>>>>,
}

impl Term {
    pub(super) fn new(lock: HeldLock) -> Self {
        Self { lock, proclaiming: Arc::default() }
    }

    /// Logs that the candidate gives this term up, unless it has lost it.
    pub(super) fn log_resignation(&self) {
        if matches!(self.loss(), None | Some(Loss::Closed)) && self.claim_loss().is_none() {
            tracing::info!(election = ?self.label(), token = self.token(), "the leader resigns");
        }
    }

    /// Changes the value that observers see for this term. Retries through an outage. Values take
    /// effect in the order of the calls, even if a call is cancelled.
    ///
    /// # Errors
    /// [`Error::NotHeld`] once the term is over, and refusals.
    pub async fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<()> {
        let value = copy(value);
        let lock = self.lock.clone();
        let (running, ended) = oneshot::channel();
        let earlier = self.proclaiming.lock().replace(ended);
        let task = tokio::spawn(async move {
            let _running = running;
            if let Some(earlier) = earlier {
                let _ = earlier.await;
            }
            lock.request(lock.session().proclaim(&lock.claim().name, lock.token(), value)).await
        });
        task.await.unwrap_or_else(|error| Err(Error::Unknown { message: error.to_string() }))
    }
}

impl Deref for Term {
    type Target = HeldLock;

    fn deref(&self) -> &HeldLock {
        &self.lock
    }
}
