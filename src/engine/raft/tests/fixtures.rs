//! Values and directories that the tests of several rooms need.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use crate::{
    DataPlace, NodeSettings, StartError,
    storage::disk::{self, Disk},
    types::{Addresses, LeaderId, LogEntry, LogId, Membership, Payload, StoredMembership},
};

pub const CLUSTER: u64 = 0xc1;

/// The id of an entry that member 1 proposed.
pub fn log_id(term: u64, index: u64) -> LogId {
    LogId { leader_id: LeaderId { term, node_id: 1 }, index }
}

pub fn blank(log_id: LogId) -> LogEntry {
    LogEntry { log_id, payload: Payload::Blank }
}

pub fn open_disk(id: u64, data: DataPlace) -> Result<Disk, StartError> {
    disk::open(&settings(id, data), Default::default(), &Default::default())
}

pub fn settings(id: u64, data: DataPlace) -> NodeSettings {
    NodeSettings::new(CLUSTER, id, ([127, 0, 0, 1], 0).into(), data)
}

/// The voters 1, 2 and 3, as this entry has listed them.
pub fn voters_since(entry: LogId) -> StoredMembership {
    let nodes = BTreeMap::from([1, 2, 3].map(|id| (id, Addresses::default())));
    StoredMembership::new(Some(entry), Membership::new(vec![[1, 2, 3].into()], nodes).unwrap())
}

/// Creates a temporary directory, in memory if possible. It suits tests that cut no power, where
/// real syncs would take most of the time.
pub fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

/// Doesn't call `cp`, because a starting child process briefly holds all other tests' file locks.
pub fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let (path, to) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            copy_directory(&path, &to);
        } else {
            fs::copy(&path, &to).unwrap();
        }
    }
}

/// Reads all files below a directory.
pub fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let of_entry = |path: PathBuf| match path.is_dir() {
        true => contents(&path),
        false => BTreeMap::from([(path.clone(), fs::read(path).unwrap())]),
    };
    fs::read_dir(directory).unwrap().flat_map(|entry| of_entry(entry.unwrap().path())).collect()
}
