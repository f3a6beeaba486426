//! The state that the proposer shares with its background tasks and the reader.

use std::sync::{Arc, OnceLock};

use parking_lot::RwLock;
use ringfence_replica::{Replica, Stopping};
use tokio::sync::Notify;

use super::{
    Acknowledged,
    clock::Clock,
    consensus_slot::ConsensusSlot,
    pauses::Pauses,
    queueing::{lanes::Lanes, pending_keys::PendingKeys, quota::Quota},
};

pub(crate) struct Inner {
    pub replica: Arc<Replica>,
    pub stopping: Stopping,
    pub consensus: ConsensusSlot,
    pub acknowledged: Arc<Acknowledged>,
    pub lanes: Lanes,
    pub(super) pending_keys: PendingKeys,
    pub pauses: Arc<Pauses>,
    /// The clock for the current term, if this node is the leader.
    pub clock: RwLock<Option<Arc<Clock>>>,
    pub clock_started: Notify,
    pub quota: Quota,
    pub history_bytes_max: u64,
    pub slow: Arc<crate::telemetry::slow::SlowLog>,
    /// If it is set, clients' writes wait until this signal is raised.
    pub opening: OnceLock<Stopping>,
}

impl Inner {
    /// Returns the signal for which clients' writes wait, if they do.
    pub fn pending_opening(&self) -> Option<&Stopping> {
        self.opening.get().filter(|opening| !opening.is_stopping())
    }

    /// Returns this term's clock, if this node has started it.
    pub fn clock(&self, term: u64) -> Option<Arc<Clock>> {
        self.clock.read().clone().filter(|clock| clock.term() == term)
    }

    pub fn start_clock(&self, clock: Arc<Clock>) {
        *self.clock.write() = Some(clock);
        self.clock_started.notify_waiters();
    }
}
