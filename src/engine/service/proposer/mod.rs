//! The write path: from a call on any member to the leader's log, and the reply back.
//!
//! [`Proposer`] accepts writes. They wait in a [`queue`], one for each of the [`lanes`], where
//! users take [`turns`]. [`dispatch`] sends them in batches: a leader stamps them with the
//! [`clock`], and a follower forwards them. The leader refuses writes that exceed the [`quota`].
//! The [`leader`] also runs background tasks, and [`renewals`] are batched before they are queued.
//! [`ringfence_consensus`] is the interface to raft.
//!
//! Invariants: a write is resent only if it certainly wasn't applied or if it is idempotent; each
//! call gets exactly one answer; nothing is stamped before the leader has started its term's clock.

mod acknowledged;
mod clock;
mod consensus_slot;
mod dispatch;
mod errors;
#[cfg(test)]
pub(crate) mod fake;
mod group;
mod history;
mod inner;
mod lanes;
mod leader;
mod queue;
mod quota;
mod renewals;
#[cfg(test)]
mod renewals_tests;
#[cfg(test)]
mod tests;
mod turns;
#[cfg(test)]
mod turns_tests;

use std::sync::{Arc, OnceLock};

use parking_lot::RwLock;
use ringfence_consensus::Consensus;
use ringfence_core::{Refusal, Reply, Request, SessionId};
use ringfence_replica::{Replica, Stopping};
use tokio::sync::Notify;

pub(crate) use self::acknowledged::Acknowledged;
pub use self::{
    clock::wall_ms,
    consensus_slot::ConsensusSlot,
    errors::WriteError,
    group::{PATIENCE, Replies},
    renewals::Renewed,
};
use self::{dispatch::submit, group::Origin, inner::Inner, lanes::Lanes, quota::Quota, renewals::Renewals};
#[cfg(not(madsim))]
use crate::slow::SlowLog;
use crate::{
    state_bound::StateBound,
    trace::{Trace, TraceSpan},
};

/// Proposes writes. Clones share their state.
#[derive(Clone)]
pub struct Proposer {
    inner: Arc<Inner>,
    renewals: Arc<Renewals>,
    /// Set by `hold_writes`. Clients' writes then wait until this signal is raised.
    opening: Arc<OnceLock<Stopping>>,
}

impl Proposer {
    /// Creates a proposer without a node: writes fail with [`WriteError::NoLeader`] until
    /// [`Proposer::start`]. As the leader it compacts history beyond `history_bytes_max`, and keeps
    /// the state within `bound`.
    pub fn new(replica: Arc<Replica>, stopping: Stopping, history_bytes_max: u64, bound: StateBound) -> Self {
        Self {
            inner: Arc::new(Inner {
                quota: Quota::new(replica.clone(), bound),
                replica,
                stopping,
                consensus: ConsensusSlot::default(),
                acknowledged: Arc::default(),
                lanes: Lanes::default(),
                clock: RwLock::default(),
                clock_started: Notify::new(),
                history_bytes_max,
                #[cfg(not(madsim))]
                slow: Arc::default(),
            }),
            renewals: Arc::default(),
            opening: Arc::default(),
        }
    }

    /// Starts the background tasks, which run until the server stops. Call it once, within the
    /// runtime.
    pub fn start(&self, node: Arc<dyn Consensus>) {
        self.inner.consensus.set(node.clone());
        tokio::spawn(leader::run(self.inner.clone(), node));
        tokio::spawn(renewals::run(self.inner.clone(), self.renewals.clone()));
    }

    /// Logs writes and reads that take longer than this. 0 turns that off.
    #[cfg(not(madsim))]
    pub fn log_slower_than_ms(&self, limit_ms: u64) {
        self.inner.slow.set_limit_ms(limit_ms);
    }

    /// The slow-request log, for the reader.
    #[cfg(not(madsim))]
    pub(crate) fn slow_log(&self) -> Arc<SlowLog> {
        self.inner.slow.clone()
    }

    /// Holds clients' writes back until the returned signal is raised.
    pub(crate) fn hold_writes(&self) -> Stopping {
        self.opening.get_or_init(Stopping::new).clone()
    }

    /// The writes that this member has acknowledged, for the reader.
    pub(crate) fn acknowledged(&self) -> Arc<Acknowledged> {
        self.inner.acknowledged.clone()
    }

    /// The consensus slot, for the reader.
    pub fn consensus(&self) -> ConsensusSlot {
        self.inner.consensus.clone()
    }

    /// Proposes these requests in order in one entry, and waits until the leader has applied them.
    /// Returns one reply for each.
    ///
    /// It waits up to [`PATIENCE`] for a leader, plus raft's own timeout for a quorum. Dropping the
    /// future doesn't cancel the requests.
    ///
    /// # Errors
    /// See [`WriteError`], which says whether they may have been applied.
    pub async fn propose(&self, requests: Vec<Request>) -> Result<Replies, WriteError> {
        submit(&self.inner, requests, Origin::ANONYMOUS, Vec::new()).await
    }

    /// Proposes one request through [`Proposer::propose`], and returns its reply.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn propose_one(&self, request: Request) -> Result<Result<Reply, Refusal>, WriteError> {
        let mut replies = self.propose(vec![request]).await?;
        replies.pop().ok_or(WriteError::Unknown)
    }

    /// Proposes requests like [`Proposer::propose`], but in this user's line of the queue, so that
    /// users take turns.
    pub(crate) async fn propose_for(
        &self,
        user: &str,
        trace: Option<Trace>,
        requests: Vec<Request>,
    ) -> Result<Replies, WriteError> {
        if let Some(opening) = self.opening.get().filter(|opening| !opening.is_stopping()) {
            Box::pin(tokio::time::timeout(PATIENCE, opening.wait())).await.map_err(|_| WriteError::NoLeader)?;
        }
        submit(&self.inner, requests, Origin::Principal(user.to_owned()), spans(trace)).await
    }

    /// Proposes requests like [`Proposer::propose`], but fails instead of forwarding them if this
    /// node isn't the leader.
    pub(crate) async fn propose_here(&self, requests: Vec<Request>) -> Result<Replies, WriteError> {
        self.propose_forwarded(requests, &[]).await
    }

    /// Proposes requests that another member has forwarded, and records spans in their `traces`.
    /// Fails if this node isn't the leader.
    pub(crate) async fn propose_forwarded(
        &self,
        requests: Vec<Request>,
        traces: &[String],
    ) -> Result<Replies, WriteError> {
        let spans = spans(traces.iter().filter_map(|trace| Trace::of_header(trace)));
        submit(&self.inner, requests, Origin::Members, spans).await
    }

    /// Renews these sessions, in a batch with other renewals. `rules` is the revision of the access
    /// rules that allowed it, or 0 without rules. Cancel safe, but the renewal may still be
    /// applied.
    ///
    /// # Errors
    /// See [`WriteError`]. After [`WriteError::Unknown`] the sessions' state is unknown: retry.
    pub async fn renew(&self, ids: Vec<SessionId>, rules: u64) -> Result<Result<Renewed, Refusal>, WriteError> {
        if self.inner.stopping.is_stopping() {
            return Err(WriteError::Stopping);
        }
        self.renewals.renew(ids, rules).await
    }
}

/// Starts a write span in each of these traces.
fn spans(traces: impl IntoIterator<Item = Trace>) -> Vec<TraceSpan> {
    traces.into_iter().filter_map(|trace| trace.span(std::time::Instant::now())).collect()
}
