//! Follows a claim, or a set of claims, until it is granted. A wait can end in four ways:
//!
//! - The claims are granted.
//! - A claim is refused or released by force, or the session ends. Any remaining claims are
//!   withdrawn.
//! - The wait times out, the caller disconnects, or the caller loses its permission. The claims are
//!   withdrawn.
//! - This member is leaving, or can't write. The claims stay queued, so the client can go on
//!   waiting through another member without losing its position.

use std::{fmt::Display, sync::Arc, time::Duration};

use futures::future::select_all;
use ringfence_core::{
    Claim, ClaimView, Refusal, Reply, Request, Span, Token,
    query::{CallsOf, ClaimByKey, Queue},
};
#[cfg(madsim)]
use ringfence_probes::plant;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

use super::{order, unnumbered};
use crate::{
    access::authorization::{Lasting, Need},
    calls::{service::Service, write_path::Scope},
    errors::{Result, ServiceError},
    member::{Leaving, Member},
    proposer::{
        Interest, Replies, WriteError,
        withdrawals::{Claiming, Withdrawal, call_of, has_claimed},
    },
    telemetry::trace::TraceSpan,
    watch::Signal,
};

/// How long a failed wait delays its error in order to withdraw its claim first. The claim is
/// therefore usually gone when the caller sees the error. A withdrawal that takes longer continues
/// in the background.
const WITHDRAWAL_PATIENCE: Duration = Duration::from_secs(1);

/// Maximum number of preceding claims whose tokens a trace records.
const IN_FRONT_MAX: usize = 16;

/// One call's wait for claims that share their session, suffix and attempt. Dropping it withdraws
/// them.
pub(super) struct Wait<'a> {
    service: &'a Service,
    /// The claims to withdraw if the wait is dropped. Empty once there is nothing left to withdraw.
    claims: Vec<Claim>,
    /// At least one of the claims has entered its queue. Only then may the wait withdraw its
    /// claims. A withdrawal skips the permission checks, so a caller whose claims were all refused
    /// must not be able to cause a withdrawal.
    is_queued: bool,
    /// A later entry may have replaced the claims.
    has_requeued: bool,
    /// When the call had joined its claims.
    joined: Option<Instant>,
    /// The proposal, while its outcome isn't known.
    claiming: Option<Claiming>,
    span: Option<TraceSpan>,
    /// For the span: the tokens that were ahead in the queue when the wait began.
    in_front: Vec<Token>,
}

impl<'a> Wait<'a> {
    pub fn new(service: &'a Service, claims: Vec<Claim>) -> Self {
        let (span, in_front) = (service.principal().span(), Vec::new());
        Self { service, claims, is_queued: false, has_requeued: false, joined: None, claiming: None, span, in_front }
    }

    /// Begins a wait for claims that are already queued.
    pub fn resume(service: &'a Service, claims: Vec<Claim>) -> Self {
        let mut wait = Self::new(service, claims);
        (wait.is_queued, wait.joined) = (true, Some(Instant::now()));
        wait
    }

    /// Puts the claims into their queues. A set's tokens are consecutive afterwards.
    pub async fn propose(&mut self, requests: Vec<Request>) -> Result<Vec<ClaimView>> {
        let views = claimed(self.send(requests).await?, self.claims.len())?;
        self.joined = Some(Instant::now());
        if views.len() == 1 || order::are_consecutive(&views) {
            return Ok(views);
        }
        #[cfg(madsim)]
        plant!(GrantAfterUnknownRequeue => return super::mistakes::or_former(self.requeue().await, views));
        self.requeue().await
    }

    /// Waits until all claims are owners.
    pub async fn granted(&mut self, views: Vec<ClaimView>) -> Result<Vec<ClaimView>> {
        if all_own(&views) {
            return Ok(views);
        }
        #[cfg(madsim)]
        ringfence_probes::hooks::happened(ringfence_probes::hooks::Happening::WaitBegun);
        let service = self.service;
        tokio::select! {
            biased;
            ended = self.follow(views) => ended,
            why = service.member().leaving() => Err(why.into()),
        }
    }

    /// Records the outcome, and withdraws the claims if the caller has given up on them.
    pub async fn end(mut self, ended: Result<Vec<ClaimView>>) -> Result<Vec<ClaimView>> {
        // Record no span if the claim is only queued. The later call that waits for the grant
        // records it.
        let span = self.span.take().filter(|_| !ended.as_ref().is_ok_and(|views| !all_own(views)));
        if let Some((span, claim)) = span.zip(self.claims.first()) {
            let token = ended.as_ref().ok().and_then(|views| views.first()).map(|view| view.token);
            let error = ended.as_ref().err().map(|error| error as &dyn Display);
            span.record_claim(&claim.name, token, &self.in_front, error);
        }
        match &ended {
            Err(error) if self.must_withdraw(error) => {
                let (done, withdrawn) = oneshot::channel();
                self.withdraw(Some(done));
                let _ = timeout(WITHDRAWAL_PATIENCE, withdrawn).await;
            }
            Ok(views) if all_own(views) => {
                let waited_ms = views.iter().map(|view| view.granted_wall_ms.saturating_sub(view.claimed_wall_ms));
                ringfence_metrics::LOCK_WAIT.took(Duration::from_millis(waited_ms.max().unwrap_or_default()));
            }
            _ => {}
        }
        self.claims.clear();
        ended
    }

    /// Rereads the claims after each change, until one state shows all of them as owners.
    async fn follow(&mut self, mut views: Vec<ClaimView>) -> Result<Vec<ClaimView>> {
        let service = self.service;
        let (member, priority) = (service.member(), order::priority(&self.claims));
        // Listen before the first read, so that no grant is missed.
        let listen = |view: &ClaimView| match priority {
            Some(_) => member.hub.queue_order(view.name.clone()),
            None => member.hub.claim(view.key.clone()),
        };
        let mut signals: Vec<Signal> = views.iter().map(listen).collect();
        let right =
            |view: &ClaimView| Lasting::new(member, service.principal(), Need::Lock(Span::Key(view.name.clone())));
        let mut rights: Vec<Lasting> = views.iter().map(right).collect();
        member.replica.wait_revision(newest_token(&views)).await;
        if self.span.is_some() {
            self.in_front = views.iter().flat_map(|view| in_front_of(member, view)).take(IN_FRONT_MAX).collect();
        }
        let mut has_objected = false;
        loop {
            let found = find_place(member, &self.claims, &views, priority);
            rights.iter_mut().try_for_each(Lasting::check)?;
            match found? {
                Place::Granted(views) => return Ok(views),
                Place::Waiting if !has_objected && self.object(&views).await? => has_objected = true,
                Place::Waiting => any_raised(&mut signals).await,
                Place::OutrankedIn(time) if !time.is_zero() => signals[0].raised_within(time).await,
                Place::OutrankedIn(_) => {
                    let requeued = self.requeue().await;
                    #[cfg(madsim)]
                    plant!(GrantAfterUnknownRequeue => let requeued = super::mistakes::or_former(requeued, views));
                    views = requeued?;
                    member.replica.wait_revision(newest_token(&views)).await;
                }
            }
        }
    }

    /// Keeps a later [unnumbered] call from dismissing this one. Returns whether there was one.
    async fn object(&mut self, views: &[ClaimView]) -> Result<bool> {
        let ([claim], [view]) = (&self.claims[..], views) else { return Ok(false) };
        let calls = self.service.member().replica.read(&CallsOf(view.key.clone()))?;
        let Some(requests) = unnumbered::objection(&calls, claim) else { return Ok(false) };
        self.has_requeued = true;
        match self.send(requests).await {
            Err(error) if error.may_be_done() => Err(Leaving::CutOff.into()),
            // A refusal doesn't end the wait: the later call may never give up.
            _ => Ok(true),
        }
    }

    /// Moves the claims to the back of their queues. The state leaves them in place if another call
    /// may have reported their tokens.
    async fn requeue(&mut self) -> Result<Vec<ClaimView>> {
        self.has_requeued = true;
        let requests = order::requeue(&self.claims);
        #[cfg(madsim)]
        ringfence_probes::hooks::happened(ringfence_probes::hooks::Happening::RequeueBegun);
        let replies = match self.send(requests).await {
            // The claims' tokens are unknown now. The client's retry finds them.
            Err(error) if error.may_be_done() => {
                #[cfg(madsim)]
                ringfence_probes::hit(ringfence_probes::marks::REQUEUE_UNKNOWN);
                return Err(Leaving::CutOff.into());
            }
            replies => replies?,
        };
        claimed(replies, self.claims.len()).map_err(|error| match error {
            // Another call may have reported one of the claims, or an operator has released it.
            ServiceError::Refused(Refusal::TokenStale { .. }) => ServiceError::ClaimLost,
            error => error,
        })
    }

    /// Proposes in a separate task, which outlives a cancelled caller: the withdrawal must wait
    /// until the claims' outcome is known.
    async fn send(&mut self, mut requests: Vec<Request>) -> Result<Replies> {
        let (service, call) = (self.service.clone(), Arc::new(()));
        let claiming = tokio::spawn(Interest::current().while_alive(&call).scope(async move {
            #[cfg(madsim)]
            plant!(SetInTwoEntries => return super::mistakes::execute_apart(&service, requests).await);
            service.execute(&mut requests, Scope::All, &mut 0).await
        }));
        let outcome = self.claiming.insert(claiming).await;
        self.claiming = None;
        // The task is cancelled only when the runtime shuts down.
        let outcome = outcome.map_err(|_| Leaving::Stopping)?;
        self.is_queued |= has_claimed(&outcome, self.claims.len());
        outcome
    }

    /// Whether to withdraw the claims after this error. True if the client won't retry and some
    /// claims may still be queued.
    fn must_withdraw(&self, error: &ServiceError) -> bool {
        let is_final = match error {
            ServiceError::Forbidden { .. } | ServiceError::Closed(_) | ServiceError::WaitTimeout => return true,
            ServiceError::Write(error) => matches!(error, WriteError::StateFull { .. }),
            ServiceError::Read(_)
            | ServiceError::Apart(_)
            | ServiceError::Bounded { .. }
            | ServiceError::Refused(Refusal::RulesChanged { .. } | Refusal::AfterRestore { .. }) => false,
            _ => true,
        };
        is_final && (self.claims.len() > 1 || self.has_requeued)
    }

    fn withdraw(&mut self, done: Option<oneshot::Sender<()>>) {
        let (claims, claiming, is_queued) = (std::mem::take(&mut self.claims), self.claiming.take(), self.is_queued);
        let member = self.service.member();
        let Some(first) = claims.first() else { return };
        if is_queued || claiming.is_some() {
            let waited = self.joined.map_or(Duration::ZERO, |joined| joined.elapsed());
            let delay = unnumbered::delay(&member.replica, first, waited);
            let done = done.filter(|_| delay.is_zero());
            member.withdrawals.push(Withdrawal { claims, is_queued, claiming, delay, done });
        }
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        // Keep the claims if the server is stopping: their clients continue to wait on another
        // member.
        if !self.service.member().stopping.is_stopping() {
            self.withdraw(None);
        }
    }
}

/// The status of a wait's claims in the locally applied state.
enum Place {
    Granted(Vec<ClaimView>),
    Waiting,
    OutrankedIn(Duration),
}

fn find_place(member: &Member, claims: &[Claim], views: &[ClaimView], priority: Option<u16>) -> Result<Place> {
    let (_, state) = member.replica.state();
    let mut found = Vec::with_capacity(views.len());
    for (claim, view) in claims.iter().zip(views) {
        // The token changes if another call for the same claim requeues it.
        let is_own = |now: &ClaimView| {
            now.token == view.token
                || priority.is_some()
                    && state.read(&CallsOf(now.key.clone())).is_ok_and(|all| call_of(claim).is_among(&all))
        };
        let Some(now) = state.read(&ClaimByKey { key: view.key.clone() })?.filter(is_own) else {
            #[cfg(madsim)]
            ringfence_probes::hit(ringfence_probes::marks::CLAIM_LOST_WAITING);
            return Err(ServiceError::ClaimLost);
        };
        found.push(now);
    }
    if all_own(&found) {
        return Ok(Place::Granted(found));
    }
    let Some((claim, priority)) = found.first().zip(priority) else { return Ok(Place::Waiting) };
    Ok(order::outranked_in(&state, &member.hub.probation, claim, priority)?.map_or(Place::Waiting, Place::OutrankedIn))
}

/// Returns the `count` claims in an entry's replies, or the first refusal among the replies.
fn claimed(replies: Replies, count: usize) -> Result<Vec<ClaimView>> {
    let mut views = Vec::with_capacity(count);
    for reply in replies {
        if let Reply::Claimed(view) = reply? {
            views.push(view);
        }
    }
    if views.len() == count { Ok(views) } else { Err(ServiceError::UnexpectedReply) }
}

async fn any_raised(signals: &mut [Signal]) {
    match signals {
        [signal] => signal.raised().await,
        _ => select_all(signals.iter_mut().map(|signal| Box::pin(signal.raised()))).await.0,
    }
}

fn all_own(views: &[ClaimView]) -> bool {
    views.iter().all(|view| view.owner)
}

fn newest_token(views: &[ClaimView]) -> Token {
    views.iter().map(|view| view.token).max().unwrap_or_default()
}

/// Returns the tokens ahead of a claim in its queue, starting with the owner's.
fn in_front_of(member: &Member, claimed: &ClaimView) -> Vec<Token> {
    let queue = member.replica.read(&Queue { name: claimed.name.clone(), limit: IN_FRONT_MAX }).unwrap_or_default();
    let all = queue.owners.into_iter().chain(queue.waiters).map(|claim| claim.token);
    all.filter(|token| *token < claimed.token).take(IN_FRONT_MAX).collect()
}
