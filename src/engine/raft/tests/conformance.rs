//! openraft's own suites for log stores and state machines, on both engines.
//!
//! Each of the two gets a disk of its own. On one disk, the log keeps the entries after the
//! second-newest snapshot even if openraft purges them, which the suite doesn't expect.

use std::sync::Arc;

use openraft::{
    StorageError,
    testing::log::{StoreBuilder, Suite},
};
use ringfence_replica::Replica;
use tempfile::TempDir;

use super::harness::CLUSTER;
use crate::{
    DataPlace, MemoryDisk, NodeSettings,
    failure::Failure,
    storage::{disk, log_store::LogStore, state_machine::StateMachine},
    types::TypeConfig,
};

pub(super) fn build(data: DataPlace) -> (LogStore, StateMachine) {
    let settings = NodeSettings::new(CLUSTER, 1, ([127, 0, 0, 1], 0).into(), data);
    let disk = disk::open(&settings, Arc::new(Failure::default())).unwrap();
    let machine = StateMachine::new(Replica::new(), &disk, settings.level);
    (disk.log, machine)
}

struct OnMemory;

impl StoreBuilder<TypeConfig, LogStore, StateMachine> for OnMemory {
    async fn build(&self) -> Result<((), LogStore, StateMachine), StorageError<TypeConfig>> {
        let [(log, _), (_, machine)] = [(); 2].map(|()| build(DataPlace::Memory(MemoryDisk::new())));
        Ok(((), log, machine))
    }
}

struct OnSled;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for OnSled {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let directory = tempfile::tempdir().unwrap();
        let [(log, _), (_, machine)] = ["a", "b"].map(|name| build(DataPlace::Directory(directory.path().join(name))));
        Ok((directory, log, machine))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_conforms() {
    Suite::<TypeConfig, LogStore, StateMachine, OnMemory, ()>::test_all(OnMemory).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sled_conforms() {
    Suite::<TypeConfig, LogStore, StateMachine, OnSled, TempDir>::test_all(OnSled).await.unwrap();
}
