//! Decides which restored member is a candidate, who pledges to it, and when it founds the cluster.

use std::collections::BTreeMap;

#[cfg(madsim)]
use ringfence_probes::plant;
use ringfence_proto::{
    peer::Standing,
    storage::{Origin, Pledge},
};

use crate::membership::participation::{Stage, stage_of};

/// The next step of a restored member.
#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    /// Become a candidate.
    Stand,
    Found,
    /// Found the cluster if the silent members stay silent.
    FoundLater,
    /// Wait, because this member founds the cluster or already takes part in it.
    Follow(u64),
    /// Wait, because this member doesn't come from the same backup.
    Refuse(u64),
    /// Wait, because a cluster exists whose members don't answer.
    AwaitCluster,
    /// Wait, because the other members could found the cluster too.
    AwaitMajority,
}

/// The result of one round of calls to the other listed members.
#[derive(Default)]
pub struct Round {
    pub answers: BTreeMap<u64, Standing>,
    pub silent: Vec<u64>,
}

impl Round {
    /// Whether an answer shows that a cluster of this name exists.
    pub fn proves_cluster(&self) -> bool {
        self.answers.values().any(|standing| {
            matches!(stage(standing), Stage::TakesPart | Stage::Quarantined)
                || standing.origin.as_ref().is_some_and(|origin| origin.has_seen_cluster)
        })
    }

    /// Returns a member that serves, or else a lower one than `id` that may found the cluster.
    fn superior(&self, id: u64) -> Option<(&u64, &Standing)> {
        let serving = self.answers.iter().find(|(_, standing)| stage(standing) == Stage::TakesPart);
        serving.or_else(|| self.answers.range(..id).find(|(other, standing)| may_found(**other, standing)))
    }

    /// Whether the candidate and the members with its pledge are most of the listed members.
    fn has_majority(&self, pledge: &Pledge) -> bool {
        #[cfg(madsim)]
        plant!(RestoredMinorityFounds => return true);
        let pledged = self.answers.values().filter(|standing| standing.pledge.as_ref() == Some(pledge)).count();
        2 * (1 + pledged) > 1 + self.answers.len() + self.silent.len()
    }
}

fn stage(standing: &Standing) -> Stage {
    stage_of(standing.stage)
}

fn backup(standing: &Standing) -> Option<u64> {
    standing.origin.as_ref().map(|origin| origin.backup)
}

/// Whether the member still has its restored state. An interrupted readmission may have overwritten
/// it.
fn is_restored(standing: &Standing) -> bool {
    stage(standing) == Stage::Restored && standing.origin.as_ref().is_some_and(|origin| origin.founding == 0)
}

fn may_found(id: u64, standing: &Standing) -> bool {
    is_restored(standing) && standing.pledge.as_ref().is_none_or(|pledge| pledge.candidate == id)
}

/// Returns the pledge that the member `id` gives when `caller` calls it.
pub fn pledge_to<'a>(id: u64, own: &Standing, caller: u64, asked: &'a Standing) -> Option<&'a Pledge> {
    let is_free = own.pledge.is_none();
    #[cfg(madsim)]
    plant!(PledgeReplaced => let is_free = true);
    let accepts = stage(own) == Stage::Blank || is_restored(own) && caller < id && backup(own) == backup(asked);
    asked.pledge.as_ref().filter(|_| is_free && accepts && may_found(caller, asked))
}

/// Whether the member `id` drops its pledge. It must have stored the pledge before the round began,
/// or an answer could be older than the candidacy.
///
/// A candidate withdraws for a superior, so that five members can't stay split. That frees the
/// members that have pledged to it.
pub fn drops(id: u64, pledge: &Pledge, round: &Round) -> bool {
    match pledge.candidate == id {
        true => round.superior(id).is_some(),
        false => round.answers.get(&pledge.candidate).is_some_and(|answer| answer.pledge.as_ref() != Some(pledge)),
    }
}

/// Chooses the next step of the restored member `id`.
pub fn next(id: u64, own: &Origin, pledge: Option<&Pledge>, round: &Round) -> Next {
    if let Some((other, standing)) = round.superior(id) {
        return if backup(standing) == Some(own.backup) { Next::Follow(*other) } else { Next::Refuse(*other) };
    }
    if own.founding != 0 || own.has_seen_cluster && !round.silent.is_empty() {
        return Next::AwaitCluster;
    }
    match pledge {
        None => Next::Stand,
        Some(pledge) if pledge.candidate != id => Next::Follow(pledge.candidate),
        Some(pledge) if !round.has_majority(pledge) => {
            let differs = |standing| backup(standing).is_some_and(|backup| backup != own.backup);
            let other = round.answers.iter().find(|(_, standing)| differs(standing));
            other.filter(|_| round.silent.is_empty()).map_or(Next::AwaitMajority, |(other, _)| Next::Refuse(*other))
        }
        Some(_) if round.silent.is_empty() => Next::Found,
        Some(_) => Next::FoundLater,
    }
}

#[cfg(test)]
#[path = "choice_tests.rs"]
mod tests;
