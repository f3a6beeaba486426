//! Decides from other members' answers whether this member's state has diverged.

use std::collections::{BTreeMap, BTreeSet};

use crate::majority::has_majorities;

/// The result of comparing another member's state with this member's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The hashes at this index are equal.
    Same(u64),
    /// The hashes at this index differ.
    Differs(u64),
    /// The other member is the leader and a majority confirms that, but it lacks entries that this
    /// member has applied. The value is the leader's last applied index.
    LeadsWithout(u64),
    /// The other member has applied the log only up to this index, and this member has already
    /// evicted its own hash for that index.
    Behind(u64),
}

impl Finding {
    /// The index of the other member's checkpoint.
    pub fn index(self) -> u64 {
        let (Self::Same(index) | Self::Differs(index) | Self::LeadsWithout(index) | Self::Behind(index)) = self;
        index
    }

    /// Whether the two members have different histories.
    pub fn is_difference(self) -> bool {
        matches!(self, Self::Differs(_) | Self::LeadsWithout(_))
    }
}

/// Returns the members that may outvote this member. These are the members whose state differs from
/// this member's. If the leader lacks entries that this member has applied, they also include every
/// member that has applied no more than the leader. One that has applied more may share this
/// member's history, although it agrees with the leader on the entries before the split.
pub fn opponents(findings: &BTreeMap<u64, Finding>) -> BTreeSet<u64> {
    let leader = findings.values().find(|finding| matches!(finding, Finding::LeadsWithout(_)));
    let follows_leader = |finding: &Finding| leader.is_some_and(|leader| finding.index() <= leader.index());
    let opposes = |finding: &Finding| finding.is_difference() || follows_leader(finding);
    findings.iter().filter(|(_, finding)| opposes(finding)).map(|(id, _)| *id).collect()
}

/// Finds a majority whose members share a history that differs from this member's history. `own`
/// and `hashes` must be hashes at the same index.
///
/// The majority's members must agree with each other: if a bug makes all states differ, no member
/// is outvoted.
pub fn outvoted_by(
    voters: &[BTreeSet<u64>],
    findings: &BTreeMap<u64, Finding>,
    own: Option<u64>,
    hashes: &BTreeMap<u64, u64>,
) -> Option<BTreeSet<u64>> {
    hashes.values().find_map(|hash| {
        let agreeing: BTreeSet<u64> = hashes.iter().filter(|(_, other)| *other == hash).map(|(id, _)| *id).collect();
        let leader_lacks = agreeing.iter().any(|id| matches!(findings.get(id), Some(Finding::LeadsWithout(_))));
        let differs = leader_lacks || own.is_some_and(|own| own != *hash);
        (differs && has_majorities(&agreeing, voters)).then_some(agreeing)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outvoted(voters: &[&[u64]], hashes: &[(u64, u64)]) -> bool {
        let voters: Vec<BTreeSet<u64>> = voters.iter().map(|set| set.iter().copied().collect()).collect();
        outvoted_by(&voters, &BTreeMap::new(), Some(0), &hashes.iter().copied().collect()).is_some()
    }

    #[test]
    fn only_a_majority_that_agrees_outvotes_a_member() {
        let three: &[&[u64]] = &[&[1, 2, 3]];
        assert!(outvoted(three, &[(2, 7), (3, 7)]));
        assert!(!outvoted(three, &[(2, 7), (3, 8)]), "all three differ");
        assert!(!outvoted(three, &[(2, 7)]), "one is silent");
        assert!(!outvoted(three, &[(2, 0), (3, 0)]), "all agree");
        assert!(!outvoted(three, &[(2, 7), (4, 7)]), "a learner doesn't count");
        assert!(!outvoted(&[&[1, 2]], &[(2, 7)]), "half is no majority");
        assert!(!outvoted(&[], &[(2, 7)]));
        let changing: &[&[u64]] = &[&[1, 2, 3], &[1, 2, 3, 4]];
        assert!(!outvoted(changing, &[(2, 7), (3, 7)]));
        assert!(outvoted(changing, &[(2, 7), (3, 7), (4, 7)]));
    }

    #[test]
    fn a_member_that_shares_entries_which_the_leader_lacks_is_no_opponent() {
        let findings = BTreeMap::from([(2, Finding::Same(425)), (3, Finding::LeadsWithout(205))]);
        assert_eq!(opponents(&findings), BTreeSet::from([3]));
    }

    #[test]
    fn a_leader_that_lacks_applied_entries_counts_without_a_common_index() {
        let voters = [BTreeSet::from([1, 2, 3])];
        let hashes = BTreeMap::from([(2, 7), (3, 7)]);
        let lagging = BTreeMap::from([(2, Finding::Behind(5)), (3, Finding::Same(5))]);
        assert_eq!(opponents(&lagging), BTreeSet::new());
        assert_eq!(outvoted_by(&voters, &lagging, None, &hashes), None);
        let lacking = BTreeMap::from([(2, Finding::LeadsWithout(5)), (3, Finding::Behind(5)), (4, Finding::Same(9))]);
        assert_eq!(opponents(&lacking), BTreeSet::from([2, 3]));
        assert_eq!(outvoted_by(&voters, &lacking, None, &hashes), Some(BTreeSet::from([2, 3])));
    }
}
