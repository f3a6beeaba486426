//! Decides whether some members are a majority of the voters.

use std::collections::BTreeSet;

/// Whether `members` are a majority in each set of voters. There are two sets during a membership
/// change, none while the disk is empty, and otherwise one.
pub fn has_majorities(members: &BTreeSet<u64>, voters: &[BTreeSet<u64>]) -> bool {
    !voters.is_empty() && voters.iter().all(|set| 2 * set.intersection(members).count() > set.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_half_done_change_of_voters_needs_a_majority_of_each() {
        let old = BTreeSet::from([1, 2, 3]);
        let new = BTreeSet::from([3, 4, 5]);
        let joint = [old.clone(), new];
        assert!(has_majorities(&BTreeSet::from([1, 2]), &[old]));
        assert!(
            !has_majorities(&BTreeSet::from([1, 2, 3]), &joint),
            "of five voters three follow, but only one of the new ones"
        );
        assert!(has_majorities(&BTreeSet::from([1, 3, 4]), &joint));
    }
}
