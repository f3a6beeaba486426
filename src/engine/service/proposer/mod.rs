//! The write path. It carries a write from any member to the leader's log, and brings the reply
//! back.
//!
//! [`Proposer`] accepts writes, and [`queueing`] orders them by kind and user. [`dispatch`] sends
//! the queued writes in batches: a leader stamps each [`batch`] with the [`clock`], and a follower
//! forwards it to the leader. [`renewals`] batches session renewals before they are queued, and
//! [`leader`] runs the leader's background tasks. [`ringfence_consensus`] is the interface to raft.
//!
//! Invariants:
//!
//! - A write is resent only if it certainly wasn't applied, or if it is idempotent. [`batch`] has
//!   the rules.
//! - Each call gets exactly one answer.
//! - No batch is stamped before the leader has started the clock for its term.

mod acknowledged;
mod batch;
mod clock;
mod compaction;
mod consensus_slot;
mod dispatch;
mod errors;
mod flights;
mod group;
mod inner;
mod interest;
mod leader;
#[cfg(madsim)]
mod mistakes;
#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod patience_tests;
mod pauses;
pub mod queueing;
mod renewals;
#[cfg(test)]
mod renewals_tests;
#[cfg(test)]
mod tests;
pub(crate) mod withdrawals;

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use parking_lot::RwLock;
use ringfence_consensus::{Consensus, Ticket};
use ringfence_core::{Refusal, Reply, Request, SessionId};
use ringfence_replica::{Replica, Stopping};
use tokio::sync::Notify;

pub(crate) use self::{
    acknowledged::Acknowledged,
    pauses::Pauses,
    renewals::{Urgency, WINDOW_MS_MAX},
};
pub use self::{
    clock::wall_ms, consensus_slot::ConsensusSlot, errors::WriteError, group::Replies, interest::Interest,
    renewals::Renewed,
};
use self::{
    dispatch::submit,
    group::Origin,
    inner::Inner,
    queueing::{lanes::Lanes, quota::Quota},
    renewals::Renewals,
};
pub use crate::limits::patience::{PATIENCE, Patience};
use crate::{
    limits::state_bound::StateBound,
    telemetry::trace::{Trace, spans},
};

/// Proposes writes. Clones share their state.
#[derive(Clone)]
pub struct Proposer {
    pub(crate) inner: Arc<Inner>,
    renewals: Arc<Renewals>,
}

impl Proposer {
    /// Creates a proposer that has no consensus node yet: writes fail with [`WriteError::NoLeader`]
    /// until [`Proposer::start`] is called. While this member leads, the proposer compacts history
    /// that exceeds `history_bytes_max`, and keeps the state within `bound`.
    pub fn new(replica: Arc<Replica>, stopping: Stopping, history_bytes_max: u64, bound: StateBound) -> Self {
        Self {
            inner: Arc::new(Inner {
                quota: Quota::new(replica.clone(), bound),
                replica,
                stopping,
                consensus: ConsensusSlot::default(),
                acknowledged: Arc::default(),
                lanes: Lanes::default(),
                pending_keys: Default::default(),
                pauses: Arc::default(),
                clock: RwLock::default(),
                clock_started: Notify::new(),
                history_bytes_max,
                slow: Arc::default(),
                opening: OnceLock::new(),
            }),
            renewals: Arc::default(),
        }
    }

    /// Starts the background tasks, which run until the server stops. Call this once, inside a
    /// tokio runtime.
    pub fn start(&self, node: Arc<dyn Consensus>) {
        self.inner.consensus.set(&node);
        for kind in queueing::lanes::Kind::ALL {
            ringfence_replica::raft_thread::spawn(dispatch::run(self.inner.clone(), node.clone(), kind));
        }
        // On another thread than `apply`, this task can tell a slow entry from a pause.
        ringfence_replica::spawn(leader::run(self.inner.clone(), node));
        ringfence_replica::spawn(renewals::run(self.inner.clone(), self.renewals.clone()));
        let inner = self.inner.clone();
        ringfence_replica::spawn(async move { inner.stopping.run(inner.pauses.watch()).await });
    }

    /// Makes the server log writes and reads that take longer than `limit_ms`. A limit of 0 turns
    /// the logging off.
    pub fn log_slower_than_ms(&self, limit_ms: u64) {
        self.inner.slow.set_limit_ms(limit_ms);
    }

    /// Holds clients' writes back until the returned signal is raised.
    pub(crate) fn hold_writes(&self) -> Stopping {
        self.inner.opening.get_or_init(Stopping::new).clone()
    }

    /// Waits until clients' writes are no longer held back.
    pub(crate) async fn opened(&self) -> Result<(), WriteError> {
        let Some(opening) = self.inner.pending_opening() else { return Ok(()) };
        Box::pin(tokio::time::timeout(PATIENCE, opening.wait())).await.map_err(|_| WriteError::NoLeader)
    }

    /// Returns the consensus slot, which the reader shares.
    pub fn consensus(&self) -> ConsensusSlot {
        self.inner.consensus.clone()
    }

    /// Proposes these requests in order in one entry, and waits until the leader or this member has
    /// applied them. Returns one reply for each request.
    ///
    /// The call waits up to [`PATIENCE`] for a leader, plus raft's own timeout for a quorum.
    /// Dropping the future cancels the requests, unless they have been sent.
    pub async fn propose(&self, requests: Vec<Request>) -> Result<Replies, WriteError> {
        submit(&self.inner, requests, Origin::ANONYMOUS, Vec::new(), None).await
    }

    /// Proposes one request through [`Proposer::propose`], and returns its reply.
    pub async fn propose_one(&self, request: Request) -> Result<Result<Reply, Refusal>, WriteError> {
        let mut replies = self.propose(vec![request]).await?;
        replies.pop().ok_or(WriteError::Unknown)
    }

    /// Proposes requests like [`Proposer::propose`], but queues them in this user's own sub-queue,
    /// so that users take turns.
    pub(crate) async fn propose_for(
        &self,
        user: &str,
        trace: Option<Trace>,
        requests: Vec<Request>,
    ) -> Result<Replies, WriteError> {
        self.opened().await?;
        submit(&self.inner, requests, Origin::Principal(user.to_owned()), spans(trace), None).await
    }

    /// Proposes requests like [`Proposer::propose`], but fails instead of forwarding them if this
    /// node isn't the leader. Records spans in the `traces` that a follower has forwarded.
    pub(crate) async fn propose_here(
        &self,
        requests: Vec<Request>,
        traces: &[String],
        ticket: Option<Ticket>,
    ) -> Result<Replies, WriteError> {
        let spans = spans(traces.iter().filter_map(|trace| Trace::of_header(trace)));
        submit(&self.inner, requests, Origin::Members, spans, ticket).await
    }

    /// Renews these sessions, in a batch with other renewals. `rules` is the revision of the access
    /// rules that allowed the renewal, or 0 if there are no rules. Cancel safe, but a cancelled
    /// renewal may still be applied.
    ///
    /// # Errors
    /// See [`WriteError`]. After [`WriteError::Unknown`] the sessions may or may not have been
    /// renewed, so retry.
    pub async fn renew(&self, ids: Vec<SessionId>, rules: u64) -> Result<Result<Renewed, Refusal>, WriteError> {
        self.renew_with(ids, rules, Urgency::Window).await
    }

    /// Renews like [`Proposer::renew`], and waits for other renewals as long as `urgency` allows.
    pub(crate) async fn renew_with(
        &self,
        ids: Vec<SessionId>,
        rules: u64,
        urgency: Urgency,
    ) -> Result<Result<Renewed, Refusal>, WriteError> {
        if self.inner.stopping.is_stopping() {
            return Err(WriteError::Stopping);
        }
        self.renewals.renew(&self.inner, ids, rules, urgency).await
    }

    /// The longest time for which a renewal now waits for others.
    pub(crate) fn renewal_window(&self) -> Duration {
        renewals::waits(&self.inner).1
    }

    /// Sends the queued renewals now, instead of at the end of their window.
    pub(crate) fn hurry_renewals(&self) {
        self.renewals.hurry(Urgency::Now);
    }
}
