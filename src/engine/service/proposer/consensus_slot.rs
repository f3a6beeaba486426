//! A slot that holds the consensus node once it has started. The proposer can't get the node at
//! construction, because the proposer must exist first: the node passes forwarded writes to it.

use std::sync::{Arc, Weak};

use parking_lot::RwLock;
use ringfence_consensus::{Consensus, Leadership, Outage};
use tokio::time::{sleep, timeout};

use crate::limits::patience::Patience;

/// The slot is empty before the node starts and after it stops. Clones share one slot.
/// The reference is weak, because the node owns the replica, whose observers hold this slot.
#[derive(Clone, Default)]
pub struct ConsensusSlot(Arc<RwLock<Option<Weak<dyn Consensus>>>>);

impl ConsensusSlot {
    /// Returns the consensus node, or `None` if it isn't running.
    pub fn get(&self) -> Option<Arc<dyn Consensus>> {
        self.0.read().as_ref()?.upgrade()
    }

    /// Waits until the leadership satisfies `wanted`. Never returns if the slot is empty. Cancel
    /// safe.
    pub async fn until(&self, wanted: impl Fn(&Leadership) -> bool) {
        let Some(node) = self.get() else { return std::future::pending().await };
        let mut seen = node.leadership();
        while !wanted(&seen) {
            seen = node.leadership_changed(&seen).await;
        }
    }

    /// Describes this member's outage. An empty slot has a lasting one.
    pub(crate) fn outage(&self) -> Outage {
        self.get().map_or(Outage::LASTING, |node| node.outage())
    }

    /// Waits until this member isn't cut off. Returns false if the patience ends first. Cancel
    /// safe.
    pub(crate) async fn sit_out(&self, patience: Patience) -> bool {
        let Some(left) = patience.left(self.outage()) else { return false };
        timeout(left, self.until(|now| !now.cut_off)).await.is_ok()
    }

    /// Resolves once the disk has held entries up beyond the running call's patience. Never returns
    /// if the slot is empty.
    pub async fn held_up(&self) {
        let Some(node) = self.get() else { return std::future::pending().await };
        loop {
            node.held_up().await;
            let Some(left) = Patience::current().left(node.outage()) else { return };
            sleep(left).await;
        }
    }

    pub fn set(&self, consensus: &Arc<dyn Consensus>) {
        *self.0.write() = Some(Arc::downgrade(consensus));
    }

    pub fn clear(&self) {
        *self.0.write() = None;
    }
}
