//! The longer planted mistakes of the replica. [`ringfence_probes::Bug`] describes each.

use std::sync::atomic::Ordering;

use ringfence_core::{Entry, Revision};

use crate::Replica;

impl Replica {
    /// For `SnapshotInTwoSteps`.
    pub fn install_numbers(&self, index: u64, revision: Revision) {
        let mut applied = self.applied.write();
        (applied.index, applied.revision) = (index, revision);
        drop(applied);
        self.index.store(index, Ordering::Release);
        self.wake_waiters(index, revision);
    }

    /// For `UncommittedEvent`. Observers recognise the call by index 0, which no real entry with
    /// requests has.
    pub fn foresee(&self, entry: &Entry) {
        let (_, mut state) = self.state();
        let outcome = state.apply(entry);
        for observer in self.observers.write().iter() {
            observer.applied(0, &outcome);
        }
    }
}
