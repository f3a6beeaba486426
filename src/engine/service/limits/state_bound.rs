//! The limit on the state's memory, which is the lowest limit of any member.
//!
//! Every member holds the whole state, so one runaway writer could exhaust every member's memory.
//! Each member takes its own limit from its configuration or derives it from its memory size, and
//! finds the others' limits in their statuses. The leader refuses writes that would grow the state
//! beyond the lowest limit; see `proposer/queueing/quota.rs`. For a member that is down, its last
//! known limit is used. A member that runs an older version reports no limit, and is ignored.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::RwLock;
use ringfence_consensus::Membership;
use ringfence_machine::memory;
use ringfence_replica::Stopping;
use tokio::time::sleep;

/// The interval between two looks at the table of peers.
const READ_EVERY: Duration = Duration::from_secs(1);
/// The memory that a server needs beside its state: connections, requests, answers.
const SERVER_BYTES: u64 = 1 << 30;
/// The number of copies of the state that may be in memory at once: a member keeps its current
/// state while it loads a snapshot.
const COPIES: u64 = 2;

/// Returns this member's default limit, given its memory and the size of its history.
fn bearable(memory: u64, history_bytes: u64) -> u64 {
    // On a small machine, reserve only half of the memory for the server, since it will have few
    // clients.
    let left = memory.saturating_sub(SERVER_BYTES.min(memory / 2));
    (left / COPIES).saturating_sub(history_bytes).max(memory / 16)
}

/// The cluster's limit, and the member that sets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bound {
    pub bytes: u64,
    /// The member with the lowest limit.
    pub member: u64,
}

/// The members' known limits. Clones share their state.
#[derive(Clone, Default)]
pub struct StateBound {
    limits: Arc<RwLock<BTreeMap<u64, u64>>>,
    own: Option<(u64, u64)>,
}

impl StateBound {
    /// Creates the table with only the limit of this member, `id`. That limit is `configured`, or
    /// else is derived from the memory size. If neither is known, this member has no limit.
    pub fn new(id: u64, configured: Option<u64>, history_bytes: u64) -> Self {
        let own = configured.or_else(|| memory::limit().map(|memory| bearable(memory, history_bytes)));
        let own = own.map(|limit| (id, limit));
        Self { limits: Arc::new(RwLock::new(own.into_iter().collect())), own }
    }

    pub fn own(&self) -> Option<u64> {
        self.own.map(|(_, limit)| limit)
    }

    /// Returns the lowest known limit.
    pub fn now(&self) -> Option<Bound> {
        #[cfg(madsim)]
        if let Some(bytes) = ringfence_probes::hooks::state_bytes_max() {
            return Some(Bound { bytes, member: 0 });
        }
        let limits = self.limits.read();
        limits.iter().map(|(member, bytes)| Bound { bytes: *bytes, member: *member }).min_by_key(|bound| bound.bytes)
    }

    /// Follows the other members' limits until the server stops.
    pub async fn follow(self, node: Arc<dyn Membership>, stopping: Stopping) {
        // A member without a limit of its own ignores the others'. In the simulation, members have
        // no limit by default.
        if self.own.is_none() {
            return;
        }
        let mut logged = None;
        loop {
            self.read(&*node);
            let now = self.now();
            if let Some(Bound { bytes, member }) = now.filter(|_| now != logged) {
                tracing::info!(bytes, member, "the state's memory limit, and the member that sets it");
            }
            logged = now;
            let Some(()) = stopping.run(sleep(READ_EVERY)).await else { return };
        }
    }

    fn read(&self, node: &dyn Membership) {
        let own = self.own.map(|(id, _)| id);
        let members: Vec<u64> = node.members().into_iter().map(|member| member.id).collect();
        let limits = node.peers().into_iter().filter_map(|(id, status)| Some((id, status.ok()?.state_bytes_limit)));
        self.limits.write().extend(limits.filter(|(_, limit)| *limit > 0));
        // Forget the limits of removed members.
        self.limits.write().retain(|id, _| Some(*id) == own || members.contains(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_limit_leaves_memory_for_the_server() {
        const GIB: u64 = 1 << 30;
        assert_eq!(bearable(9 * GIB, 0), 4 * GIB);
        assert_eq!(bearable(GIB, 64 << 20), 192 << 20);
        assert_eq!(bearable(256 << 20, 64 << 20), 16 << 20, "never nothing");
    }

    #[test]
    fn the_lowest_limit_applies() {
        let bound = StateBound::new(1, Some(500), 0);
        assert_eq!(bound.now(), Some(Bound { bytes: 500, member: 1 }));
        bound.limits.write().insert(2, 400);
        assert_eq!(bound.now(), Some(Bound { bytes: 400, member: 2 }));
        assert_eq!(StateBound::default().now(), None);
    }
}
