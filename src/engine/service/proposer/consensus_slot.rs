//! A slot that holds the consensus node once it has started. The proposer can't get the node at
//! construction, because the proposer must exist first: the node passes forwarded writes to it.

use std::sync::Arc;

use parking_lot::RwLock;
use ringfence_consensus::{Consensus, Leadership};

/// The slot is empty before the node starts and after it stops. Clones share one slot.
#[derive(Clone, Default)]
pub struct ConsensusSlot {
    consensus: Arc<RwLock<Option<Arc<dyn Consensus>>>>,
}

impl ConsensusSlot {
    /// Returns the consensus node, or `None` if it isn't running.
    pub fn get(&self) -> Option<Arc<dyn Consensus>> {
        self.consensus.read().clone()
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

    /// Fills the slot.
    pub fn set(&self, consensus: Arc<dyn Consensus>) {
        *self.consensus.write() = Some(consensus);
    }

    /// Empties the slot, to break the reference cycle between the node and the service.
    pub fn clear(&self) {
        *self.consensus.write() = None;
    }
}
