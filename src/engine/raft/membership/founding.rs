//! Founds a new cluster, after making sure that the cluster doesn't already exist. A *founder* is
//! one of the cluster's initial members.
//!
//! A founder with an empty disk can't tell by itself whether the cluster is new, or whether it has
//! lost its data. If it founded an existing cluster again, it could form a majority with another
//! empty member, or with a member that missed the last writes. Acknowledged writes would then be
//! lost. So the founder asks all other founders. The cluster is new only if no founder is already
//! taking part in Raft.
//!
//! Founding has two steps. First, each founder writes the first log entry. Second, once all
//! founders have written that entry, they begin to take part in Raft. If one founder took part
//! earlier, a founder that is still empty would conclude that the cluster exists, and would wait
//! for a leader that can't be elected.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use openraft::errors::{InitializeError, RaftError};
use openraft_rt::{AsyncRuntime, WatchReceiver};

use super::{
    participation::{Stage, stage_of},
    parts::Parts,
};
use crate::{network::forward::Forwarder, runtime::Runtime, types::Addresses};

/// The pause between two rounds of status requests during founding.
const PAUSE: Duration = Duration::from_millis(50);
/// The longer pause between rounds, used once the member is waiting for an operator or for the
/// leader.
const LONG_PAUSE: Duration = Duration::from_millis(500);
/// For this many rounds of status requests, a founder that doesn't answer is assumed to be still
/// starting up.
const PATIENT_ROUNDS: u32 = 40;

/// Founds a cluster together with the other founders.
pub struct Founder {
    pub parts: Arc<Parts>,
    /// All founders, including this member.
    pub founders: BTreeMap<u64, Addresses>,
}

#[derive(Debug, PartialEq, Eq)]
enum Next {
    /// Found a new cluster, by writing its first log entry.
    Found,
    TakePart,
    /// Wait until a leader readmits this member, because the cluster already exists.
    AwaitReadmission,
    /// Ask again, because these founders haven't answered.
    Ask(BTreeSet<u64>),
    /// Ask again, because some founders haven't begun founding.
    AwaitFounders,
}

fn silent(others: &BTreeMap<u64, Option<Stage>>) -> BTreeSet<u64> {
    others.iter().filter(|(_, answer)| answer.is_none()).map(|(id, _)| *id).collect()
}

/// Chooses the next step. `own` is this founder's stage, and `was_contacted` says whether a member
/// of an existing cluster has contacted this founder. `others` holds the other founders' stages,
/// with `None` for a founder that didn't answer.
fn next(own: Stage, was_contacted: bool, others: &BTreeMap<u64, Option<Stage>>) -> Next {
    #[cfg(madsim)]
    let was_contacted = was_contacted && !ringfence_probes::plant!(CalledFounderFounds);
    let is = |stage| others.values().any(|answer| *answer == Some(stage));
    let silent = silent(others);
    match own {
        Stage::Founding if is(Stage::TakesPart) => Next::TakePart,
        Stage::Blank if was_contacted || is(Stage::TakesPart) || is(Stage::Quarantined) => Next::AwaitReadmission,
        Stage::Blank if is(Stage::Restored) => Next::AwaitReadmission,
        Stage::Quarantined | Stage::Restored => Next::AwaitReadmission,
        _ if !silent.is_empty() => Next::Ask(silent),
        Stage::Blank => Next::Found,
        Stage::Founding if is(Stage::Blank) || is(Stage::Restored) || is(Stage::Quarantined) => Next::AwaitFounders,
        Stage::Founding | Stage::TakesPart => Next::TakePart,
    }
}

impl Founder {
    /// Founds the cluster, or discovers that the cluster already exists. Returns when this member
    /// takes part in Raft, or when the node stops.
    pub async fn run(self) {
        let Parts { participation, stopping, settings, .. } = &*self.parts;
        if participation.is_returning() {
            return;
        }
        if self.founders.len() == 1 && participation.stage() == Stage::Blank {
            // The cluster may already exist and have grown. If this founder has lost its disk, it
            // doesn't know the added members and can't ask them.
            Runtime::sleep(settings.listens_before_founding).await;
        }
        let mut round = 0;
        while participation.is_new() && !stopping.is_stopping() {
            let others = self.ask_others().await;
            round += 1;
            let pause = match next(participation.stage(), participation.contacted_by().is_some(), &others) {
                Next::Found => {
                    if !self.found().await {
                        return;
                    }
                    continue;
                }
                Next::TakePart => {
                    if participation.take_part().await.is_ok() {
                        tracing::info!("the cluster is founded");
                        self.elect_first(&others).await;
                    }
                    return;
                }
                Next::AwaitReadmission => {
                    participation.set_waits_for(self.readmission(&others));
                    LONG_PAUSE
                }
                Next::Ask(silent) if round > PATIENT_ROUNDS => {
                    participation.set_waits_for(self.missing(&silent));
                    LONG_PAUSE
                }
                Next::Ask(_) | Next::AwaitFounders => PAUSE,
            };
            let Some(()) = stopping.run(Runtime::sleep(pause)).await else { return };
        }
    }

    /// Asks the other founders for their stages.
    async fn ask_others(&self) -> BTreeMap<u64, Option<Stage>> {
        let Parts { raft, pool, settings, .. } = &*self.parts;
        let own = raft.node_id();
        let others = self.founders.iter().filter(|(id, _)| *id != own && !settings.found_without.contains(id));
        #[cfg(madsim)]
        let others = others.filter(|_| !ringfence_probes::plant!(BlankFounds));
        let asked = others.map(|(id, addresses)| async move {
            let forwarder = Forwarder { pool, to: *id, address: &addresses.peer, deadline: settings.silence_max() };
            (*id, forwarder.ask_status().await.ok().map(|status| stage_of(status.stage)))
        });
        join_all(asked).await.into_iter().collect()
    }

    /// Writes the first entry. Returns false if the member can't continue.
    async fn found(&self) -> bool {
        if self.parts.participation.begin_founding().await.is_err() {
            return false;
        }
        match self.parts.raft.initialize(self.founders.clone()).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {
                self.parts.participation.founds();
                true
            }
            Err(error) => {
                tracing::error!(%error, "the cluster can't be founded");
                false
            }
        }
    }

    /// If this member is the founder with the lowest id, starts an election as soon as a majority
    /// can vote. This avoids waiting for the election timeout.
    async fn elect_first(&self, others: &BTreeMap<u64, Option<Stage>>) {
        if self.founders.keys().next() != Some(self.parts.raft.node_id()) || others.is_empty() {
            return;
        }
        for _ in 0..PATIENT_ROUNDS {
            let votes =
                1 + self.ask_others().await.values().filter(|answer| **answer == Some(Stage::TakesPart)).count();
            if self.parts.stopping.is_stopping()
                || self.parts.raft.server_metrics().borrow_watched().current_leader.is_some()
            {
                return;
            }
            if votes > self.founders.len() / 2 {
                let _ = self.parts.raft.trigger().elect(false).await;
                return;
            }
            Runtime::sleep(PAUSE).await;
        }
    }

    fn missing(&self, silent: &BTreeSet<u64>) -> String {
        let absent: Vec<String> = silent.union(&self.parts.settings.found_without).map(u64::to_string).collect();
        let advice = if 2 * absent.len() < self.founders.len() {
            format!(
                ". If it was restored from a backup, start it. Only if it has no data and won't run soon, start the others \
                 with --found-without {}",
                absent.join(",")
            )
        } else {
            String::new()
        };
        format!(
            "the cluster isn't founded yet, or this member lost its disk: {} doesn't answer, and each founder must \
             have run once{advice}",
            self.names(silent)
        )
    }

    fn readmission(&self, others: &BTreeMap<u64, Option<Stage>>) -> String {
        let silent = silent(others);
        let needed = if silent.is_empty() {
            String::new()
        } else {
            format!(
                "; a majority without this member must run, and {} doesn't answer. If most disks are gone, restore a \
                 survivor with `ringfenced restore`",
                self.names(&silent)
            )
        };
        // If a member that isn't a founder has contacted this member, name that sender in the
        // message. The sender may be a forgotten member of an earlier cluster, which the operator
        // must find.
        let is_unlisted = |id: &u64| !self.founders.contains_key(id);
        let caller = self.parts.participation.contacted_by().filter(is_unlisted);
        let caller = caller.map(|id| format!("; member {id} has called this one"));
        let needed = needed + &caller.unwrap_or_default();
        format!(
            "this member's disk is empty, but its cluster exists: it votes again once the leader has sent it everything{needed}"
        )
    }

    fn names(&self, ids: &BTreeSet<u64>) -> String {
        let name = |id: &u64| {
            let address = self.founders.get(id).map_or("", |addresses| addresses.peer.as_str());
            format!("member {id} ({address})")
        };
        ids.iter().map(name).collect::<Vec<_>>().join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANSWERS: [Option<Stage>; 4] = [None, Some(Stage::Blank), Some(Stage::Founding), Some(Stage::TakesPart)];

    #[test]
    fn an_empty_disk_founds_a_cluster_only_if_no_founder_can_know_of_one() {
        for one in ANSWERS {
            for other in ANSWERS {
                let others = BTreeMap::from([(2, one), (3, other)]);
                let exists = [one, other].contains(&Some(Stage::TakesPart));
                let silent = [one, other].contains(&None);
                let blank = [one, other].contains(&Some(Stage::Blank));
                let is_founding = match next(Stage::Blank, false, &others) {
                    Next::Found => true,
                    Next::AwaitReadmission if exists => false,
                    Next::Ask(_) if silent && !exists => false,
                    wrong => panic!("{others:?}: {wrong:?}"),
                };
                assert_eq!(is_founding, !exists && !silent, "{others:?}");
                assert_eq!(next(Stage::Blank, true, &others), Next::AwaitReadmission, "a cluster has called it");
                // A founder that has written the first entry takes part in Raft once all founders
                // have written that entry, or once another founder takes part.
                let takes_part = next(Stage::Founding, false, &others) == Next::TakePart;
                assert_eq!(takes_part, exists || (!silent && !blank), "{others:?}");
            }
        }
        assert_eq!(next(Stage::Blank, false, &BTreeMap::new()), Next::Found, "it founds alone");
        let beside_data = BTreeMap::from([(2, Some(Stage::Quarantined)), (3, Some(Stage::Founding))]);
        assert_eq!(next(Stage::Blank, false, &beside_data), Next::AwaitReadmission);
        assert_eq!(next(Stage::Founding, false, &beside_data), Next::AwaitFounders);
    }
}
