//! Detects a dead leader by its closed connection, without waiting for the election timeout.
//!
//! When the leader's replication stream breaks, this node probes the leader's peer port. If the
//! port is closed, the leader's process is gone. The voters then stand for election right away,
//! staggered by [rank](super::ranking) so that votes don't split.
//!
//! A voter starts the election as if leadership had been transferred to it. An ordinary election
//! would have to wait for the leader lease: the time after a leader's message during which a voter
//! refuses to elect anyone else. Skipping the lease is safe because no read relies on it. If the
//! leader was alive after all, it sees the newer term and steps down.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use openraft::{ServerState, raft::TransferLeaderRequest};
use openraft_rt::{AsyncRuntime, WatchReceiver};
use ringfence_replica::Stopping;

use super::eligibility::Eligibility;
use crate::network::pool::Pool;
use crate::{
    runtime::Runtime,
    types::{TypeConfig, Vote},
};

/// The delay between one voter's candidacy and the next voter's. An election on a fast network
/// takes less time than this.
const STAGGER: Duration = Duration::from_millis(50);

/// The number of probes, and the pause between them. A dying process may close its connections a
/// little before its port.
const PROBES: u32 = 8;
const PROBE_PAUSE: Duration = Duration::from_millis(25);

/// Starts an early election when the leader's process dies.
pub struct DeadLeaderDetector {
    pool: Pool,
    eligibility: Arc<Eligibility>,
    stopping: Stopping,
    /// Set while a check of the leader runs, so that only one runs at a time.
    checking: AtomicBool,
}

/// A leader that may be dead, and the data needed to replace it.
struct Suspect {
    vote: Vote,
    address: String,
    /// The number of voters that stand for election before this node.
    rank: u32,
}

impl DeadLeaderDetector {
    pub fn new(pool: Pool, eligibility: Arc<Eligibility>, stopping: Stopping) -> Self {
        Self { pool, eligibility, stopping, checking: false.into() }
    }

    /// Tells the detector that the replication stream from `leader` broke.
    pub fn broke_off(self: &Arc<Self>, leader: u64) {
        if self.stopping.is_stopping() || self.checking.swap(true, Ordering::AcqRel) {
            return;
        }
        let detector = self.clone();
        Runtime::spawn(async move {
            detector.check_leader(leader).await;
            detector.checking.store(false, Ordering::Release);
        });
    }

    async fn check_leader(&self, leader: u64) {
        let Some(suspect) = self.suspect(leader) else { return };
        tracing::debug!(leader, "the leader's stream broke off; probing its port");
        let mut probes = 1;
        while !self.pool.is_closed(&suspect.address).await {
            if probes == PROBES {
                tracing::debug!(leader, "the leader's port is open");
                return;
            }
            probes += 1;
            Runtime::sleep(PROBE_PAUSE).await;
        }
        Runtime::sleep(STAGGER * suspect.rank).await;
        if self.suspect(leader).is_none_or(|now| now.vote != suspect.vote) || self.stopping.is_stopping() {
            return;
        }
        tracing::info!(leader, "the leader's port is closed; standing for election");
        let request = TransferLeaderRequest::<TypeConfig>::new(suspect.vote, *self.eligibility.raft.node_id(), None);
        // If this node can't stand for election now, the election timeout is the fallback.
        let _ = self.eligibility.raft.handle_transfer_leader(request).await;
    }

    /// Returns `None` if this node no longer follows `leader`, or can't stand for election.
    fn suspect(&self, leader: u64) -> Option<Suspect> {
        let rank = self.eligibility.rank(leader)?.ahead;
        let metrics = self.eligibility.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        if !self.eligibility.may_stand()
            || metrics.current_leader != Some(leader)
            || metrics.state != ServerState::Follower
        {
            return None;
        }
        let address = metrics.membership_config.get_node(&leader)?.peer.clone();
        Some(Suspect { vote: metrics.vote, address, rank })
    }
}
