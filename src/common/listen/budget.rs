//! Bounds the memory of requests that have arrived, but that no handler has read yet.

use std::{ops::Deref, sync::Arc};

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use crate::limits::UNCOUNTED_BYTES;

const OVERLOADED: &str = "too many requests are queued on this member; retry a little later";

/// The refusal of a request for which the budget has no room.
pub fn overloaded() -> Status {
    Status::resource_exhausted(OVERLOADED)
}

/// Whether the transport refused a request because its budget was spent. No handler has read it.
pub fn is_overloaded(status: &Status) -> bool {
    status.message() == OVERLOADED
}

/// The bytes that are left for a connection, and for its whole port. Clones share them.
#[derive(Clone)]
pub struct Budget {
    connection: Arc<Semaphore>,
    port: Arc<Semaphore>,
}

impl Budget {
    /// Returns a new connection's budget. It may take three quarters of the port's `bytes_max`, so
    /// that one client's burst leaves room for the others.
    pub fn new(port: Arc<Semaphore>, bytes_max: usize) -> Self {
        Self { connection: Arc::new(Semaphore::new(bytes_max / 4 * 3)), port }
    }

    /// Returns the budget of a port's only connection.
    #[cfg(test)]
    pub fn alone(bytes_max: usize) -> Self {
        Self::new(Arc::new(Semaphore::new(bytes_max)), bytes_max)
    }

    fn take(&self, bytes: usize) -> Option<[OwnedSemaphorePermit; 2]> {
        let take = |left: &Arc<Semaphore>| left.clone().try_acquire_many_owned(bytes.try_into().ok()?).ok();
        Some([take(&self.connection)?, take(&self.port)?])
    }
}

/// A part of a budget, which returns to it when this is dropped.
pub struct Charge {
    budget: Budget,
    bytes: usize,
    taken: Vec<[OwnedSemaphorePermit; 2]>,
}

impl Charge {
    pub fn new(budget: Budget) -> Self {
        Self { budget, bytes: 0, taken: Vec::new() }
    }

    /// Makes the charge at least `bytes`, unless the budget is spent.
    pub fn raise_to(&mut self, bytes: usize) -> bool {
        if bytes > self.bytes {
            let Some(taken) = self.budget.take(bytes - self.bytes) else { return false };
            self.taken.push(taken);
            self.bytes = bytes;
        }
        true
    }
}

/// Bytes that count against a budget until they are dropped. They are copies, because a slice would
/// keep the connection's whole read buffer in memory.
pub struct Buffer {
    bytes: Vec<u8>,
    charge: Charge,
}

impl Buffer {
    pub fn new(budget: Budget) -> Self {
        Self { bytes: Vec::new(), charge: Charge::new(budget) }
    }

    /// Appends `more`, unless the budget is spent. The buffer will never hold over `bytes_max`.
    pub fn add(&mut self, more: &[u8], bytes_max: usize) -> bool {
        let (needed, before) = (self.bytes.len() + more.len(), self.bytes.capacity());
        if needed > before {
            let after = needed.max(bytes_max.min(2 * before));
            if !self.charge.raise_to(after.saturating_sub(UNCOUNTED_BYTES)) {
                return false;
            }
            self.bytes.reserve_exact(after - self.bytes.len());
        }
        self.bytes.extend_from_slice(more);
        true
    }

    /// Appends bytes without counting them.
    pub fn add_beyond_budget(&mut self, more: &[u8]) {
        self.bytes.reserve_exact(more.len());
        self.bytes.extend_from_slice(more);
    }

    /// Takes the bytes out. They then no longer count.
    pub fn take(&mut self) -> Bytes {
        self.charge.taken.clear();
        self.charge.bytes = 0;
        std::mem::take(&mut self.bytes).into()
    }
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes
    }
}
