//! Samples the servers' logs from their disks.

use std::collections::BTreeMap;

use ringfence_raft::read_log;
use xxhash_rust::xxh3::xxh3_64;

use super::{Setup, World};
use crate::history::{self, Decision, Log};

/// Reading all disks takes long, so the world reads them for one commit in this many.
const COMMITS_PER_SAMPLE: u64 = 3;

impl World {
    /// Records the durable contents of every disk.
    pub fn record_logs(&self) {
        for id in self.servers() {
            self.record_log(id);
        }
    }

    /// Records which disks have synced an entry that `server` is the first to apply. A disk that
    /// was damaged or replaced may have had it. A copy that a later leader sent counts only with an
    /// entry of that leader.
    pub(super) fn record_commit(&self, server: u64, index: u64) {
        if self.plan().real_disks.is_some() {
            return;
        }
        let was_lost = |id| self.recorder().read(|history| history.lost_disks.iter().any(|(lost, _)| *lost == id));
        let is_skipped = index % COMMITS_PER_SAMPLE != 1;
        let has_synced = |disk| is_skipped || read_log::durable(disk).0.last().is_some_and(|(last, _)| *last >= index);
        let inner = self.inner();
        let supporters = inner.servers.iter().filter(|(id, machine)| {
            machine.damaged
                || machine.setup != Setup::Member
                || was_lost(**id)
                || (machine.in_term >= index && has_synced(&machine.disk))
        });
        let supporters = supporters.map(|(id, _)| *id).collect();
        let decision = Decision { server, at: self.recorder().now(), index, began: None, supporters };
        self.recorder().add(|history| history.decisions.push(decision));
    }

    /// Records the durable contents of a server's disk, unless the disk is damaged or belongs to
    /// another cluster.
    pub fn record_log(&self, id: u64) {
        let counts =
            self.inner().servers.get(&id).is_some_and(|server| !server.damaged && server.setup == Setup::Member);
        let Some(disk) = self.disk(id).filter(|_| counts && self.plan().real_disks.is_none()) else { return };
        let (records, committed) = read_log::durable(&disk);
        let mut entries = BTreeMap::new();
        let mut inner = self.inner();
        for (index, record) in records {
            let hash = xxh3_64(&record);
            let known = inner.terms.get(&(index, hash)).copied();
            // A disk with a corrupt record is skipped.
            let read = || read_log::leadership(index, &record).map(|(raft, node)| history::term(raft, node));
            let Some(term) = known.or_else(read) else { return };
            inner.terms.insert((index, hash), term);
            entries.insert(index, (term, hash));
        }
        drop(inner);
        let vote = read_log::durable_vote(&disk).map_or(0, |(raft, node)| history::term(raft, node));
        self.recorder().log(Log { server: id, at: self.recorder().now(), entries, committed, vote });
    }
}
