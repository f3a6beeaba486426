//! Decides which restored member founds the cluster, and which of two restored clusters stops.

use std::{cmp::Reverse, collections::BTreeMap};

#[cfg(madsim)]
use ringfence_probes::plant;
use ringfence_proto::{peer::Standing, storage::Origin};

use crate::membership::participation::{Stage, stage_of};

#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    Found,
    /// Found it if the silent members stay silent.
    FoundLater,
    /// Wait, because this member founds the cluster or already takes part in it.
    Follow(u64),
    /// Wait, because this member's cluster doesn't come from the same backup.
    Refuse(u64),
    /// Wait, because a cluster exists whose members don't answer.
    AwaitCluster,
    /// Wait, because the silent members could found the cluster too.
    AwaitMajority,
    /// Wait, because this silent member has asked the same majority, and may have founded the
    /// cluster.
    AwaitRival(u64),
}

fn stage(standing: &Standing) -> Stage {
    stage_of(standing.stage)
}

fn founding(standing: &Standing) -> u64 {
    standing.origin.as_ref().map_or(0, |origin| origin.founding)
}

/// Whether this member's standing shows that a cluster of its name exists.
pub fn proves_cluster(standing: &Standing) -> bool {
    matches!(stage(standing), Stage::TakesPart | Stage::Quarantined)
        || standing.origin.as_ref().is_some_and(|origin| origin.has_seen_cluster)
}

/// Whether this member has founded a cluster, or may still do so.
pub fn has_state(standing: &Standing) -> bool {
    matches!(stage(standing), Stage::Restored | Stage::TakesPart)
}

/// Whether a cluster's voters are most of the listed members, which are this one and the `others`.
pub fn has_most(voters: usize, others: usize) -> bool {
    2 * voters > 1 + others
}

/// The result of one round of calls to the other listed members.
pub struct Round {
    pub answers: usize,
    pub silent: Vec<u64>,
}

/// Chooses the next step of the restored member `id`. `heard` holds the last standing of each other
/// member, even if that member is silent now: it may have founded the cluster since.
///
/// Two majorities share a member, which tells its later caller of the earlier one. So two members
/// that don't reach each other don't both found a cluster.
pub fn next(id: u64, own: &Origin, heard: &BTreeMap<u64, Standing>, round: &Round) -> Next {
    let may_found = |standing| stage(standing) == Stage::Restored && founding(standing) == 0;
    let serving = heard.iter().find(|(_, standing)| stage(standing) == Stage::TakesPart);
    if let Some((other, standing)) = serving.or_else(|| heard.range(..id).find(|(_, standing)| may_found(standing))) {
        let is_same = standing.origin.as_ref().is_some_and(|origin| origin.backup == own.backup);
        return if is_same { Next::Follow(*other) } else { Next::Refuse(*other) };
    }
    let has_majority = 1 + round.answers > round.silent.len();
    #[cfg(madsim)]
    plant!(RestoredMinorityFounds => let has_majority = true);
    let mut met = heard.values().flat_map(|standing| &standing.has_met);
    let rival = met.find(|other| **other != id && !heard.contains_key(other));
    #[cfg(madsim)]
    plant!(RestoredRivalIgnored => let rival = None::<&u64>);
    // An interrupted readmission may have overwritten the restored state.
    if own.founding != 0 {
        Next::AwaitCluster
    } else if round.silent.is_empty() {
        Next::Found
    } else if own.has_seen_cluster || heard.values().any(proves_cluster) {
        Next::AwaitCluster
    } else if !has_majority {
        Next::AwaitMajority
    } else {
        rival.map_or(Next::FoundLater, |rival| Next::AwaitRival(*rival))
    }
}

/// Whether the cluster of `own` must stop because of the cluster of `other`. The cluster with more
/// voters stays, or else the older one. A cluster that has most members never stops: its rival can
/// only be a leftover machine.
pub fn gives_way(own: &Standing, other: &Standing) -> bool {
    let rank = |standing: &Standing| {
        let founded = standing.origin.as_ref().map(|origin| (origin.founded_wall_ms, origin.founding));
        (standing.has_most, standing.voters, Reverse(founded))
    };
    stage(other) == Stage::TakesPart && founding(own) != founding(other) && !own.has_most && rank(own) < rank(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(backup: u64) -> Origin {
        Origin { backup, ..Origin::default() }
    }

    fn standing(stage: Stage, backup: u64) -> Standing {
        Standing { stage: stage.into(), origin: (backup != 0).then(|| origin(backup)), ..Standing::default() }
    }

    #[test]
    fn only_a_restored_or_serving_member_has_state() {
        let stages = [Stage::Blank, Stage::Restored, Stage::TakesPart];
        assert_eq!(stages.map(|stage| has_state(&standing(stage, 7))), [false, true, true]);
    }

    #[test]
    fn half_of_the_listed_members_are_not_most() {
        let fewest_voters = |others| (0..=5).find(|voters| has_most(*voters, others));
        assert_eq!([0, 1, 2, 3, 4].map(fewest_voters), [1, 2, 2, 3, 3].map(Some));
    }

    #[test]
    fn the_lowest_restored_member_founds_unless_a_cluster_exists() {
        for (other, stage, backup, expected) in [
            (1, Stage::Blank, 0, Next::Found),
            (3, Stage::Restored, 7, Next::Found),
            (1, Stage::Restored, 7, Next::Follow(1)),
            (3, Stage::TakesPart, 7, Next::Follow(3)),
            (1, Stage::Restored, 8, Next::Refuse(1)),
            (3, Stage::TakesPart, 8, Next::Refuse(3)),
            (3, Stage::TakesPart, 0, Next::Refuse(3)),
        ] {
            assert_eq!(next(2, &origin(7), &[(other, standing(stage, backup))].into(), &round(1, &[])), expected);
        }
    }

    fn round(answers: usize, silent: &[u64]) -> Round {
        Round { answers, silent: silent.to_vec() }
    }

    #[test]
    fn only_a_majority_that_knows_of_no_rival_founds() {
        let nobody = BTreeMap::new();
        assert_eq!(next(1, &origin(7), &nobody, &round(0, &[])), Next::Found, "it lists only itself");
        assert_eq!(next(1, &origin(7), &nobody, &round(0, &[2])), Next::AwaitMajority);
        assert_eq!(next(1, &origin(7), &nobody, &round(0, &[2, 3])), Next::AwaitMajority);
        let empty = |has_met| BTreeMap::from([(3, Standing { has_met, ..standing(Stage::Blank, 0) })]);
        assert_eq!(next(1, &origin(7), &empty(vec![1]), &round(1, &[2])), Next::FoundLater);
        assert_eq!(next(1, &origin(7), &empty(vec![1]), &round(1, &[2, 4])), Next::AwaitMajority);
        let mut heard = empty(vec![1, 2]);
        assert_eq!(next(1, &origin(7), &heard, &round(1, &[2])), Next::AwaitRival(2));
        heard.insert(2, standing(Stage::Restored, 7));
        assert_eq!(next(1, &origin(7), &heard, &round(1, &[2])), Next::FoundLater, "member 2 follows this one");
    }

    #[test]
    fn a_majority_is_enough_only_while_nobody_has_seen_a_cluster() {
        let seen = Origin { has_seen_cluster: true, ..origin(7) };
        let empty = [(3, standing(Stage::Blank, 0))].into();
        assert_eq!(next(1, &seen, &empty, &round(1, &[2])), Next::AwaitCluster);
        let witness = [(3, Standing { origin: Some(seen.clone()), ..standing(Stage::Restored, 7) })].into();
        assert_eq!(next(1, &origin(7), &witness, &round(1, &[2])), Next::AwaitCluster);
        assert_eq!(next(1, &seen, &witness, &round(1, &[])), Next::Found, "that cluster is gone");
        assert_eq!(next(1, &Origin { founding: 5, ..seen }, &witness, &round(1, &[])), Next::AwaitCluster);
    }

    #[test]
    fn the_smaller_or_younger_cluster_gives_way() {
        let cluster = |founding, voters| Standing {
            origin: Some(Origin { founding, founded_wall_ms: founding, ..origin(7) }),
            voters,
            has_most: voters > 2,
            ..standing(Stage::TakesPart, 7)
        };
        let stop = |one, other| (gives_way(&one, &other), gives_way(&other, &one));
        assert_eq!(stop(cluster(1, 1), cluster(2, 1)), (false, true));
        assert_eq!(stop(cluster(1, 1), cluster(2, 2)), (true, false));
        assert_eq!(stop(cluster(1, 1), cluster(1, 2)), (false, false), "they are one cluster");
        assert_eq!(stop(cluster(1, 5), cluster(2, 3)), (false, false), "an old machine stops no majority");
    }
}
