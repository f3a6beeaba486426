//! Starts an election once the leader has been silent for the election timeout, and no later.
//!
//! openraft's timer begins only after the leader's *lease*, which is the longest election timeout.
//! No read relies on that lease. So a voter ends it once the leader has been silent for the
//! shortest timeout. The pre-vote and the election are ordinary ones, and openraft's timer repeats
//! them.
//!
//! Silence counts only while this process runs, so no election follows if all members were paused.
//! openraft's timer does count pauses, and the lease stays off for the rest of the term. So this
//! member neither grants pre-votes nor asks for any while its own count trusts the leader.

use std::{
    mem::replace,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use openraft::{
    errors::RaftError,
    raft::{TransferLeaderRequest, VoteRequest, VoteResponse},
};
use openraft_rt::{AsyncRuntime, WatchReceiver};
use parking_lot::Mutex;
use ringfence_replica::Stopping;

use super::{eligibility::Eligibility, ranking::Rank};
use crate::{
    NodeSettings,
    runtime::Runtime,
    types::{TypeConfig, Vote},
};

/// The number of looks at the leader's silence in the shortest timeout.
const LOOKS: u32 = 6;
/// No member has this id, so a transfer to it only ends the lease.
const NOBODY: u64 = 0;

/// Decides when this member stands against a silent leader, and when it lets another one do so.
pub struct SilentLeaderDetector {
    eligibility: Arc<Eligibility>,
    shortest: Duration,
    longest: Duration,
    last_look: Mutex<Option<Look>>,
    /// Holds this member's requests for pre-votes back.
    trusts_leader: Arc<AtomicBool>,
}

#[derive(Clone, Copy)]
struct Look {
    at: Instant,
    vote: Vote,
    /// The leader's silence, without this process's pauses.
    silence: Duration,
    /// Whether this member has stood in this silence.
    has_stood: bool,
}

impl SilentLeaderDetector {
    pub fn new(eligibility: Arc<Eligibility>, settings: &NodeSettings, trusts_leader: Arc<AtomicBool>) -> Self {
        let shortest = Duration::from_millis(settings.election_timeout_ms_min);
        Self { eligibility, shortest, longest: settings.silence_max(), last_look: Mutex::default(), trusts_leader }
    }

    /// Runs until the member stops.
    pub async fn run(self: Arc<Self>, stopping: Stopping) {
        let mut pause = self.pause();
        while stopping.run(Runtime::sleep(pause)).await.is_some() {
            pause = self.pause();
            match self.look().and_then(|look| self.until_own_turn(look)) {
                Some(Duration::ZERO) => self.stand().await,
                left => pause = pause.min(left.unwrap_or(pause)),
            }
        }
    }

    /// Answers a candidate's request for a pre-vote.
    pub async fn pre_vote(
        &self,
        request: VoteRequest<TypeConfig>,
    ) -> Result<VoteResponse<TypeConfig>, RaftError<TypeConfig>> {
        let (raft, candidates_last) = (&self.eligibility.raft, request.last_log_id);
        if !self.misses_leader_too().await {
            let vote = raft.server_metrics().borrow_watched().vote;
            return Ok(VoteResponse::new(vote, raft.data_metrics().borrow_watched().last_log, false));
        }
        let answer = raft.pre_vote(request).await?;
        if answer.last_log_id > candidates_last {
            // That candidate can't have this vote, so this member doesn't wait for its own turn.
            self.stand().await;
        }
        Ok(answer)
    }

    /// Waits until this member has missed its leader for long enough, or hears it. The candidate
    /// may have begun to count a little earlier.
    async fn misses_leader_too(&self) -> bool {
        let mut before = None;
        while let Some(Look { vote, silence, .. }) = self.look() {
            if silence >= self.shortest {
                self.end_lease(vote).await;
                break;
            }
            if Some(silence) <= before.replace(silence) {
                return false;
            }
            Runtime::sleep((self.shortest - silence).min(self.pause())).await;
        }
        true
    }

    /// Asks for pre-votes, if the leader has been silent for the shortest timeout. It does so once
    /// in each silence, because a second round would discard the answers to the first.
    async fn stand(&self) {
        let raft = &self.eligibility.raft;
        let Some(look) = self.look().filter(|look| look.silence >= self.shortest) else { return };
        let is_first = || self.last_look.lock().as_mut().is_some_and(|last| !replace(&mut last.has_stood, true));
        if raft.runtime_config().is_elect_enabled() && is_first() {
            let silent_ms = u64::try_from(look.silence.as_millis()).unwrap_or(u64::MAX);
            tracing::info!(
                leader = look.vote.leader_id.node_id,
                silent_ms,
                "the leader is silent; asking for pre-votes"
            );
            self.end_lease(look.vote).await;
            let _ = raft.trigger().elect(true).await;
        }
    }

    async fn end_lease(&self, vote: Vote) {
        let request = TransferLeaderRequest::<TypeConfig>::new(vote, NOBODY, None);
        let _ = self.eligibility.raft.handle_transfer_leader(request).await;
    }

    /// Returns `None` unless this member follows a leader.
    fn look(&self) -> Option<Look> {
        let (raft, heard) = (&self.eligibility.raft, &self.eligibility.heard);
        let vote = raft.server_metrics().borrow_watched().vote;
        let mut last = self.last_look.lock();
        let (at, leader) = (Instant::now(), vote.leader_id.node_id);
        // A look that comes very late has slept through a pause.
        let ran = |gap: Duration| if gap > self.pause() * 2 { self.pause() } else { gap };
        let before = last.filter(|last| last.vote == vote);
        let silence = before.map_or(Duration::ZERO, |last| last.silence + ran(at - last.at));
        let silence = silence.min(heard.silence_of(leader).unwrap_or(Duration::MAX));
        let has_stood = silence >= self.shortest && before.is_some_and(|before| before.has_stood);
        #[cfg(madsim)]
        ringfence_probes::plant!(StandsOncePerTerm => let has_stood = before.is_some_and(|before| before.has_stood));
        *last = (vote.committed && leader != *raft.node_id()).then_some(Look { at, vote, silence, has_stood });
        self.trusts_leader.store(last.is_some() && silence < self.shortest, Ordering::Release);
        *last
    }

    /// The voters' turns divide the time between the two timeouts. `None` if this member won't
    /// stand.
    fn until_own_turn(&self, Look { vote, silence, .. }: Look) -> Option<Duration> {
        // Most looks end here, and need no ranking.
        if silence < self.shortest {
            return Some(self.shortest - silence);
        }
        let Rank { ahead, among } = self.eligibility.rank(vote.leader_id.node_id)?;
        Some((self.shortest + (self.longest - self.shortest) * ahead / among).saturating_sub(silence))
    }

    fn pause(&self) -> Duration {
        self.shortest / LOOKS
    }
}
