//! The data directory's identity record. The record changes when the member founds a cluster,
//! reaches a new feature level, learns the instance id, hears of a replaced disk or is quarantined.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use ringfence_proto::storage::{DiskRecord, Identity};
use tokio::sync::Mutex;

use super::{log_store::LogStore, repair::member_file::MemberFile};
use crate::{
    codec,
    types::{LogId, StoredMembership},
};

/// Draws an id, which is never 0.
pub fn random_id() -> u64 {
    rand::random_range(1..=u64::MAX)
}

/// Returns the committed entry that the earlier disks of the record's member lack.
pub fn since(record: &DiskRecord) -> Option<LogId> {
    record.since.as_ref().map(codec::log_id_from)
}

/// Whether `record` replaces the disk with this id, whose log ends at `end`.
pub fn replaces(record: &DiskRecord, disk: u64, end: impl FnOnce() -> Option<LogId>) -> bool {
    #[cfg(madsim)]
    ringfence_probes::plant!(ReplacedDiskVotes => return false);
    (disk == 0 || disk != record.disk) && end() < since(record)
}

/// The stored instance id, readable without locking. Clones share the value.
#[derive(Clone, Default)]
pub struct InstanceId {
    instance: Arc<AtomicU64>,
    founding: Arc<AtomicU64>,
}

impl InstanceId {
    /// Returns the instance id; 0 until this member has applied the entry that sets the id, and has
    /// stored the id.
    pub fn get(&self) -> u64 {
        self.instance.load(Ordering::Acquire)
    }

    /// Returns the id that a restored cluster has from its founding on, and so before its instance
    /// id; 0 unless this member takes part in such a cluster.
    pub fn founding(&self) -> u64 {
        self.founding.load(Ordering::Acquire)
    }

    fn publish(&self, identity: &Identity) {
        let origin = identity.origin.as_ref().filter(|_| identity.takes_part);
        self.founding.store(origin.map_or(0, |origin| origin.founding), Ordering::Release);
        self.instance.store(identity.instance, Ordering::Release);
    }
}

/// The identity record on disk. Clones share their state.
#[derive(Clone)]
pub struct StoredIdentity {
    /// The current record. The lock is held during a write, so that concurrent changes can't
    /// overwrite each other.
    newest: Arc<Mutex<Identity>>,
    pub instance: InstanceId,
    log: LogStore,
    pub(crate) member_file: Arc<MemberFile>,
}

impl StoredIdentity {
    pub(crate) fn new(identity: Identity, log: LogStore, member_file: Arc<MemberFile>) -> Self {
        let instance = InstanceId::default();
        instance.publish(&identity);
        Self { newest: Arc::new(Mutex::new(identity)), instance, log, member_file }
    }

    pub async fn get(&self) -> Identity {
        self.newest.lock().await.clone()
    }

    /// Changes the identity. Durable when this returns.
    pub async fn change(&self, change: impl FnOnce(&mut Identity)) -> io::Result<()> {
        let mut identity = self.newest.lock().await;
        change(&mut identity);
        let changed = identity.clone();
        self.change_member_file(move |file| file.note_identity(&changed)).await?;
        self.log.save_identity(identity.clone()).await?;
        self.instance.publish(&identity);
        Ok(())
    }

    /// Stores the voters of a configuration that this member has applied.
    pub(crate) async fn note_voters(&self, applied: StoredMembership) -> io::Result<()> {
        self.change_member_file(move |file| file.note_voters(&applied)).await
    }

    async fn change_member_file(&self, change: impl FnOnce(&MemberFile) + Send + 'static) -> io::Result<()> {
        let file = self.member_file.clone();
        // The simulated disk writes files instantly.
        if cfg!(madsim) {
            change(&file);
            return Ok(());
        }
        ringfence_replica::blocking(move || change(&file)).await
    }
}
