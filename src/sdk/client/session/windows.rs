//! The sessions that number plain writes, and the numbers that are open in each.

use std::{sync::Arc, time::Duration};

use futures::future::Shared;
use parking_lot::Mutex;
use ringfence_proto::v1;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, oneshot},
    time::Instant,
};

use super::{cleanup::CleanupGuard, lease::Lease, loss::Loss, numbers::Numbers};
use crate::call::{Plan, Result, Safety, Toward};

/// Further writes wait in the client, as they would for their link.
const OPEN_MAX: usize = 2048;
/// A session with less of its lease left numbers no more writes, since it could end before a retry.
const LEASE_LEFT_MIN: Duration = Duration::from_secs(5);

/// The sessions for one runtime's writes.
#[derive(Debug)]
pub(super) struct Writers {
    pub(super) open_writes: Arc<Semaphore>,
    pub(super) sessions: Mutex<Sessions>,
}

impl Default for Writers {
    fn default() -> Self {
        Self { open_writes: Arc::new(Semaphore::new(OPEN_MAX)), sessions: Mutex::default() }
    }
}

#[derive(Debug, Default)]
pub(super) struct Sessions {
    pub(super) windows: Vec<Arc<Window>>,
    pub(super) opening: Option<Opening>,
    /// When the cluster last refused a session.
    pub(super) refused: Option<Instant>,
}

/// Reports an outage. A refusal isn't an error.
pub(super) type Opening = Shared<oneshot::Receiver<Result<()>>>;

impl Sessions {
    /// Takes a number of the first session that has one.
    pub(super) fn take(&mut self) -> Option<(Arc<Window>, u64)> {
        self.windows.retain(|window| window.lease.remaining() > LEASE_LEFT_MIN);
        self.windows.iter().find_map(|window| window.numbers.lock().take().map(|number| (window.clone(), number)))
    }
}

/// One session. Dropping it closes the session.
#[derive(Debug)]
pub(super) struct Window {
    pub(super) lease: Arc<Lease>,
    pub(super) close: CleanupGuard,
    /// Where the session was opened. A one-shot program makes its write and its close there too,
    /// and so saves the connections to the leader.
    opened_toward: Toward,
    numbers: Mutex<Numbers>,
}

impl Window {
    pub(super) fn new(lease: Arc<Lease>, close: CleanupGuard, opened_toward: Toward) -> Self {
        Self { lease, close, opened_toward, numbers: Mutex::default() }
    }

    pub(super) fn last_number(&self) -> u64 {
        self.numbers.lock().last()
    }

    /// Where the session's next call goes.
    pub(super) fn toward(&self) -> Toward {
        if self.last_number() <= 1 { self.opened_toward } else { Toward::Leader }
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        self.lease.end(Loss::Closed);
    }
}

/// The number of a write in flight.
pub(crate) struct PlainNumber {
    pub(crate) id: v1::RequestId,
    window: Arc<Window>,
    _permit: OwnedSemaphorePermit,
}

impl PlainNumber {
    pub(super) fn new(window: Arc<Window>, sequence: u64, permit: OwnedSemaphorePermit) -> Self {
        Self { id: v1::RequestId { session_id: window.lease.id, sequence, write_id: 0 }, window, _permit: permit }
    }

    /// Turns the plan of a write that is sent once into that of one with this number.
    pub(crate) fn plan(&self, plan: Plan) -> Plan {
        Plan { safety: Safety::Idempotent, toward: self.window.toward(), is_plain_write: true, ..plan }
    }

    /// Makes later writes use another session.
    pub(crate) fn retire_session(&self) {
        self.window.lease.end(Loss::Closed);
    }
}

impl Drop for PlainNumber {
    fn drop(&mut self) {
        self.window.numbers.lock().end(self.id.sequence);
    }
}
