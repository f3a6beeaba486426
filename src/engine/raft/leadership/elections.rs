//! Brings the policy the signs of an election, and makes openraft hold the elections that the
//! policy decides on.
//!
//! openraft's own timer begins only after the leader's *lease*: the longest election timeout, in
//! which a voter elects nobody else. No read relies on that lease, so this member may end it early.
//! A leader that was alive after all sees the newer term, and steps down.
//!
//! openraft's timer repeats a failed election. It also counts pauses, and the lease stays off for
//! the rest of the term. So this member neither grants pre-votes nor asks for any while the policy
//! hears the leader.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Instant,
};

use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use openraft::{
    errors::RaftError,
    raft::{VoteRequest, VoteResponse},
};
use openraft_rt::{AsyncRuntime, WatchReceiver};
use tokio::sync::{mpsc, oneshot};

use super::{
    policy::{Cause, Decisions, Own, Sign, Trust},
    timeouts::Timeouts,
};
use crate::{
    forged,
    handle::{Raft, peer_address},
    network::pool::Pool,
    runtime::Runtime,
    types::{LeaderId, TypeConfig},
};

/// A dying process may close its connections a little before its port.
const PROBES: u32 = 8;

enum Notice {
    /// The replication stream of the leader with this id has ended.
    StreamEnded(u64),
    /// A candidate waits to learn whether this member misses its leader too.
    PreVote(oneshot::Sender<Trust>),
    Sign(Sign),
}

/// The peer port's part in elections.
#[derive(Clone)]
pub struct Voter {
    raft: Raft,
    notices: mpsc::UnboundedSender<Notice>,
}

impl Voter {
    pub fn stream_ended(&self, leader: u64) {
        let _ = self.notices.send(Notice::StreamEnded(leader));
    }

    /// Answers a candidate's request for a pre-vote. The candidate may have begun to count a little
    /// earlier, so this waits until the member misses its leader too, or hears it.
    pub async fn pre_vote(
        &self,
        request: VoteRequest<TypeConfig>,
    ) -> Result<VoteResponse<TypeConfig>, RaftError<TypeConfig>> {
        let (raft, candidates_last) = (&self.raft, request.last_log_id);
        let (question, trust) = oneshot::channel();
        let _ = self.notices.send(Notice::PreVote(question));
        match trust.await.unwrap_or_default() {
            Trust::Hears => return Ok(forged::refuse_pre_vote(raft)),
            Trust::Misses(leader) => forged::end_lease(raft, leader).await,
            Trust::NoLeader => {}
        }
        let answer = raft.pre_vote(request).await?;
        if answer.last_log_id > candidates_last {
            let _ = self.notices.send(Notice::Sign(Sign::WeakerCandidate));
        }
        Ok(answer)
    }
}

/// The driver's part in elections.
pub struct Elections {
    raft: Raft,
    pool: Pool,
    notices: mpsc::UnboundedReceiver<Notice>,
    /// Holds this member's requests for pre-votes back.
    trusts_leader: Arc<AtomicBool>,
    /// The candidates that wait for an answer, and when each one asked.
    candidates: Vec<(Instant, oneshot::Sender<Trust>)>,
    /// At most one probe of the leader's port.
    probing: FuturesUnordered<BoxFuture<'static, Option<Sign>>>,
}

impl Elections {
    pub fn new(raft: Raft, pool: Pool, trusts_leader: Arc<AtomicBool>) -> (Self, Voter) {
        let (sender, notices) = mpsc::unbounded_channel();
        let voter = Voter { raft: raft.clone(), notices: sender };
        (Self { raft, pool, notices, trusts_leader, candidates: Vec::new(), probing: FuturesUnordered::new() }, voter)
    }

    /// Waits for an event that needs a step of the policy. Cancel safe.
    pub async fn next_sign(&mut self, timeouts: Timeouts) -> Option<Sign> {
        let notice = tokio::select! {
            biased;
            Some(sign) = self.probing.next() => return sign,
            Some(notice) = self.notices.recv() => notice,
            else => std::future::pending().await,
        };
        match notice {
            Notice::StreamEnded(leader) => self.probe(leader, timeouts),
            Notice::PreVote(question) => self.candidates.push((Instant::now(), question)),
            Notice::Sign(sign) => return Some(sign),
        }
        None
    }

    fn probe(&mut self, id: u64, timeouts: Timeouts) {
        let leader = followed(&self.raft).filter(|leader| leader.node_id == id && self.probing.is_empty());
        let (Some(leader), Some(address)) = (leader, peer_address(&self.raft, id)) else { return };
        tracing::debug!(leader = id, "the leader's stream broke off; probing its port");
        let pool = self.pool.clone();
        let probing = async move {
            for _ in 0..PROBES {
                if pool.is_closed(&address).await {
                    return Some(Sign::PortClosed(leader));
                }
                Runtime::sleep(timeouts.probe).await;
            }
            tracing::debug!(leader = id, "the leader's port is open");
            None
        };
        self.probing.push(probing.boxed());
    }

    pub fn carry_out(&mut self, now: Instant, own: &Own, decisions: &Decisions) {
        let trust = decisions.trust;
        self.trusts_leader.store(trust == Trust::Hears, Ordering::Release);
        let is_heard_since = |asked: Instant| own.last_heard.is_some_and(|silence| silence < now - asked);
        for (_, question) in
            self.candidates.extract_if(.., |(asked, _)| trust != Trust::Hears || is_heard_since(*asked))
        {
            let _ = question.send(trust);
        }
        if let Some((leader, cause)) = decisions.stands {
            // A stalled raft mustn't hold the driver up.
            Runtime::spawn(stand(self.raft.clone(), leader, cause));
        }
    }
}

/// The other member that leads according to this member's vote, whether or not it is heard.
pub fn followed(raft: &Raft) -> Option<LeaderId> {
    let vote = raft.server_metrics().borrow_watched().vote;
    Some(vote.leader_id).filter(|leader| vote.committed && leader.node_id != *raft.node_id())
}

/// If this member can't stand after all, openraft's timer is the fallback.
async fn stand(raft: Raft, leader: LeaderId, cause: Cause) {
    match cause {
        Cause::Dead => {
            tracing::info!(leader = leader.node_id, "the leader's port is closed; standing for election");
            forged::succeed(&raft, leader).await;
        }
        Cause::Silent(silence) => {
            let silent_ms = u64::try_from(silence.as_millis()).unwrap_or(u64::MAX);
            tracing::info!(leader = leader.node_id, silent_ms, "the leader is silent; asking for pre-votes");
            forged::end_lease(&raft, leader).await;
            let _ = raft.trigger().elect(true).await;
        }
    }
}
