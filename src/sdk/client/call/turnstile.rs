//! Spreads the streams that resume after a failure. When a member stops, all its watches and
//! observers break at once. If they all reopened at once, renewals would wait behind them, both in
//! the client's runtime and at the next member.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::sleep,
};

use super::random::random_below;

/// Maximum number of resuming streams that wait for their first answer. Opening this many takes
/// milliseconds, and still resumes a thousand streams a second over a round trip of 100 ms.
const RESUMING_MAX: usize = 128;
/// The longest pause before a stream resumes, so that clients that failed together don't return
/// together.
const SPREAD_MS: usize = 100;

/// A stream's turn to resume. Drop it at the member's first answer.
pub(crate) type Turn = Option<OwnedSemaphorePermit>;

/// Lets a client's streams resume a few at a time.
#[derive(Debug)]
pub(crate) struct Turnstile(Arc<Semaphore>);

impl Turnstile {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(RESUMING_MAX)))
    }

    /// Waits for a turn. Pick the member afterwards, because the streams ahead may find a member
    /// silent. Cancel safe.
    pub(crate) async fn turn(&self) -> Turn {
        sleep(Duration::from_millis(random_below(SPREAD_MS) as u64)).await;
        self.0.clone().acquire_owned().await.ok()
    }
}
