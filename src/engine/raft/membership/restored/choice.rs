//! Decides which restored member founds the cluster, and which of two restored clusters stops.

use std::{cmp::Reverse, collections::BTreeMap};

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

/// Chooses the next step of the restored member `id`. `heard` holds the last standing of each other
/// member, even if that member is silent now: it may have founded the cluster since.
pub fn next(id: u64, own: &Origin, heard: &BTreeMap<u64, Standing>, all_answer: bool) -> Next {
    let may_found = |standing| stage(standing) == Stage::Restored && founding(standing) == 0;
    let serving = heard.iter().find(|(_, standing)| stage(standing) == Stage::TakesPart);
    if let Some((other, standing)) = serving.or_else(|| heard.range(..id).find(|(_, standing)| may_found(standing))) {
        let is_same = standing.origin.as_ref().is_some_and(|origin| origin.backup == own.backup);
        return if is_same { Next::Follow(*other) } else { Next::Refuse(*other) };
    }
    // An interrupted readmission may have overwritten the restored state.
    if own.founding != 0 {
        Next::AwaitCluster
    } else if all_answer {
        Next::Found
    } else if own.has_seen_cluster || heard.values().any(proves_cluster) {
        Next::AwaitCluster
    } else {
        Next::FoundLater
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
            assert_eq!(next(2, &origin(7), &[(other, standing(stage, backup))].into(), true), expected);
        }
    }

    #[test]
    fn silence_is_enough_only_while_nobody_has_seen_a_cluster() {
        let (nobody, seen) = (BTreeMap::new(), Origin { has_seen_cluster: true, ..origin(7) });
        assert_eq!(next(1, &origin(7), &nobody, false), Next::FoundLater);
        assert_eq!(next(1, &seen, &nobody, false), Next::AwaitCluster);
        let witness = [(3, Standing { origin: Some(seen.clone()), ..standing(Stage::Restored, 7) })].into();
        assert_eq!(next(1, &origin(7), &witness, false), Next::AwaitCluster);
        assert_eq!(next(1, &seen, &witness, true), Next::Found, "that cluster is gone");
        assert_eq!(next(1, &Origin { founding: 5, ..seen }, &witness, true), Next::AwaitCluster);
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
