//! Withdraws claims that no caller waits for any more.
//!
//! If a wait ends without a grant, its claims must leave their queues. Otherwise the claims would
//! be granted although no client waits for them, and would block other callers until their session
//! ends. A withdrawal names only its own [call](ringfence_core::calls), so the claim stays if
//! another call needs it.
//!
//! The withdrawal must not enter the log before the claim, so it waits for the outcome of the
//! claim's proposal. If that outcome is unknown, the withdrawal is repeated once the proposal can
//! no longer be in flight.

use std::time::Duration;

use ringfence_core::{CallClaims, Claim, Command, Reply, Request, calls::Call};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinHandle,
    time::{Instant, sleep},
};

use crate::{
    errors::ServiceError,
    proposer::{PATIENCE, Proposer, Replies, WriteError},
};

/// The task that proposes claims.
pub type Claiming = JoinHandle<Result<Replies, ServiceError>>;

/// How long a withdrawal is retried. This is longer than any Raft election. If the withdrawal still
/// fails, the claim stays until its session ends.
const TRY: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);

/// The claims of one wait, which are withdrawn in one log entry.
pub struct Withdrawal {
    /// The claims to withdraw, each with the id of the abandoned call.
    pub claims: Vec<Claim>,
    /// An earlier proposal has queued the claims, so they must be withdrawn even if `claiming`
    /// fails.
    pub is_queued: bool,
    /// The task that proposes the claims, if its outcome isn't known yet.
    pub claiming: Option<Claiming>,
    /// The time between the outcome of `claiming` and the withdrawal.
    pub delay: Duration,
    /// Notified when the claims are withdrawn.
    pub done: Option<oneshot::Sender<()>>,
}

/// The queue of withdrawals.
///
/// Withdrawals come from destructors, which must not spawn tasks while the runtime shuts down. So
/// each withdrawal goes through a channel to a background task, which spawns a task to carry it
/// out.
pub struct Withdrawals(mpsc::UnboundedSender<Withdrawal>);

impl Withdrawals {
    /// Starts the background task. Call it inside the Tokio runtime.
    pub fn start(proposer: Proposer) -> Self {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        ringfence_replica::spawn(async move {
            loop {
                let next = tokio::select! {
                    biased;
                    next = receiver.recv() => next,
                    () = proposer.inner.stopping.wait() => None,
                };
                let Some(withdrawal) = next else { return };
                ringfence_replica::spawn(withdraw(proposer.clone(), withdrawal));
            }
        });
        Self(sender)
    }

    pub fn push(&self, withdrawal: Withdrawal) {
        // Sending fails only when the server stops, and then the client retries on another member.
        let _ = self.0.send(withdrawal);
    }
}

/// Whether a proposal of `count` claims has queued at least one of them. A state that is at its
/// memory limit may admit only part of a set.
pub fn has_claimed(outcome: &Result<Replies, ServiceError>, count: usize) -> bool {
    match outcome {
        Ok(replies) => replies.iter().any(|reply| matches!(reply, Ok(Reply::Claimed(_)))),
        Err(error) => count > 1 && matches!(error, ServiceError::Write(WriteError::StateFull { .. })),
    }
}

pub fn call_of(claim: &Claim) -> Call {
    Call { id: claim.call, attempt: claim.attempt }
}

/// Describes the claims of one call. `None` if there are no claims.
pub fn call_claims(claims: &[Claim]) -> Option<CallClaims> {
    let (first, names) = (claims.first()?, claims.iter().map(|claim| claim.name.clone()).collect());
    Some(CallClaims { names, session: first.session, suffix: first.suffix.clone(), call: call_of(first) })
}

/// The request that releases a claim unless another attempt has taken it over.
#[cfg(madsim)]
fn release_of(claim: &Claim) -> Request {
    let which = ringfence_core::Which::Attempt { suffix: claim.suffix.clone(), attempt: claim.attempt };
    Command::Release { name: claim.name.clone(), session: claim.session, which }.into()
}

fn requests(claims: &[Claim]) -> Vec<Request> {
    #[cfg(madsim)]
    ringfence_probes::plant!(LastCallTakesClaim => return claims.iter().map(release_of).collect());
    Vec::from_iter(call_claims(claims).map(|claims| Command::Withdraw(claims).into()))
}

async fn withdraw(proposer: Proposer, withdrawal: Withdrawal) {
    let Withdrawal { claims, mut is_queued, claiming, delay, done } = withdrawal;
    let mut is_unknown = false;
    if let Some(claiming) = claiming {
        let outcome = claiming.await.unwrap_or(Err(WriteError::Unknown.into()));
        is_queued |= has_claimed(&outcome, claims.len());
        is_unknown = outcome.is_err_and(|error| error.may_be_done());
    }
    if !delay.is_zero() {
        sleep(delay).await;
    }
    if is_queued || is_unknown {
        release(&proposer, &claims).await;
    }
    if let Some(done) = done {
        let _ = done.send(());
    }
    if is_unknown {
        sleep(PATIENCE).await;
        release(&proposer, &claims).await;
    }
}

/// Proposes the releases, and retries until they succeed or there is nothing left to release.
async fn release(proposer: &Proposer, claims: &[Claim]) {
    let began = Instant::now();
    while !proposer.inner.stopping.is_stopping() && began.elapsed() < TRY {
        match proposer.propose(requests(claims)).await {
            Ok(_) => {
                #[cfg(madsim)]
                ringfence_probes::hit(ringfence_probes::marks::CLAIM_WITHDRAWN);
                return;
            }
            Err(WriteError::Stopping) => return,
            // Retry even after an unknown outcome: a second release finds no claim, and does no
            // harm.
            Err(_) => sleep(PAUSE).await,
        }
    }
}
