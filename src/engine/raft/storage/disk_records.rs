//! The records that say which disk of each member is the newest.
//!
//! A record names a disk, and a committed entry that the member's earlier disks lack. The entry
//! orders two records of one member, so members can merge records in any order. It also exposes a
//! former disk that has no id, and it lets a disk pass that is newer than the record.

use std::{collections::BTreeMap, io, sync::Arc};

use openraft::storage::RaftLogStorage as _;
use parking_lot::Mutex;
use ringfence_proto::storage::DiskRecord;

use super::{
    disk::Disk,
    identity::{StoredIdentity, random_id, replaces, since},
    log_store::LogStore,
    snapshots::Snapshots,
};
use crate::{codec, types::LogId};

/// This member's disk id, and its records of all members' disks.
pub struct DiskRecords {
    node: u64,
    disk: u64,
    newest: Mutex<BTreeMap<u64, DiskRecord>>,
    /// The durable records. The lock is held during a write.
    stored: tokio::sync::Mutex<Vec<DiskRecord>>,
    identity: StoredIdentity,
    log: LogStore,
    snapshots: Snapshots,
}

impl DiskRecords {
    /// Reads the records. A disk of an earlier version gets an id and a record, because it may have
    /// replaced another disk under that version.
    pub async fn open(disk: &Disk) -> Arc<Self> {
        let identity = disk.identity.get().await;
        let records = Self {
            node: identity.node,
            disk: if identity.disk == 0 { random_id() } else { identity.disk },
            newest: Mutex::default(),
            stored: identity.disks.clone().into(),
            identity: disk.identity.clone(),
            log: disk.log.clone(),
            snapshots: disk.snapshots.clone(),
        };
        records.merge(&identity.disks);
        if identity.disk == 0 {
            records.record_own().await;
        }
        Arc::new(records)
    }

    /// Returns the id of this member's disk, which is never 0.
    pub fn own_id(&self) -> u64 {
        self.disk
    }

    /// Returns the record of a member's newest disk.
    pub fn of(&self, node: u64) -> Option<DiskRecord> {
        self.newest.lock().get(&node).copied()
    }

    /// Returns all records, ordered by member.
    pub fn all(&self) -> Vec<DiskRecord> {
        self.newest.lock().values().copied().collect()
    }

    /// Returns the records that are newer than those in `known`.
    pub fn missing_in(&self, known: &[DiskRecord]) -> Vec<DiskRecord> {
        let mut records = self.all();
        records.retain(|own| !known.iter().any(|other| other.node == own.node && since(other) >= since(own)));
        records
    }

    /// Keeps the newer record of each member. [`Self::store`] makes the result durable.
    pub fn merge(&self, records: &[DiskRecord]) {
        for record in records {
            let mut newest = self.newest.lock();
            if newest.get(&record.node).and_then(since) < since(record) {
                newest.insert(record.node, *record);
            }
        }
    }

    /// Replaces all records by those of the leader that readmits this member.
    pub fn adopt(&self, records: &[DiskRecord]) {
        self.newest.lock().clear();
        self.merge(records);
    }

    /// Makes a record of this member's own disk, unless it has one. A leader of an earlier version
    /// makes none.
    pub async fn record_own(&self) {
        let Self { node, disk, .. } = *self;
        if self.of(node).is_none_or(|record| record.disk != disk) {
            let committed = self.log.clone().read_committed().await.unwrap_or_default().max(self.covered());
            self.merge(&[DiskRecord { node, disk, since: committed.as_ref().map(codec::log_id_to) }]);
        }
    }

    /// Makes the records durable. Cancel safe.
    pub async fn store(&self) -> io::Result<()> {
        let mut stored = self.stored.lock().await;
        let (disk, all) = (self.disk, self.all());
        if *stored != all {
            self.identity.change(|identity| (identity.disk, identity.disks) = (disk, all.clone())).await?;
            *stored = all;
        }
        Ok(())
    }

    /// Whether another disk has replaced this disk of `node`, whose log ends at `end`.
    pub fn is_replaced(&self, node: u64, disk: u64, end: Option<LogId>) -> bool {
        self.of(node).is_some_and(|record| replaces(&record, disk, || end))
    }

    /// Whether another disk has replaced this member's.
    pub fn is_own_replaced(&self) -> bool {
        self.of(self.node).is_some_and(|record| self.would_replace_own(&record))
    }

    /// Whether this record names a disk that has replaced this member's.
    pub fn would_replace_own(&self, record: &DiskRecord) -> bool {
        replaces(record, self.disk, || self.log.end().max(self.covered()))
    }

    /// The last entry of the newest snapshot.
    fn covered(&self) -> Option<LogId> {
        self.snapshots.current().and_then(|(meta, _)| meta.last_log_id)
    }
}

#[cfg(test)]
mod tests {
    use ringfence_proto::storage;

    use super::*;
    use crate::{
        DataPlace, MemoryDisk,
        tests::fixtures::open_disk,
        types::{SnapshotMeta, StoredMembership},
    };

    fn record(disk: u64, term: u64, index: u64) -> DiskRecord {
        DiskRecord { node: 2, disk, since: Some(storage::LogId { term, node: 1, index }) }
    }

    #[test]
    fn only_another_disk_that_lacks_the_entry_is_replaced() {
        let is_replaced =
            |new, disk, term, index| replaces(&record(new, 3, 10), disk, || since(&record(0, term, index)));
        assert!(is_replaced(7, 6, 3, 9));
        assert!(is_replaced(7, 6, 2, 50), "a deposed leader's longer log lacks the entry too");
        assert!(is_replaced(7, 0, 3, 9) && is_replaced(0, 0, 3, 9), "earlier versions have no ids");
        assert!(!is_replaced(7, 7, 3, 9), "an earlier leader's snapshot readmitted this disk");
        assert!(!is_replaced(7, 8, 3, 20), "the disk is newer than the record");
        assert!(!is_replaced(7, 0, 3, 10), "the member went back to an earlier version");
    }

    #[tokio::test]
    async fn a_disk_of_an_earlier_version_records_itself_and_yields_to_a_newer_one() {
        let disk = open_disk(2, DataPlace::Memory(MemoryDisk::new())).unwrap();
        let meta = SnapshotMeta { last_log_id: since(&record(0, 3, 10)), last_membership: StoredMembership::default() };
        disk.snapshots.write(&meta, &ringfence_core::State::default()).unwrap();
        disk.identity.change(|identity| identity.disk = 0).await.unwrap();
        let records = DiskRecords::open(&disk).await;
        records.merge(&[record(6, 2, 5)]);
        assert_eq!((records.all(), records.is_own_replaced()), (vec![record(records.own_id(), 3, 10)], false));
        records.merge(&[record(7, 3, 11)]);
        assert!(records.is_own_replaced());
    }

    #[tokio::test]
    async fn the_newest_record_wins_and_survives_a_power_cut() {
        let memory = MemoryDisk::new();
        let open = async || DiskRecords::open(&open_disk(1, DataPlace::Memory(memory.clone())).unwrap()).await;
        let (before, old, new) = (open().await, record(6, 2, 5), record(7, 3, 10));
        before.merge(&[old, new, old]);
        before.store().await.unwrap();
        memory.crash();
        let after = open().await;
        assert_eq!((after.own_id(), after.all()), (before.own_id(), vec![new]));
        assert_eq!((after.missing_in(&[old]), after.missing_in(&[new])), (vec![new], vec![]));
    }
}
