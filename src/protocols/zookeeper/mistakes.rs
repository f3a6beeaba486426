//! The longer planted mistakes of watches. [`ringfence_probes::Bug`] describes each.

use crate::watches::{Kind, Table};

impl Table {
    /// For `ZkWatchStays`.
    pub(super) fn put_back(&mut self, connection: u64, watch: Kind, path: &[u8]) {
        self.paths[watch as usize].entry(path.into()).or_default().insert(connection);
    }
}
