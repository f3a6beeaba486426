//! Asks the listed members what they hold, until the restored cluster has most of them as voters.
//!
//! A call tells both sides of each other, and a member answers and decides under one lock. So after
//! one answered call between two members, they don't both found a cluster.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, OnceLock},
    time::{Duration, Instant, SystemTime},
};

use futures::future::join_all;
use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;
use ringfence_consensus::Member;
use ringfence_proto::{peer::Standing, storage::Origin};

use super::choice::{self, Next, Round};
use crate::{
    alarms::named,
    membership::{participation::Stage, parts::Parts, sender_check::Admission},
    runtime::Runtime,
    storage::identity::random_id,
};

/// The pause between two rounds of calls. Two clusters that meet both serve until the next round.
const PAUSE: Duration = Duration::from_millis(200);
/// A member that waits for others reports that only after this time. Until then clients wait for
/// it, as during any normal start.
const QUIET_FOR: Duration = Duration::from_secs(5);

/// Finds the other restored members.
pub struct Meeting {
    parts: Arc<Parts>,
    /// The initial members from the settings. A member with an empty disk knows only these.
    pub founders: OnceLock<Vec<Member>>,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    /// The last standing of each other member.
    heard: BTreeMap<u64, Standing>,
    /// Set from the moment at which this member decides to found the cluster.
    founded: Option<Origin>,
}

impl Meeting {
    pub fn new(parts: Arc<Parts>) -> Self {
        Self { parts, founders: OnceLock::new(), known: Mutex::default() }
    }

    /// The initial members from the settings.
    pub fn founders(&self) -> &[Member] {
        self.founders.get().map_or(&[], Vec::as_slice)
    }

    /// Notes a caller's standing, and returns this member's.
    pub fn answer(&self, caller: u64, standing: Standing) -> Standing {
        self.hear(caller, standing);
        self.standing()
    }

    /// Runs until no second cluster can matter any more, or the node stops.
    pub async fn run(self: Arc<Self>) {
        // A failed write stops the node.
        self.parts.stopping.run(self.meet()).await;
    }

    async fn meet(&self) -> io::Result<()> {
        let (participation, began) = (&self.parts.participation, Instant::now());
        loop {
            match participation.stage() {
                Stage::Blank | Stage::Founding => {}
                Stage::Quarantined => return Ok(()),
                Stage::Restored => {
                    // Take the time first, so that a pause of this process doesn't count as
                    // silence.
                    let waited = began.elapsed();
                    self.found_or_wait(&self.ask_all().await, waited).await?;
                }
                Stage::TakesPart if participation.origin().is_none() || self.standing().has_most => {
                    self.parts.eligibility.allow_elections();
                    return Ok(());
                }
                Stage::TakesPart => {
                    self.ask_all().await;
                    if participation.stage() == Stage::TakesPart {
                        self.parts.eligibility.allow_elections();
                    }
                }
            }
            Runtime::sleep(PAUSE).await;
        }
    }

    /// The peer addresses of the other members that the restore or the configuration lists.
    fn others(&self) -> BTreeMap<u64, String> {
        let listed = self.parts.administrator.members().into_iter().chain(self.founders().iter().cloned());
        let others = listed.filter(|member| member.id != self.parts.settings.id);
        others.map(|member| (member.id, member.peer_address)).collect()
    }

    fn standing(&self) -> Standing {
        let participation = &self.parts.participation;
        let (founded, has_met) = {
            let known = self.known.lock();
            let met = known.heard.iter().filter(|(_, standing)| choice::has_state(standing));
            (known.founded.clone(), met.map(|(id, _)| *id).collect())
        };
        let (stage, origin) = match participation.stage() {
            Stage::Restored if founded.is_some() => (Stage::TakesPart, founded),
            stage => (stage, participation.origin()),
        };
        let voters = self.parts.administrator.voters().len();
        let has_most = choice::has_most(voters, self.others().len());
        Standing { stage: stage.into(), origin, voters: voters as u64, has_most, has_met }
    }

    /// Calls all other members.
    async fn ask_all(&self) -> Round {
        let ask = |(to, address): (u64, String)| async move {
            let Some(standing) = self.parts.call(to, &address).meet(self.standing()).await else { return Some(to) };
            self.hear(to, standing);
            None
        };
        let asked = join_all(self.others().into_iter().map(ask)).await;
        let silent: Vec<u64> = asked.iter().flatten().copied().collect();
        Round { answers: asked.len() - silent.len(), silent }
    }

    /// Notes another member's standing, and stops serving if its cluster takes precedence.
    fn hear(&self, other: u64, standing: Standing) {
        let Admission { node, participation, .. } = &self.parts.admission;
        // A learner doesn't judge, because its own promotion may be under way.
        let votes = participation.stage() == Stage::TakesPart && self.parts.administrator.voters().contains(node);
        if let Some(own) = participation.origin().filter(|_| votes && choice::gives_way(&self.standing(), &standing)) {
            self.parts.admission.quarantine(&format!(
                "its cluster was restored from {}, and member {other} serves another cluster of this name, which {}. This \
                 member stops serving, and the other cluster lacks the writes that it took. Stop it, move its data directory \
                 away as evidence, and start it again",
                own.name,
                source(&standing)
            ));
        }
        self.known.lock().heard.insert(other, standing);
    }

    /// Founds the cluster if that is this member's turn, and otherwise reports what it waits for.
    async fn found_or_wait(&self, round: &Round, waited: Duration) -> io::Result<()> {
        let participation = &self.parts.participation;
        let _entering = participation.entering().await;
        let Some(own) = participation.origin().filter(|_| participation.stage() == Stage::Restored) else {
            return Ok(());
        };
        let (origin, founds) = self.decide(own, round, waited);
        if !founds {
            return participation.set_origin(Some(origin)).await;
        }
        participation.found_restored(origin).await?;
        self.parts.eligibility.allow_elections();
        tracing::info!(silent = ?round.silent, "this member has founded the restored cluster");
        Ok(())
    }

    /// Returns this member's new origin, and whether the member founds the cluster.
    fn decide(&self, own: Origin, round: &Round, waited: Duration) -> (Origin, bool) {
        let silent = &round.silent;
        let mut known = self.known.lock();
        let sentence = match choice::next(self.parts.admission.node, &own, &known.heard, round) {
            Next::FoundLater if waited < self.parts.settings.listens_before_founding => None,
            Next::Found | Next::FoundLater => {
                let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
                let founded_wall_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
                let origin = Origin { founding: random_id(), founded_wall_ms, has_seen_cluster: true, ..own };
                return (known.founded.insert(origin).clone(), true);
            }
            Next::Follow(other) => (waited >= QUIET_FOR).then(|| {
                format!(
                    "this member was restored from the same backup as member {other}, and waits to join its cluster. Start \
                     member {other} if it is down, and run `ringfence cluster add` if its cluster doesn't list this member"
                )
            }),
            Next::AwaitMajority => (waited >= QUIET_FOR).then(|| {
                format!(
                    "this member was restored, and waits for a majority of the listed members, but gets no answer from {}. \
                     Start them, and open their peer ports. If they are gone for good, empty this data directory, and \
                     restore again with only the remaining ones in members",
                    named(silent)
                )
            }),
            Next::AwaitRival(other) => (waited >= QUIET_FOR).then(|| {
                format!(
                    "this member was restored, but gets no answer from member {other}, which has called the others and may \
                     have founded the cluster. Start it, and open its peer port. If it is gone for good, restart the others"
                )
            }),
            Next::Refuse(other) => Some(format!(
                "this member refuses to serve a different backup: it was restored from {}, but the cluster of member {other} \
                 {}. Stop the members with the wrong data, move their data directories away, and start them again",
                own.name,
                source(&known.heard[&other])
            )),
            Next::AwaitCluster => Some(format!(
                "this member was restored, but its cluster was already founded{}. If that cluster is gone for good, empty \
                 all data directories and restore again",
                if silent.is_empty() { String::new() } else { format!(": start {}", named(silent)) }
            )),
        };
        if let Some(sentence) = sentence {
            self.parts.participation.set_waits_for(sentence);
        }
        let has_seen_cluster = own.has_seen_cluster || known.heard.values().any(choice::proves_cluster);
        (Origin { has_seen_cluster, ..own }, false)
    }
}

/// Completes a sentence about a member's cluster.
fn source(standing: &Standing) -> String {
    let origin = standing.origin.as_ref();
    origin.map_or_else(|| "names no backup".to_owned(), |origin| format!("comes from {}", origin.name))
}

#[cfg(test)]
#[path = "meeting_tests.rs"]
mod tests;
