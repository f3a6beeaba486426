//! How much memory the state may take: as much as the member with the least of it bears.
//!
//! All members hold all of the state, so that one writer who never ends could fill the memory of
//! each, until none is left. Every member knows its own limit, from its configuration or from the
//! memory that it has, and asks the others for theirs now and then. The leader refuses writes that
//! would make the state larger than the least: see `proposer/quota.rs`. A member that is down
//! counts with what it said last; one of an earlier version says nothing, and doesn't count.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::RwLock;
use ringfence_consensus::Membership;
use ringfence_replica::Stopping;
use tokio::time::sleep;

use crate::{limits::STATUS_TIMEOUT, memory};

/// How often the others are asked.
const ASK_EVERY: Duration = Duration::from_secs(5);
/// The memory that a server needs beside its state: connections, requests, answers.
const SERVER_BYTES: u64 = 1 << 30;
/// So many times the state may be there: a member that takes in another one's snapshot has its own
/// until that is read.
const COPIES: u64 = 2;

/// Returns this member's default limit, given its memory and the size of its history.
fn bearable(memory: u64, history_bytes: u64) -> u64 {
    // A machine that has hardly more than a server needs serves few clients.
    let left = memory.saturating_sub(SERVER_BYTES.min(memory / 2));
    (left / COPIES).saturating_sub(history_bytes).max(memory / 16)
}

/// The bound, and whose it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bound {
    /// The most bytes of memory that the state may take.
    pub bytes: u64,
    /// The member that bears no more.
    pub member: u64,
}

/// The members' known limits. Clones are the same.
#[derive(Clone, Default)]
pub struct StateBound {
    limits: Arc<RwLock<BTreeMap<u64, u64>>>,
    own: Option<(u64, u64)>,
}

impl StateBound {
    /// Of the member `id`, with its configured limit, or else with what its memory allows. Where
    /// neither is known there is none.
    pub fn new(id: u64, configured: Option<u64>, history_bytes: u64) -> Self {
        let own = configured.or_else(|| memory::limit().map(|memory| bearable(memory, history_bytes)));
        let own = own.map(|limit| (id, limit));
        Self { limits: Arc::new(RwLock::new(own.into_iter().collect())), own }
    }

    /// This member's limit.
    pub fn own(&self) -> Option<u64> {
        self.own.map(|(_, limit)| limit)
    }

    /// The least of all limits.
    pub fn now(&self) -> Option<Bound> {
        #[cfg(madsim)]
        if let Some(bytes) = ringfence_probes::hooks::state_bytes_max() {
            return Some(Bound { bytes, member: 0 });
        }
        let limits = self.limits.read();
        limits.iter().map(|(member, bytes)| Bound { bytes: *bytes, member: *member }).min_by_key(|bound| bound.bytes)
    }

    /// Asks the other members for their limits, until the server stops.
    pub async fn follow(self, node: Arc<dyn Membership>, stopping: Stopping) {
        // Nobody has a limit in simulation, unless a test gives it one.
        if self.own.is_none() {
            return;
        }
        let mut told = None;
        loop {
            self.ask(&*node).await;
            let now = self.now();
            if let Some(Bound { bytes, member }) = now.filter(|_| now != told) {
                tracing::info!(bytes, member, "so much memory the state may take, which this member bears");
            }
            told = now;
            tokio::select! {
                biased;
                () = stopping.wait() => return,
                () = sleep(ASK_EVERY) => {}
            }
        }
    }

    async fn ask(&self, node: &dyn Membership) {
        let own = self.own.map(|(id, _)| id);
        let members: Vec<u64> = node.members().into_iter().map(|member| member.id).collect();
        let others = members.clone().into_iter().filter(|id| Some(*id) != own);
        let mut answers: FuturesUnordered<_> =
            others.map(|id| async move { (id, node.forward_status(id, STATUS_TIMEOUT).await) }).collect();
        while let Some((id, answer)) = answers.next().await {
            if let Ok(status) = answer
                && status.state_bytes_limit > 0
            {
                self.limits.write().insert(id, status.state_bytes_limit);
            }
        }
        // A removed member no longer bounds the state.
        self.limits.write().retain(|id, _| Some(*id) == own || members.contains(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_bears_what_is_left_beside_the_server() {
        const GIB: u64 = 1 << 30;
        assert_eq!(bearable(9 * GIB, 0), 4 * GIB);
        assert_eq!(bearable(GIB, 64 << 20), 192 << 20);
        assert_eq!(bearable(256 << 20, 64 << 20), 16 << 20, "never nothing");
    }

    #[test]
    fn the_least_of_all_limits_counts() {
        let bound = StateBound::new(1, Some(500), 0);
        assert_eq!(bound.now(), Some(Bound { bytes: 500, member: 1 }));
        bound.limits.write().insert(2, 400);
        assert_eq!(bound.now(), Some(Bound { bytes: 400, member: 2 }));
        assert_eq!(StateBound::default().now(), None);
    }
}
