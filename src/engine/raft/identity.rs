//! The data directory's identity record. The record changes when the member founds a cluster,
//! reaches a new feature level, learns the instance id or is quarantined.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use ringfence_proto::storage::Identity;
use tokio::sync::Mutex;

use super::log_store::LogStore;

/// The stored instance id, readable without locking. Clones share the value.
#[derive(Clone, Default)]
pub struct InstanceId(Arc<AtomicU64>);

impl InstanceId {
    /// Returns the instance id; 0 until this member has applied the entry that sets the id, and has
    /// stored the id.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }
}

/// The identity record on disk. Clones share their state.
#[derive(Clone)]
pub struct StoredIdentity {
    /// The current record. The lock is held during a write, so that concurrent changes can't
    /// overwrite each other.
    newest: Arc<Mutex<Identity>>,
    instance: InstanceId,
    log: LogStore,
}

impl StoredIdentity {
    pub fn new(identity: Identity, log: LogStore) -> Self {
        let instance = InstanceId(Arc::new(identity.instance.into()));
        Self { newest: Arc::new(Mutex::new(identity)), instance, log }
    }

    pub fn instance(&self) -> &InstanceId {
        &self.instance
    }

    pub async fn get(&self) -> Identity {
        *self.newest.lock().await
    }

    /// Changes the identity. Durable when this returns.
    ///
    /// # Errors
    /// Any I/O error from the disk.
    pub async fn change(&self, change: impl FnOnce(&mut Identity)) -> io::Result<()> {
        let mut identity = self.newest.lock().await;
        change(&mut identity);
        self.log.save_identity(*identity).await?;
        self.instance.0.store(identity.instance, Ordering::Release);
        Ok(())
    }
}
