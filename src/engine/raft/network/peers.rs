//! Facts about other members that raft's configuration lacks: which members founded the cluster,
//! which are unreachable, and how far the others are.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use ringfence_consensus::Member;
use ringfence_proto::v1::PeerLink;

/// A member counts as unreached once calls have failed for this long. One failure isn't enough: the
/// member may have restarted, which breaks the old connection.
const UNREACHED_AFTER: Duration = Duration::from_secs(1);

/// The founders, and the members that don't answer. Clones share their state.
#[derive(Clone, Default)]
pub struct Peers {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    founders: OnceLock<Vec<Member>>,
    /// For each failing member, the times of the first and the last failed call since its last
    /// answer.
    failing: Mutex<BTreeMap<u64, (Instant, Instant)>>,
    links: Mutex<Vec<PeerLink>>,
}

impl Peers {
    /// Stores the initial members from the settings. A member with an empty disk knows only these
    /// members.
    pub fn set_founders(&self, founders: Vec<Member>) {
        let _ = self.inner.founders.set(founders);
    }

    /// The initial members from the settings.
    pub fn founders(&self) -> &[Member] {
        self.inner.founders.get().map_or(&[], Vec::as_slice)
    }

    /// Replaces the measurements of the links.
    #[cfg(not(madsim))]
    pub fn set_links(&self, links: Vec<PeerLink>) {
        *self.inner.links.lock() = links;
    }

    /// The last measurements of the links to the members that answered.
    pub fn links(&self) -> Vec<PeerLink> {
        self.inner.links.lock().clone()
    }

    /// Records whether a member answered a request for its status.
    pub fn note(&self, id: u64, answered: bool, now: Instant) {
        let mut failing = self.inner.failing.lock();
        if answered {
            failing.remove(&id);
        } else {
            failing.entry(id).or_insert((now, now)).1 = now;
        }
    }

    /// The members to which calls keep failing, in the order of their ids.
    pub fn unreached(&self) -> Vec<u64> {
        let failing = self.inner.failing.lock();
        failing.iter().filter(|(_, (first, last))| *last - *first >= UNREACHED_AFTER).map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_unreached_from_its_second_failure_until_it_answers() {
        let (peers, began) = (Peers::default(), Instant::now());
        peers.note(2, false, began);
        assert!(peers.unreached().is_empty());
        peers.note(2, false, began + UNREACHED_AFTER);
        assert_eq!(peers.unreached(), [2]);
        peers.note(2, true, began + UNREACHED_AFTER);
        assert!(peers.unreached().is_empty());
    }
}
