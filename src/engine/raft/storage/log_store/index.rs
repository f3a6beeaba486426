//! The log's metadata and newest entries in memory, which the log store shares with its worker.

use super::{cache::Cache, record, sizes::Sizes};
use crate::{
    codec,
    storage::backends::{Flaw, Mark, Write},
    types::{LogId, Vote},
};

#[derive(Default)]
pub struct Index {
    pub purged: Option<LogId>,
    /// The index of the first entry. If the log is empty, the index that the next entry gets.
    pub first: u64,
    /// The id of the last entry; `None` if the log has no unpurged entries.
    pub last: Option<LogId>,
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    /// Whether the commit index has changed since it was last written to disk.
    pub committed_is_new: bool,
    /// The commit that a leader has sent with its newest entries.
    pub leader_commit: Option<LogId>,
    pub cache: Cache,
    pub sizes: Sizes,
    /// The first damage that was found since the log's files were last written anew.
    pub damage: Option<Flaw>,
}

impl Index {
    /// The id of the last entry, even if it is purged.
    pub fn end(&self) -> Option<LogId> {
        self.last.or(self.purged)
    }

    /// Lets entries up to `last` leave the cache. Uncommitted ones stay: no snapshot can take their
    /// place in a damaged log, and their commit may need this member.
    pub fn note_durable(&mut self, last: u64) {
        if let Some(committed) = self.committed {
            self.cache.durable(last.min(committed.index));
        }
    }

    pub fn note_damage(&mut self, flaw: Flaw) {
        self.damage.get_or_insert(flaw);
    }

    /// Returns the write of the commit index if that is still due, and clears `committed_is_new`.
    pub fn take_committed(&mut self) -> Option<Write> {
        let committed = self.committed.filter(|_| std::mem::take(&mut self.committed_is_new))?;
        Some(record::mark(Mark::Committed, &codec::log_id_to(&committed)))
    }

    /// Like [`Index::take_committed`], but only once the log has caught up with the commit index.
    /// While a snapshot is being installed, that index may be ahead of everything on the disk.
    pub fn take_covered_committed(&mut self) -> Option<Write> {
        let (committed, end) = self.committed.zip(self.end())?;
        (committed <= end && committed.index <= end.index).then(|| self.take_committed()).flatten()
    }
}
