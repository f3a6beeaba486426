//! A *technique* is a workload, fault or checker that exists to find specific planted mistakes.
//!
//! A run can disable one technique. The bug bank uses that to show that each technique is needed:
//! with the technique disabled, the rest of the simulation must not find those mistakes.

use ringfence_probes::{Bug, hooks::Happening};

use crate::schedule::{Schedule, When};

/// A way to find mistakes. A technique that targets a rare situation includes both the workers that
/// provoke the situation and the faults that hit it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Technique {
    /// A waiter watches the claim that is directly ahead of it in the queue.
    Predecessors,
    /// Election leaders change their values through etcd's API while observers listen.
    Proclaims,
    /// A user retries numbered writes while its permission to write is granted and revoked.
    Repeater,
    /// A user tries to use another user's session.
    Intruder,
    /// The state reaches its memory limit during a burst of writes, and refuses some of them.
    FullState,
    /// A follower with waiters or slow watches falls behind.
    FallingBehind,
    /// A revision is sent to watchers in small parts, with pauses in between, and the watch streams
    /// break during those pauses.
    SmallParts,
    /// The answer to a numbered write is lost, and the cluster then has no leader for a while.
    NoLeader,
    /// A read follows a write immediately, while the quorum's confirmations of reads are delayed.
    SlowConfirmations,
    /// A delayed request for a lock arrives after the client has already released that lock.
    LateRequests,
    /// Workers read the oldest revision that isn't compacted, both from members and from backups.
    OldestRevision,
    /// A renewal arrives exactly at its session's deadline.
    LastRenewals,
    /// The checker `told_in_time`.
    ToldInTime,
    /// The checker `restores`.
    Restores,
    /// The checker `certainty`.
    Certainty,
}

impl Technique {
    /// Returns the technique that is needed to find this mistake, or `None` if no special technique
    /// is needed.
    #[must_use]
    pub fn needed_for(bug: Bug) -> Option<Self> {
        Some(match bug {
            Bug::PredecessorMissed => Self::Predecessors,
            Bug::PutProclaimsUnseen => Self::Proclaims,
            Bug::FirstAnswerForgotten => Self::Repeater,
            Bug::NestedSessionUnchecked => Self::Intruder,
            Bug::RefusalsMisplaced => Self::FullState,
            Bug::SnapshotDropsEvents | Bug::SnapshotWakesNobody => Self::FallingBehind,
            Bug::PartCountsAsWhole => Self::SmallParts,
            Bug::LostAnswerForgotten => Self::NoLeader,
            Bug::ReadJoinsRound => Self::SlowConfirmations,
            Bug::LateClaimStays => Self::LateRequests,
            Bug::OldestRevisionRefused | Bug::OldestVersionMissing => Self::OldestRevision,
            Bug::ExpiredSessionRenewed => Self::LastRenewals,
            Bug::ExpiryWakesNobody => Self::ToldInTime,
            Bug::RestoreKeepsWaiters | Bug::RestoreWithoutJump | Bug::RestoreKeepsDeadlines => Self::Restores,
            Bug::LastRefusalCounts => Self::Certainty,
            _ => return None,
        })
    }

    /// Returns the checker that belongs to this technique, if any.
    #[must_use]
    pub fn checker(self) -> Option<&'static str> {
        match self {
            Self::ToldInTime => Some("told_in_time"),
            Self::Restores => Some("restores"),
            Self::Certainty => Some("certainty"),
            _ => None,
        }
    }

    /// Removes this technique's faults from a schedule.
    pub fn remove_from(self, schedule: &mut Schedule) {
        let moments: &[Happening] = match self {
            Self::FullState => &[Happening::BurstBegun],
            Self::FallingBehind => &[Happening::WaitBegun, Happening::WatchHeldUp],
            Self::SmallParts => &[Happening::PartSent],
            Self::NoLeader => &[Happening::NumberedWriteSent],
            Self::SlowConfirmations => &[Happening::ReadFollowsWrite],
            Self::LateRequests => &[Happening::LockAsked],
            _ => &[],
        };
        let is_own = |when| matches!(when, When::On { happening, .. } if moments.contains(&happening));
        schedule.faults.retain(|timed| !is_own(timed.when));
    }
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum as _;

    use super::*;
    use crate::schedule::{Fault, Profile};

    #[test]
    fn each_technique_has_a_mistake_and_a_known_checker() {
        for &technique in Technique::value_variants() {
            assert!(Bug::ALL.iter().any(|bug| Technique::needed_for(*bug) == Some(technique)), "{technique:?}");
            assert!(technique.checker().is_none_or(|name| crate::checkers::promise(name).is_some()), "{technique:?}");
        }
    }

    #[test]
    fn a_schedule_loses_the_faults_of_one_technique_and_no_others() {
        let is_slow = |fault: &Fault| matches!(fault, Fault::SlowConfirm { .. });
        let mut drawn = (1..).map(|seed| Schedule::draw(seed, Profile::Moments, 60));
        let whole = drawn.find(|schedule| schedule.faults.iter().any(|timed| is_slow(&timed.fault))).unwrap();
        let mut less = whole.clone();
        Technique::SlowConfirmations.remove_from(&mut less);
        assert!(!less.faults.iter().any(|timed| is_slow(&timed.fault)));
        let mut removed = whole.faults.iter().filter(|timed| !less.faults.contains(timed));
        assert!(removed.all(|timed| is_slow(&timed.fault) || matches!(timed.fault, Fault::SlowApply { .. })));
    }
}
