//! Tracks the snapshots that this leader sends, until their receivers have caught up.
//!
//! A receiver needs the entries that follow its snapshot. If the leader purged them, the member
//! would need another snapshot, and under steady writes it might never catch up.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Instant,
};

use parking_lot::Mutex;

use super::timeouts::CATCH_UP_STALL;
use crate::types::{LogId, Vote};

/// The reason for a transfer. A member can get one transfer of each kind at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The member needs purged entries.
    Replication,
    /// The member has an empty disk.
    Readmission,
}

/// This leader's transfers. Clones share their state.
#[derive(Clone, Default)]
pub struct Transfers {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    /// For each transfer in progress, the last entry that may be purged.
    sending: BTreeMap<(u64, Kind), u64>,
    /// The members that have installed a snapshot, and haven't caught up yet.
    receivers: BTreeMap<u64, Receiver>,
    failed: BTreeSet<u64>,
}

struct Receiver {
    /// The last entry that may be purged. It follows the member's acknowledgements.
    reached: u64,
    /// When `reached` was last seen to grow.
    advanced: Instant,
    /// The vote and the snapshot that readmitted the member, until openraft learns of them.
    readmitted: Option<(Vote, Option<LogId>)>,
}

impl Transfers {
    /// Records a transfer of the snapshot that ends with `last`, until the result is dropped.
    ///
    /// `keeps_all` stops all purging, unless the member's last readmission failed: a member whose
    /// attempts keep failing must not pin the log.
    pub fn begin(&self, member: u64, kind: Kind, last: Option<LogId>, keeps_all: bool) -> Transfer {
        let mut inner = self.inner.lock();
        let keeps_all = keeps_all && !inner.failed.contains(&member);
        let purgeable = last.filter(|_| !keeps_all).map_or(0, |last| last.index);
        inner.sending.insert((member, kind), purgeable);
        if kind == Kind::Readmission {
            inner.failed.insert(member);
        }
        Transfer { transfers: self.clone(), member, kind, last, purgeable }
    }

    /// Whether the snapshot that readmits this member is on its way.
    pub fn is_readmitting(&self, member: u64) -> bool {
        self.inner.lock().sending.contains_key(&(member, Kind::Readmission))
    }

    /// Whether a readmission under this vote gave the member all entries up to `last`. Each
    /// readmission counts once, because the member may lose its data again.
    pub fn take_readmitted(&self, member: u64, vote: Vote, last: Option<LogId>) -> bool {
        let readmitted = self.inner.lock().receivers.get_mut(&member).and_then(|receiver| receiver.readmitted.take());
        readmitted.is_some_and(|(under, installed)| under == vote && installed >= last)
    }

    /// Returns the last entry that no receiver needs, or `None` if there is no receiver.
    ///
    /// `matched` has each member's last acknowledged index, and is empty unless this member leads.
    /// A receiver has caught up once it has the entry `newest`.
    pub fn purgeable(&self, matched: &BTreeMap<u64, u64>, newest: u64, now: Instant) -> Option<u64> {
        let mut inner = self.inner.lock();
        inner.receivers.retain(|member, receiver| {
            let Some(&matched) = matched.get(member) else { return false };
            if matched > receiver.reached {
                (receiver.reached, receiver.advanced) = (matched, now);
            }
            matched < newest && now.saturating_duration_since(receiver.advanced) < CATCH_UP_STALL
        });
        let sending = inner.sending.iter().filter(|((member, _), _)| matched.contains_key(member));
        sending.map(|(_, index)| *index).chain(inner.receivers.values().map(|receiver| receiver.reached)).min()
    }
}

/// A transfer in progress. Dropping it means that the transfer has failed.
pub struct Transfer {
    transfers: Transfers,
    member: u64,
    kind: Kind,
    last: Option<LogId>,
    purgeable: u64,
}

impl Transfer {
    /// Records that the member has installed the snapshot under this vote.
    pub fn installed(self, vote: Vote) {
        let readmitted = (self.kind == Kind::Readmission).then_some((vote, self.last));
        let mut inner = self.transfers.inner.lock();
        inner.failed.remove(&self.member);
        inner.receivers.insert(self.member, Receiver { reached: self.purgeable, advanced: Instant::now(), readmitted });
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        let (mut inner, key) = (self.transfers.inner.lock(), (self.member, self.kind));
        // A later term may have begun another transfer before this one was cancelled.
        if inner.sending.get(&key) == Some(&self.purgeable) {
            inner.sending.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixtures::log_id;

    fn id(index: u64) -> Option<LogId> {
        Some(log_id(1, index))
    }

    fn vote(term: u64) -> Vote {
        Vote::new_committed(term, 1)
    }

    #[test]
    fn entries_stay_from_the_transfer_until_the_member_has_caught_up() {
        let (transfers, now) = (Transfers::default(), Instant::now());
        let purgeable =
            |matched, stalls| transfers.purgeable(&[(2, matched)].into(), 900, now + CATCH_UP_STALL * stalls);
        let transfer = transfers.begin(2, Kind::Replication, id(100), false);
        assert_eq!(purgeable(7, 0), Some(100));
        transfer.installed(vote(1));
        assert_eq!(purgeable(7, 0), Some(100));
        assert_eq!([purgeable(200, 2), purgeable(300, 4)], [Some(200), Some(300)]);
        assert_eq!(purgeable(900, 4), None);
    }

    #[test]
    fn a_dead_stuck_or_removed_member_keeps_no_entries() {
        let (transfers, now) = (Transfers::default(), Instant::now());
        let matched = BTreeMap::from([(2, 100)]);
        let begin = || transfers.begin(2, Kind::Replication, id(100), false);
        drop(begin());
        assert_eq!(transfers.purgeable(&matched, 900, now), None);
        begin().installed(vote(1));
        assert_eq!(transfers.purgeable(&matched, 900, Instant::now() + CATCH_UP_STALL), None);
        begin().installed(vote(1));
        assert_eq!(transfers.purgeable(&BTreeMap::new(), 900, now), None);
        for kept_after in [0, 100, 100] {
            let _failing = transfers.begin(2, Kind::Readmission, id(100), true);
            assert_eq!(transfers.purgeable(&matched, 900, now), Some(kept_after));
        }
    }

    #[test]
    fn a_readmission_replaces_one_transfer_that_it_covers() {
        let transfers = Transfers::default();
        for (term, index, is_covered) in [(2, 100, false), (1, 101, false), (1, 100, true)] {
            let transfer = transfers.begin(2, Kind::Readmission, id(100), true);
            assert!(transfers.is_readmitting(2));
            transfer.installed(vote(1));
            assert!(!transfers.is_readmitting(2));
            assert_eq!(transfers.take_readmitted(2, vote(term), id(index)), is_covered);
            assert!(!transfers.take_readmitted(2, vote(1), id(100)));
        }
    }
}
