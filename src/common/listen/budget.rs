//! Bounds the memory of requests that have arrived, but that no handler has read yet.

use std::{ops::Deref, sync::Arc};

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::UNCOUNTED_BYTES;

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

/// Bytes that count against a budget until they are dropped. They are copies, because a slice would
/// keep the connection's whole read buffer in memory.
pub struct Buffer {
    bytes: Vec<u8>,
    budget: Budget,
    taken: Vec<[OwnedSemaphorePermit; 2]>,
}

impl Buffer {
    pub fn new(budget: Budget) -> Self {
        Self { bytes: Vec::new(), budget, taken: Vec::new() }
    }

    /// Appends `more`, unless the budget is spent. The buffer will never hold over `bytes_max`.
    pub fn add(&mut self, more: &[u8], bytes_max: usize) -> bool {
        let (needed, before) = (self.bytes.len() + more.len(), self.bytes.capacity());
        if needed > before {
            let after = needed.max(bytes_max.min(2 * before));
            if after > UNCOUNTED_BYTES {
                let Some(taken) = self.budget.take(after - before.max(UNCOUNTED_BYTES)) else { return false };
                self.taken.push(taken);
            }
            self.bytes.reserve_exact(after - self.bytes.len());
        }
        self.bytes.extend_from_slice(more);
        true
    }

    /// Appends a frame that can't be put back, although the budget is spent.
    pub fn add_beyond_budget(&mut self, more: &[u8]) {
        self.bytes.reserve_exact(more.len());
        self.bytes.extend_from_slice(more);
    }

    /// Returns the bytes, which then no longer count.
    pub fn into_bytes(self) -> Bytes {
        self.bytes.into()
    }
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes
    }
}
