//! Hands leadership to the healthy voter with the highest `leader_priority`.
//!
//! The leader decides, because it outlives a candidate that keeps crashing. Each hand-over doubles
//! the time for which the same candidate must be healthy before the next one.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use futures::future::join_all;
use openraft_rt::{AsyncRuntime, WatchReceiver};
use ringfence_consensus::Admin;
use ringfence_proto::{peer::StatusResponse, v1::MemberStatus};

use crate::{admin::Administrator, network::forward::Forwarder, runtime::Runtime};

/// The pause between two rounds of status requests.
const PAUSE: Duration = Duration::from_secs(2);
/// The consecutive rounds in which a candidate must be healthy. They span 10 s.
const ROUNDS_MIN: u32 = 6;
/// The most doublings, after which a candidate waits for about 50 minutes.
const DOUBLINGS_MAX: u32 = 8;
/// After this long without a hand-over to a candidate, the earlier ones don't count.
const FORGIVEN_AFTER: Duration = Duration::from_secs(2 * 3600);

/// Runs until the member stops.
pub async fn run(administrator: Administrator, priority: u32) {
    let (mut candidates, mut committed) = (Candidates::default(), 0);
    while Runtime::timeout(PAUSE, administrator.stopping.wait()).await.is_err() {
        let answers = ask_voters(&administrator).await;
        let better = answers.iter().filter(|(_, answer)| answer.leader_priority > priority);
        let healthy = better.filter(|(_, answer)| {
            answer.status.as_ref().is_some_and(|status| status.applied_index >= committed && is_well(status, &answers))
        });
        let healthy = healthy.map(|(id, answer)| (answer.leader_priority, *id, answer.start));
        if let Some(id) = candidates.choose(healthy, Instant::now()) {
            tracing::info!(member = id, "the leader hands over to a member with a higher leader_priority");
            if let Err(error) = administrator.admin(Admin::TransferLeader { id }).await {
                tracing::warn!(member = id, %error, "the preferred member didn't take over");
            }
        }
        committed = administrator.raft.data_metrics().borrow_watched().local_committed.map_or(0, |id| id.index);
    }
}

/// Returns the other voters' answers, or none unless this member leads.
async fn ask_voters(administrator: &Administrator) -> BTreeMap<u64, StatusResponse> {
    let Administrator { raft, pool, patience, .. } = administrator;
    if administrator.expect_leader().is_err() {
        return BTreeMap::new();
    }
    let members = raft.server_metrics().borrow_watched().membership_config.clone();
    let (members, others) = (&members, members.voter_ids().filter(|id| id != raft.node_id()).collect::<Vec<_>>());
    let answers = others.into_iter().map(|to| async move {
        let forwarder = Forwarder { pool, to, address: &members.get_node(&to)?.peer, deadline: *patience };
        Some((to, forwarder.ask_status().await.ok()?))
    });
    join_all(answers).await.into_iter().flatten().collect()
}

/// Whether a member is ready, and reaches the voters that the leader reaches.
fn is_well(status: &MemberStatus, reached: &BTreeMap<u64, StatusResponse>) -> bool {
    let linked = status.links.iter().filter(|link| reached.contains_key(&link.to)).count();
    // Simulated members don't measure their links.
    let reaches_all = cfg!(madsim) || linked + 1 == reached.len();
    status.not_ready.is_empty()
        && !status.disk_stalled
        && reaches_all
        && !status.links.iter().any(|link| link.drops_large)
}

/// A member's priority, its id, and the id of its process.
type Candidate = (u32, u64, u64);

#[derive(Default)]
struct Candidates {
    /// The consecutive rounds in which each candidate was healthy.
    rounds: BTreeMap<Candidate, u32>,
    /// The number of hand-overs to each member, and the time of the last.
    handed: BTreeMap<u64, (u32, Instant)>,
}

impl Candidates {
    /// Records one round's healthy candidates, and returns the member that should lead now.
    fn choose(&mut self, healthy: impl Iterator<Item = Candidate>, now: Instant) -> Option<u64> {
        self.rounds = healthy.map(|one| (one, self.rounds.get(&one).map_or(1, |rounds| rounds + 1))).collect();
        self.handed.retain(|_, (_, last)| now - *last < FORGIVEN_AFTER);
        let times = |id| self.handed.get(&id).map_or(0, |(times, _)| *times);
        let (&(_, id, _), _) = self.rounds.iter().rfind(|((_, id, _), rounds)| **rounds >= ROUNDS_MIN << times(*id))?;
        self.handed.insert(id, ((times(id) + 1).min(DOUBLINGS_MAX), now));
        self.rounds.clear();
        Some(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_best_candidate_waits_twice_as_long_after_each_hand_over() {
        let (mut candidates, now) = (Candidates::default(), Instant::now());
        let mut first = |healthy: &[Candidate], now| {
            (1..100).find_map(|round| Some((round, candidates.choose(healthy.iter().copied(), now)?)))
        };
        assert_eq!(first(&[(1, 3, 0), (2, 2, 0)], now), Some((ROUNDS_MIN, 2)));
        assert_eq!(first(&[(2, 2, 0)], now), Some((2 * ROUNDS_MIN, 2)));
        assert_eq!(first(&[(2, 2, 0)], now), Some((4 * ROUNDS_MIN, 2)));
        assert_eq!(first(&[(2, 2, 0)], now + FORGIVEN_AFTER), Some((ROUNDS_MIN, 2)));
    }

    #[test]
    fn a_candidate_that_keeps_restarting_or_failing_never_leads() {
        let (mut candidates, now) = (Candidates::default(), Instant::now());
        for round in 0..100 {
            let (restarting, failing) = ((1, 2, round / 5), (round % 5 > 0).then_some((1, 3, 0)));
            assert_eq!(candidates.choose(failing.into_iter().chain([restarting]), now), None);
        }
    }
}
