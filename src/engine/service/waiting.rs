//! Waiting for a claim: the same for locks and elections.
//!
//! | the wait ends because | the claim |
//! |---|---|
//! | it is granted | is an owner |
//! | it was released by force, or its session ended | is gone |
//! | the time is over, the caller left, or the rules forbid it now | is withdrawn |
//! | this member is leaving | stays, so that the client keeps its place through another member |

use std::{
    fmt::Display,
    time::{Duration, Instant},
};

use ringfence_core::{
    Claim, ClaimView, Reply, Span, Token,
    access::SessionOwner,
    query::{ClaimByKey, Queue, Session},
};
use tokio::{sync::oneshot, time::timeout};

use crate::{
    authorization::{self, Lasting, Need, Principal},
    errors::ServiceError,
    member::{Leaving, Member},
    withdrawals::{Claiming, Withdrawal},
};

/// How long a failed wait delays its answer for the withdrawal, so that the caller usually finds
/// the queue without its claim. The withdrawal goes on after that.
const WITHDRAWAL_PATIENCE: Duration = Duration::from_secs(1);

/// Maximum number of tokens in front that a trace names.
const IN_FRONT_MAX: usize = 16;

/// When a call that claims returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// When the claim is in the queue, as an owner or a waiter.
    Queued,
    /// When the claim is an owner, or fails after this time.
    Granted(Option<Duration>),
}

/// Where a claim is when its wait begins.
pub(crate) enum Start {
    Proposed(Claiming),
    Queued(Box<ClaimView>),
}

/// Waits for a claim. Dropping the future withdraws it.
pub(crate) async fn wait(
    member: &Member,
    principal: &Principal,
    claim: Claim,
    start: Start,
    until: Until,
) -> Result<ClaimView, ServiceError> {
    let span = principal.trace().and_then(|trace| trace.span(Instant::now()));
    let (name, in_front) = (claim.name.clone(), span.as_ref().map(|_| Vec::new()));
    let mut wait = Wait { member, principal, claim: Some(claim), claiming: None, in_front };
    let ended = match until {
        Until::Queued => wait.queued(start).await,
        Until::Granted(None) => wait.granted(start).await,
        Until::Granted(Some(time)) => tokio::select! {
            biased;
            ended = wait.granted(start) => ended,
            () = tokio::time::sleep(time) => Err(ServiceError::WaitTimeout),
        },
    };
    // A claim that still waits gets its span from the call that waits for it.
    if let Some(span) = span.filter(|_| !ended.as_ref().is_ok_and(|claim| !claim.owner)) {
        let (token, error) = (ended.as_ref().ok().map(|claim| claim.token), ended.as_ref().err());
        span.record_claim(&name, token, wait.in_front.as_deref().unwrap_or_default(), error.map(|e| e as &dyn Display));
    }
    match &ended {
        Err(ServiceError::Forbidden { .. } | ServiceError::WaitTimeout) => {
            let (done, withdrawn) = oneshot::channel();
            wait.withdraw(Some(done));
            let _ = timeout(WITHDRAWAL_PATIENCE, withdrawn).await;
        }
        Ok(claim) if claim.owner => {
            let waited_ms = claim.granted_wall_ms.saturating_sub(claim.claimed_wall_ms);
            ringfence_metrics::LOCK_WAIT.took(Duration::from_millis(waited_ms));
        }
        _ => {}
    }
    wait.claim = None;
    ended
}

/// Finds the claim that was made together with its session, in the locally applied state. A wait
/// can withdraw the claim, so the session must be the caller's own.
pub(crate) fn find(member: &Member, principal: &Principal, claim: &Claim) -> Option<ClaimView> {
    authorization::check(member, principal, &Need::Lock(Span::Key(claim.name.clone()))).ok()?;
    let (_, state) = member.replica.state();
    let is_own = *state.read(&SessionOwner(claim.session)).ok()?.principal == *principal.name();
    let key = state.read(&Session(claim.session)).ok()?.keys.pop()?;
    let found = state.read(&ClaimByKey { key }).ok()??;
    let is_same = (&found.name, &found.suffix, found.mode) == (&claim.name, &claim.suffix, claim.mode);
    (is_same && (is_own || !member.replica.rules().enforced)).then_some(found)
}

/// A wait that withdraws its claim when it is dropped.
struct Wait<'a> {
    member: &'a Member,
    principal: &'a Principal,
    /// `None` once there is nothing to withdraw.
    claim: Option<Claim>,
    /// The proposal, while its outcome isn't known.
    claiming: Option<Claiming>,
    /// The tokens in front when the wait began. Only a traced wait collects them.
    in_front: Option<Vec<Token>>,
}

impl Wait<'_> {
    async fn queued(&mut self, start: Start) -> Result<ClaimView, ServiceError> {
        let reply = match start {
            Start::Queued(view) => return Ok(*view),
            Start::Proposed(claiming) => self.claiming.insert(claiming).await,
        };
        self.claiming = None;
        // Only the end of the runtime cancels the task.
        match reply.map_err(|_| Leaving::Stopping)? {
            Ok(Reply::Claimed(view)) => Ok(view),
            Ok(_) => Err(ServiceError::UnexpectedReply),
            Err(error) => {
                self.claim.take_if(|_| !error.may_be_done());
                Err(error)
            }
        }
    }

    async fn granted(&mut self, start: Start) -> Result<ClaimView, ServiceError> {
        let (member, claimed) = (self.member, self.queued(start).await?);
        if claimed.owner {
            return Ok(claimed);
        }
        #[cfg(madsim)]
        ringfence_probes::hooks::happened(ringfence_probes::hooks::Happening::WaitBegun);
        // Listen before the first look, so that no grant is missed.
        let mut signal = member.hub.claim(claimed.key.clone());
        let mut right = Lasting::new(member, self.principal, Need::Lock(Span::Key(claimed.name.clone())));
        let granted = async {
            member.replica.wait_revision(claimed.token).await;
            self.in_front.iter_mut().for_each(|tokens| *tokens = in_front_of(member, &claimed));
            loop {
                let found = member.replica.read(&ClaimByKey { key: claimed.key.clone() });
                right.check()?;
                match found?.filter(|view| view.token == claimed.token) {
                    Some(view) if view.owner => return Ok(view),
                    Some(_) => signal.raised().await,
                    None => break,
                }
            }
            #[cfg(madsim)]
            ringfence_probes::hit(ringfence_probes::marks::CLAIM_LOST_WAITING);
            Err(ServiceError::ClaimLost)
        };
        tokio::select! {
            biased;
            ended = granted => ended,
            why = member.leaving() => Err(why.into()),
        }
    }

    fn withdraw(&mut self, done: Option<oneshot::Sender<()>>) {
        if let Some(Claim { name, session, suffix, attempt, .. }) = self.claim.take() {
            let claiming = self.claiming.take();
            self.member.withdrawals.push(Withdrawal { name, session, suffix, attempt, claiming, done });
        }
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        // A stopping server drops its waits, and their clients continue through another member.
        if !self.member.stopping.is_stopping() {
            self.withdraw(None);
        }
    }
}

/// The tokens in front of a claim, the owner's first.
fn in_front_of(member: &Member, claimed: &ClaimView) -> Vec<Token> {
    let queue = member.replica.read(&Queue { name: claimed.name.clone(), limit: IN_FRONT_MAX }).unwrap_or_default();
    let all = queue.owners.into_iter().chain(queue.waiters).map(|claim| claim.token);
    all.filter(|token| *token < claimed.token).take(IN_FRONT_MAX).collect()
}
