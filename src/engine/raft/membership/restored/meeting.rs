//! Asks the listed members what they hold, until this member takes part in a cluster.
//!
//! A member changes its pledge under one lock, and stores it before any other member hears of it.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use futures::future::join_all;
use openraft_rt::AsyncRuntime;
use ringfence_consensus::Member;
use ringfence_proto::{
    peer::Standing,
    storage::{Origin, Pledge},
};

use super::choice::{self, Next, Round};
use crate::{
    alarms::named,
    membership::{participation::Stage, parts::Parts},
    runtime::Runtime,
    storage::identity::random_id,
};

/// The pause between two rounds of calls.
const PAUSE: Duration = Duration::from_millis(200);
/// A member that waits for others reports that only after this time. Until then clients wait for
/// it, as during any normal start.
const QUIET_FOR: Duration = Duration::from_secs(5);

/// Finds the other restored members.
pub struct Meeting {
    parts: Arc<Parts>,
    /// The initial members from the settings. A member with an empty disk knows only these.
    pub founders: OnceLock<Vec<Member>>,
}

impl Meeting {
    pub fn new(parts: Arc<Parts>) -> Self {
        Self { parts, founders: OnceLock::new() }
    }

    /// The initial members from the settings.
    pub fn founders(&self) -> &[Member] {
        self.founders.get().map_or(&[], Vec::as_slice)
    }

    /// Gives the caller this member's pledge if it may have it, and returns this member's standing.
    pub async fn answer(&self, caller: u64, asked: &Standing) -> io::Result<Standing> {
        let _entering = self.parts.participation.entering().await;
        if let Some(pledge) = choice::pledge_to(self.parts.settings.id, &self.standing().await, caller, asked) {
            self.store(Some(pledge.clone())).await?;
        }
        Ok(self.standing().await)
    }

    /// Runs until this member takes part, or the node stops.
    pub async fn run(self: Arc<Self>) {
        // A failed write stops the node.
        self.parts.stopping.run(self.meet()).await;
    }

    async fn meet(&self) -> io::Result<()> {
        let began = Instant::now();
        loop {
            let own = self.standing().await;
            match own.stage() {
                Stage::Quarantined => return Ok(()),
                Stage::TakesPart => {
                    self.parts.eligibility.allow_elections();
                    return Ok(());
                }
                Stage::Blank | Stage::Founding if own.pledge.is_none() => {}
                Stage::Blank | Stage::Founding | Stage::Restored => {
                    // Take the time first, so that a pause of this process doesn't count as
                    // silence.
                    let waited = began.elapsed();
                    self.decide(&own, &self.ask_all(&own).await, waited).await?;
                }
            }
            if self.standing().await == own {
                Runtime::sleep(PAUSE).await;
            }
        }
    }

    async fn standing(&self) -> Standing {
        let Parts { participation, disk, .. } = &*self.parts;
        let pledge = disk.identity.get().await.pledge;
        // A restored member knows no instance.
        Standing { stage: participation.stage_for(0).into(), origin: participation.origin(), pledge }
    }

    /// Changes this member's pledge. The change is durable when this returns.
    async fn store(&self, pledge: Option<Pledge>) -> io::Result<()> {
        self.parts.disk.identity.change(|identity| identity.pledge = pledge).await
    }

    /// The peer addresses of the other members that the restore or the settings list. A member that
    /// joins lists none, but still asks its candidate.
    fn others(&self, own: &Standing) -> BTreeMap<u64, String> {
        let candidate = own.pledge.iter().map(|pledge| (pledge.candidate, pledge.peer_address.clone()));
        let listed = self.parts.administrator.members().into_iter().chain(self.founders().iter().cloned());
        let all = candidate.chain(listed.map(|member| (member.id, member.peer_address)));
        all.filter(|(id, _)| *id != self.parts.settings.id).collect()
    }

    /// Calls all other members.
    async fn ask_all(&self, own: &Standing) -> Round {
        let ask = async |(to, address): (u64, String)| (to, self.parts.call(to, &address).meet(own.clone()).await);
        let mut round = Round::default();
        for (member, answer) in join_all(self.others(own).into_iter().map(ask)).await {
            match answer {
                Some(standing) => drop(round.answers.insert(member, standing)),
                None => round.silent.push(member),
            }
        }
        round
    }

    /// Takes the next step after a round, which this member has begun with the standing `own`.
    async fn decide(&self, own: &Standing, round: &Round, waited: Duration) -> io::Result<()> {
        let Parts { participation, settings, .. } = &*self.parts;
        let _entering = participation.entering().await;
        if self.standing().await != *own {
            return Ok(());
        }
        let origin = own.origin.clone().filter(|_| own.stage() == Stage::Restored);
        if let Some(origin) = origin.clone().filter(|origin| !origin.has_seen_cluster && round.proves_cluster()) {
            return participation.set_origin(Some(Origin { has_seen_cluster: true, ..origin })).await;
        }
        if own.pledge.as_ref().is_some_and(|pledge| choice::drops(settings.id, pledge, round)) {
            return self.store(None).await;
        }
        let Some(origin) = origin else { return Ok(()) };
        match (choice::next(settings.id, &origin, own.pledge.as_ref(), round), &own.pledge) {
            (Next::Stand, _) => {
                let peer_address = settings.peer_address.clone();
                self.store(Some(Pledge { candidate: settings.id, founding: random_id(), peer_address })).await?;
            }
            (Next::FoundLater, _) if waited < settings.listens_before_founding => {}
            (Next::Found | Next::FoundLater, Some(pledge)) => {
                participation
                    .found_restored(Origin { founding: pledge.founding, has_seen_cluster: true, ..origin })
                    .await?;
                tracing::info!(silent = ?round.silent, "this member has founded the restored cluster");
            }
            (next, _) => {
                if let Some(sentence) = waits_for(&next, &origin, round, waited) {
                    participation.set_waits_for(sentence);
                }
            }
        }
        Ok(())
    }
}

/// Says why a restored member waits, unless a normal start may take this long too.
fn waits_for(next: &Next, own: &Origin, round: &Round, waited: Duration) -> Option<String> {
    const AGAIN: &str = "empty all data directories, and restore again";
    let silent = named(&round.silent);
    Some(match next {
        Next::Stand | Next::Found | Next::FoundLater => return None,
        Next::Follow(_) | Next::AwaitMajority if waited < QUIET_FOR => return None,
        Next::Follow(other) if round.answers.contains_key(other) => format!(
            "this member was restored from the same backup as member {other}, and waits to join its cluster. Run `ringfence \
             cluster add` if that cluster doesn't list this member"
        ),
        Next::Follow(other) => format!(
            "this member was restored, and waits to join the cluster of member {other}, which doesn't answer. Start it, and \
             open its peer port. If it is gone for good, {AGAIN}"
        ),
        Next::AwaitMajority if round.silent.is_empty() => {
            "this member was restored, and waits for a majority of the listed members to join it. Their logs say what they \
             wait for"
                .to_owned()
        }
        Next::AwaitMajority => format!(
            "this member was restored, and waits for a majority of the listed members, but gets no answer from {silent}. \
             Start them, and open their peer ports. If they are gone for good, {AGAIN} with only the remaining ones in members"
        ),
        Next::Refuse(other) => format!(
            "this member refuses to serve a different backup: it was restored from {}, but the cluster of member {other} {}. \
             Stop the members with the wrong data, move their data directories away, and start them again",
            own.name,
            source(&round.answers[other])
        ),
        Next::AwaitCluster => format!(
            "this member was restored, but its cluster was already founded{}. If that cluster is gone for good, {AGAIN}",
            if round.silent.is_empty() { String::new() } else { format!(": start {silent}") }
        ),
    })
}

/// Completes a sentence about a member's cluster.
fn source(standing: &Standing) -> String {
    let origin = standing.origin.as_ref();
    origin.map_or_else(|| "names no backup".to_owned(), |origin| format!("comes from {}", origin.name))
}

#[cfg(test)]
#[path = "meeting_tests.rs"]
mod tests;
