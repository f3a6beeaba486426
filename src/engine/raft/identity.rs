//! The data directory's identity, which founding, a new feature level, the instance id and a
//! quarantine change.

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

/// The instance id in the identity, readable without waiting. Clones are the same id.
#[derive(Clone, Default)]
pub struct InstanceId(Arc<AtomicU64>);

impl InstanceId {
    /// The id; 0 until this member has applied and stored one.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }
}

/// The identity on disk. Clones are the same identity.
#[derive(Clone)]
pub struct StoredIdentity {
    /// Locked during a write, so that no change undoes another.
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
