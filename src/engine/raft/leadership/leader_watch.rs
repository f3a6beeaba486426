//! Distinguishes a member that is cut off from one that merely waits for an election.
//!
//! During an election, requests should wait, because they will succeed shortly. On a member that is
//! cut off, requests should fail at once, so that clients switch to another member before their
//! leases expire. In both cases the member hears nothing from a leader, so it asks the other
//! voters:
//!
//! - If a majority answers and no voter has a leader, an election is in progress.
//! - If no majority answers, or a voter has a leader, this member is cut off.
//! - If a voter has a leader and doesn't list this member, this member was removed.
//!
//! A member also counts as cut off if it hears its leader but can't call it, because the member
//! then can't forward requests. The same holds if its leader has lost the majority, for example
//! when a partition separates the two from the other three of five members. On a leader,
//! [`crate::leadership::quorum`] detects the loss of the majority.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use futures::future::{join, join_all};
use openraft::ServerState;
use openraft_rt::{AsyncRuntime, WatchReceiver};
use ringfence_proto::v1::MemberStatus;
use ringfence_replica::Stopping;

use crate::network::{
    forward::Forwarder,
    leader_contact::{Isolation, LeaderContact},
    peers::Peers,
    pool::Pool,
};
use crate::{
    handle::{Raft, membership, peer_address},
    majority::has_majorities,
    runtime::Runtime,
};

/// The pause between two checks while this member has a leader.
const CHECK_EVERY: Duration = Duration::from_millis(125);
/// The pause between two status requests to a leader that answers.
const PROBE_EVERY: Duration = Duration::from_millis(375);
/// The shortest and longest duration of one round of status requests. Within these limits, a round
/// lasts as long as the longest election timeout.
const ROUND_MIN: Duration = Duration::from_millis(500);
const ROUND_MAX: Duration = Duration::from_secs(1);
/// The number of consecutive rounds of status requests that must find this member cut off. One
/// round isn't enough: this process may have been paused during it, or the other voters may not
/// have noticed the leader's silence yet.
const ROUNDS_CUT_OFF: u32 = 2;
/// After this many election timeouts without a leader, requests stop waiting for one.
const ELECTION_TIMEOUTS_MAX: u32 = 10;
/// How long requests wait for a leader after this member starts. The other members may start a
/// little later.
const START_GRACE: Duration = Duration::from_secs(5);

/// Keeps a [`LeaderContact`] current.
pub struct LeaderWatch {
    /// This member's Raft instance.
    pub raft: Raft,
    /// The connections to the other members.
    pub pool: Pool,
    /// The record that this task updates.
    pub heard: LeaderContact,
    /// The members that don't answer.
    pub peers: Peers,
    /// The longest election timeout. A leader that is silent for this long counts as gone.
    pub silence: Duration,
}

/// The newest membership configuration that this member knows.
struct Configuration {
    own: u64,
    index: u64,
    is_member: bool,
    /// The voters. There are two sets during a membership change (joint consensus), and none while
    /// the disk is empty.
    voters: Vec<BTreeSet<u64>>,
}

/// The conclusion from the other voters' answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Finding {
    Election,
    CutOff,
    Removed,
}

impl LeaderWatch {
    /// Runs until the member stops.
    pub async fn run(self, stopping: Stopping) {
        let expire = async {
            loop {
                Runtime::sleep(self.heard.expire(self.silence)).await;
            }
        };
        tokio::select! {
            biased;
            () = stopping.wait() => {}
            () = expire => {}
            () = self.check_forever() => {}
        }
    }

    /// Keeps checking whether this member is cut off. Never returns.
    async fn check_forever(&self) {
        let mut grace_until = Instant::now() + START_GRACE;
        loop {
            let Some(leader) = self.leader() else {
                self.await_leader(grace_until).await;
                Runtime::sleep(CHECK_EVERY).await;
                continue;
            };
            self.report(None);
            tokio::select! {
                biased;
                () = self.until(|now| now != Some(leader)) => {}
                () = self.probe(leader), if leader != *self.raft.node_id() => {}
            }
            grace_until = Instant::now();
        }
    }

    /// Returns the leader that raft reports, if that leader is this member or its messages still
    /// arrive.
    fn leader(&self) -> Option<u64> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let leads = metrics.state == ServerState::Leader;
        metrics.current_leader.filter(|leader| leads || self.heard.hears(*leader))
    }

    /// Keeps asking `leader` for its status, to learn whether this member can call it and whether
    /// it has a majority. Never returns.
    async fn probe(&self, leader: u64) {
        let (round, mut failures) = (self.round(), 0);
        loop {
            let began = Instant::now();
            let Some(status) = self.ask(leader, round).await else {
                Runtime::sleep(round.saturating_sub(began.elapsed())).await;
                // A leader that has also stopped sending is dead or paused. An election follows
                // then, and requests should wait for it.
                let is_heard = self.heard.silence().is_some_and(|(last, silence)| last == leader && silence < round);
                failures += u32::from(is_heard);
                if failures >= ROUNDS_CUT_OFF {
                    self.report(Some(Isolation::Unreachable(leader)));
                }
                continue;
            };
            failures = 0;
            self.heard.note_last_index(leader, status.last_log_index);
            let Configuration { own, voters, .. } = self.configuration();
            let is_in_minority = status.cut_off && !has_majorities(&[own, leader].into(), &voters);
            self.report(is_in_minority.then_some(Isolation::InMinorityWith(leader)));
            Runtime::sleep(if is_in_minority { CHECK_EVERY } else { PROBE_EVERY }).await;
        }
    }

    /// The duration of one round of status requests.
    fn round(&self) -> Duration {
        self.silence.clamp(ROUND_MIN, ROUND_MAX)
    }

    /// Repeatedly asks the other voters for their status, until this member has a leader.
    async fn await_leader(&self, grace_until: Instant) {
        let round = self.round();
        let (mut rounds_cut_off, mut election_began, mut is_removed) = (0, Instant::now(), false);
        loop {
            let configuration = self.configuration();
            if configuration.voters.iter().all(BTreeSet::is_empty) {
                return;
            }
            let others: BTreeSet<u64> = configuration.voters.iter().flatten().copied().collect();
            let others = others.into_iter().filter(|id| *id != configuration.own);
            let asked = join_all(others.map(|id| async move { Some((id, self.ask(id, round).await?)) }));
            let (answers, ()) = tokio::select! {
                biased;
                () = self.until(|leader| leader.is_some()) => return,
                answered = join(asked, Runtime::sleep(round)) => answered,
            };
            let finding = configuration.classify(&answers.into_iter().flatten().collect::<Vec<_>>());
            is_removed |= finding == Finding::Removed;
            if finding == Finding::Election {
                rounds_cut_off = 0;
            } else {
                (rounds_cut_off, election_began) = (rounds_cut_off + 1, Instant::now());
            }
            let is_cut_off =
                rounds_cut_off >= ROUNDS_CUT_OFF || election_began.elapsed() >= self.silence * ELECTION_TIMEOUTS_MAX;
            let unheard = (is_cut_off && Instant::now() >= grace_until).then_some(Isolation::Unheard);
            self.report(if is_removed { Some(Isolation::Removed) } else { unheard });
        }
    }

    /// Waits until this member's leader, or the lack of one, meets a condition.
    async fn until(&self, is_met: impl Fn(Option<u64>) -> bool) {
        while !is_met(self.leader()) {
            Runtime::sleep(CHECK_EVERY).await;
        }
    }

    fn configuration(&self) -> Configuration {
        let (own, stored) = (*self.raft.node_id(), membership(&self.raft));
        Configuration {
            own,
            index: stored.log_id().as_ref().map_or(0, |id| id.index),
            is_member: stored.get_node(&own).is_some(),
            voters: stored.membership().get_joint_config().clone(),
        }
    }

    async fn ask(&self, id: u64, deadline: Duration) -> Option<MemberStatus> {
        let address = peer_address(&self.raft, id)?;
        let status = Forwarder { pool: &self.pool, to: id, address: &address, deadline }.status().await.ok();
        self.peers.note(id, status.is_some(), Instant::now());
        status
    }

    fn report(&self, isolation: Option<Isolation>) {
        #[cfg(madsim)]
        match isolation {
            Some(Isolation::Unreachable(_)) if ringfence_probes::plant!(MutedFollowerStaysReady) => return,
            Some(Isolation::InMinorityWith(_)) if ringfence_probes::plant!(MinorityFollowerStaysReady) => return,
            _ => {}
        }
        if !self.heard.isolate(isolation) {
            return;
        }
        match isolation {
            None => tracing::info!("this member reaches its cluster again"),
            Some(Isolation::Unheard) => {
                tracing::warn!("this member hears no leader: it refuses writes and fresh reads until it does");
            }
            Some(Isolation::Unreachable(leader)) => tracing::warn!(
                leader,
                "this member hears its leader but can't connect to the leader's peer port: it refuses writes and \
                 fresh reads until it can"
            ),
            Some(Isolation::InMinorityWith(leader)) => tracing::warn!(
                leader,
                "this member's leader has lost its majority: the member refuses writes and fresh reads until it \
                 has a leader with a majority"
            ),
            Some(Isolation::Removed) => tracing::warn!("{}", ringfence_consensus::REMOVED),
        }
    }
}

impl Configuration {
    fn classify(&self, answers: &[(u64, MemberStatus)]) -> Finding {
        // A voter that doesn't list this member may simply lag, and not know yet that this member
        // was added. So believe the voter only if it has committed the configuration that this
        // member has. Older versions list no members at all.
        let omits_this_member = |status: &MemberStatus| {
            status.leader != 0
                && status.committed_index >= self.index
                && !status.member_ids.is_empty()
                && !status.member_ids.contains(&self.own)
        };
        if !self.is_member || answers.iter().any(|(_, status)| omits_this_member(status)) {
            return Finding::Removed;
        }
        let voting = answers.iter().filter(|(_, status)| status.waits_for.is_empty()).map(|(id, _)| *id);
        let can_elect = has_majorities(&voting.chain([self.own]).collect(), &self.voters);
        let is_led = answers.iter().any(|(_, status)| status.leader != 0);
        if can_elect && !is_led { Finding::Election } else { Finding::CutOff }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_distinguish_an_election_from_isolation_and_removal() {
        let own = Configuration { own: 1, index: 10, is_member: true, voters: vec![BTreeSet::from([1, 2, 3])] };
        let says = |leader, committed_index, ids: &[u64]| {
            [(2, MemberStatus { leader, committed_index, member_ids: ids.to_vec(), ..MemberStatus::default() })]
        };
        assert_eq!(own.classify(&says(0, 20, &[1, 2, 3])), Finding::Election);
        assert_eq!(own.classify(&[]), Finding::CutOff);
        assert_eq!(own.classify(&says(3, 20, &[1, 2, 3])), Finding::CutOff);
        assert_eq!(own.classify(&says(3, 20, &[2, 3])), Finding::Removed);
        assert_eq!(own.classify(&says(3, 9, &[2, 3])), Finding::CutOff, "it hasn't heard of this member yet");
        assert_eq!(own.classify(&says(3, 20, &[])), Finding::CutOff, "it is of an earlier version");
        let empty = MemberStatus { waits_for: "its disk is empty".to_owned(), ..MemberStatus::default() };
        assert_eq!(own.classify(&[(2, empty)]), Finding::CutOff, "it can't vote");
        assert_eq!(Configuration { is_member: false, ..own }.classify(&[]), Finding::Removed);
    }
}
