//! The workloads, faults and checkers that exist for mistakes which nothing else finds.
//!
//! A run can leave one technique out. The bug bank does that to show that each technique is needed:
//! without it, nothing else may find its mistakes.

use ringfence_probes::{Bug, hooks::Happening};

use crate::schedule::{Schedule, When};

/// A way to find mistakes. For a rare moment, the technique includes both its workers and its
/// faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Technique {
    /// A waiter watches the claim just before its own.
    Predecessors,
    /// Leaders change their values through etcd's API while observers listen.
    Proclaims,
    /// A user retries numbered writes while its permission to write is granted and revoked.
    Repeater,
    /// A user tries to use another user's session.
    Intruder,
    /// A full state refuses parts of a burst of writes.
    FullState,
    /// A follower with waiters or slow watches falls behind.
    FallingBehind,
    /// Watches get revisions in small parts with gaps, and their streams break in the gaps.
    SmallParts,
    /// The cluster has no leader after a numbered write has lost its answer.
    NoLeader,
    /// A leader is cut off and returns in the same term, and a checker verifies its timestamps.
    LeaderReturns,
    /// A read follows a write immediately, while the quorum's confirmations of reads are delayed.
    SlowConfirmations,
    /// A lock request arrives after the release.
    LateRequests,
    /// Workers read the oldest revision, on members and in backups.
    OldestRevision,
    /// A renewal arrives at its session's deadline.
    LastRenewals,
    /// The checker `told_in_time`.
    ToldInTime,
    /// The checker `restores`.
    Restores,
    /// The checker `certainty`.
    Certainty,
}

impl Technique {
    /// Returns the technique without which this mistake isn't found, if there is one.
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
            Bug::ClockSetBack => Self::LeaderReturns,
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
            Self::LeaderReturns => Some("stamps"),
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
            Self::LeaderReturns => &[Happening::SessionNearEnd],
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
