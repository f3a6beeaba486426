//! The data directory's identity, which both founding and a new feature level change.

use std::{io, sync::Arc};

use ringfence_proto::storage::Identity;
use tokio::sync::Mutex;

use super::log_store::LogStore;

/// The identity on disk. Clones are the same identity.
#[derive(Clone)]
pub struct StoredIdentity {
    /// Locked during a write, so that no change undoes another.
    newest: Arc<Mutex<Identity>>,
    log: LogStore,
}

impl StoredIdentity {
    pub fn new(identity: Identity, log: LogStore) -> Self {
        Self { newest: Arc::new(Mutex::new(identity)), log }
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
        self.log.save_identity(*identity).await
    }
}
