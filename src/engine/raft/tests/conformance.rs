//! openraft's own suites for log stores and state machines, on both engines.
//!
//! Each of the two gets a disk of its own. On one disk, the log keeps the entries after the
//! second-newest snapshot even if openraft purges them, which the suite doesn't expect.

use std::path::PathBuf;

use openraft::{
    StorageError,
    storage::RaftStateMachine as _,
    testing::log::{StoreBuilder, Suite},
};
use ringfence_core::levels::LEVEL_NEWEST;
use ringfence_replica::Replica;
use tempfile::TempDir;

use super::fixtures::open_disk;
use crate::{
    DataPlace, MemoryDisk,
    storage::{log_store::LogStore, state_machine::StateMachine},
    types::TypeConfig,
};

struct Stores(fn(PathBuf) -> DataPlace);

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Stores {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let directory = tempfile::tempdir().unwrap();
        let [one, other] = ["a", "b"].map(|name| open_disk(1, self.0(directory.path().join(name))).unwrap());
        Ok((directory, one.log, StateMachine::new(Replica::new(), &other, LEVEL_NEWEST)))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_conforms() {
    Suite::test_all(Stores(|_| DataPlace::Memory(MemoryDisk::new()))).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sled_conforms() {
    Suite::test_all(Stores(DataPlace::Directory)).await.unwrap();
}

#[tokio::test]
async fn a_member_that_has_applied_nothing_writes_no_snapshot() {
    let disk = open_disk(1, DataPlace::Memory(MemoryDisk::new())).unwrap();
    let mut machine = StateMachine::new(Replica::new(), &disk, LEVEL_NEWEST);
    assert!(machine.try_create_snapshot_builder(false).await.is_none());
}
