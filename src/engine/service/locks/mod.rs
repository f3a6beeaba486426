//! Claims a name or a set of names, and waits for the grant. Locks and elections work alike.
//!
//! `Service::acquire` takes the steps of every claim, and `wait` has their code. A plain lock needs
//! none of the other files:
//!
//! | file | job |
//! |---|---|
//! | `hold` | holds a lock by one repeated call, and tells renewals of their claims |
//! | `order` | decides when sets and priorities must go to the back of their queues |
//! | `unnumbered` | lets a retry without a number withdraw the claim of a dead call |
//! | `successor` | tells an election's leader that a candidate with a higher priority is next |
//!
//! **No claim overtakes another.** A claim's token is the revision at which it was made, so an
//! overtaken waiter would later own the lock with a lower token than the previous owner's. Lock
//! sets and priorities therefore never move a claim forward. Instead, a call moves its own claims
//! to the back of the queue, where they get new tokens.

#[cfg(test)]
mod claim_tests;
mod hold;
mod listing;
#[cfg(madsim)]
mod mistakes;
mod order;
mod successor;
#[cfg(test)]
mod tests;
mod unnumbered;
mod wait;

use std::{
    pin::{Pin, pin},
    time::Duration,
};

use futures::future::BoxFuture;
use ringfence_core::{
    Claim, ClaimView, Command, OpenSession, Request, Span,
    access::SessionOwner,
    calls::ATTEMPT_OPENING,
    query::{CallsOf, ClaimByKey, Session},
};

pub(crate) use self::successor::successor;
use self::wait::Wait;
pub use self::{
    hold::{HoldCall, HoldState},
    listing::Claims,
};
use crate::{
    access::authorization::{self, Need},
    calls::service::Service,
    errors::{Result, ServiceError},
};

/// The point at which a claiming call returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// The call returns when the claim is in the queue, as an owner or a waiter.
    Queued,
    /// The call returns when the claim is an owner, or fails after this timeout.
    Granted(Option<Duration>),
}

/// Dropping the future of one of these calls withdraws its claims.
impl Service {
    /// Claims a name, and waits up to `patience` until the claim is an owner.
    ///
    /// # Errors
    /// The claim's refusal, [`ServiceError::WaitTimeout`], [`ServiceError::ClaimLost`]. If this
    /// member is leaving, the claim may stay in the queue.
    pub fn claim(&self, claim: Claim, patience: Option<Duration>) -> BoxFuture<'_, Result<ClaimView>> {
        Box::pin(async move { only(self.acquire(None, vec![claim], Until::Granted(patience)).await?) })
    }

    /// Opens the claim's session and makes the claim, in one log entry.
    ///
    /// # Errors
    /// As [`Service::open_session`] and [`Service::claim`]. The session may be open after an error.
    pub fn claim_with_ttl(
        &self,
        claim: Claim,
        ttl_ms: u64,
        owner: String,
        until: Until,
    ) -> BoxFuture<'_, Result<ClaimView>> {
        let session = OpenSession::new(claim.session, ttl_ms, owner);
        Box::pin(async move { only(self.acquire(Some(session), vec![claim], until).await?) })
    }

    /// Makes several claims in one log entry, all or none, and returns them in the same order. With
    /// `session`, the entry opens that session first.
    ///
    /// The claims must have the same session, suffix, value and attempt number, and that number
    /// must not be a random one.
    ///
    /// # Errors
    /// As [`Service::claim_with_ttl`]. A set that breaks its limits is refused as invalid.
    pub fn claim_all(
        &self,
        session: Option<OpenSession>,
        claims: Vec<Claim>,
        until: Until,
    ) -> BoxFuture<'_, Result<Vec<ClaimView>>> {
        Box::pin(async move {
            order::check_set(&claims)?;
            self.acquire(session, claims, until).await
        })
    }

    /// Waits like [`Service::claim`] for a claim that [`Service::claim_with_ttl`] has queued. It
    /// needs no log entry if this member has applied the claim. The claim then doesn't list this
    /// call, so use it only for requests that can't be resent.
    pub fn resume_claim(&self, claim: Claim, patience: Option<Duration>) -> BoxFuture<'_, Result<ClaimView>> {
        let Some(found) = self.find_claim(&claim) else { return self.claim(claim, patience) };
        Box::pin(async move {
            self.count().await?;
            only(self.await_grant(vec![claim], vec![found], patience).await?)
        })
    }

    /// Proposes the claims, waits for the grant, and withdraws them if the caller gives up.
    async fn acquire(&self, open: Option<OpenSession>, mut claims: Vec<Claim>, until: Until) -> Result<Vec<ClaimView>> {
        let requests = self.prepare(open, &mut claims, until).await?;
        let mut wait = Wait::new(self, claims);
        let ended = match until {
            Until::Queued => wait.propose(requests).await,
            Until::Granted(patience) => {
                let steps = pin!(async {
                    let queued = wait.propose(requests).await?;
                    wait.granted(queued).await
                });
                within(patience, steps).await
            }
        };
        wait.end(ended).await
    }

    /// Takes the last steps of `acquire`, for claims that an earlier call has queued.
    pub(crate) async fn await_grant(
        &self,
        claims: Vec<Claim>,
        queued: Vec<ClaimView>,
        patience: Option<Duration>,
    ) -> Result<Vec<ClaimView>> {
        let mut wait = Wait::resume(self, claims);
        let ended = within(patience, pin!(wait.granted(queued))).await;
        wait.end(ended).await
    }

    /// Checks the limits, gives the claims a new call id, and returns the log entry's requests.
    async fn prepare(&self, open: Option<OpenSession>, claims: &mut [Claim], until: Until) -> Result<Vec<Request>> {
        let (member, request) = (self.member(), |claim: &Claim| Request::from(Command::Claim(claim.clone())));
        let mut requests = Vec::with_capacity(claims.len() + 1);
        if let Some(session) = open {
            requests.push(self.accept(Command::OpenSession(session).into()).await?);
        }
        self.meter().count_key(|| claims.first().map(|claim| &claim.name));
        // Count a set as one request. Otherwise a large set could never pass a low rate limit.
        self.count().await?;
        for claim in &*claims {
            member.check(&request(claim)).await?;
        }
        let id = rand::random_range(1..=u64::MAX);
        for claim in &mut *claims {
            #[cfg(madsim)]
            ringfence_probes::plant!(LastCallTakesClaim => continue);
            claim.call = id;
            unnumbered::number(claim, member.replica.applied());
            if until == Until::Queued {
                claim.attempt = ATTEMPT_OPENING;
            }
        }
        requests.extend(claims.iter().map(request));
        Ok(requests)
    }

    /// Looks in the locally applied state for a claim that was made in the entry that opened its
    /// session. The session must be the caller's own, because waiting for the claim can end in
    /// withdrawing it.
    fn find_claim(&self, claim: &Claim) -> Option<ClaimView> {
        let (member, principal) = (self.member(), self.principal());
        authorization::check(member, principal, &Need::Lock(Span::Key(claim.name.clone()))).ok()?;
        let (_, state) = member.replica.state();
        let is_own = authorization::has_opened(principal, &state.read(&SessionOwner(claim.session)).ok()?);
        let key = state.read(&Session(claim.session)).ok()?.keys.pop()?;
        let found = state.read(&ClaimByKey { key }).ok()??;
        let is_same = (&found.name, &found.suffix, found.mode) == (&claim.name, &claim.suffix, claim.mode);
        let is_untouched = matches!(state.read(&CallsOf(found.key.clone())).ok()?[..], [call] if call.is_opening());
        (is_same && is_untouched && (is_own || !member.replica.rules().enforced)).then_some(found)
    }
}

/// Takes the wait by reference, so that a waiter's memory holds no second copy of it.
async fn within<T>(patience: Option<Duration>, wait: Pin<&mut impl Future<Output = Result<T>>>) -> Result<T> {
    let Some(patience) = patience else { return wait.await };
    tokio::select! {
        biased;
        ended = wait => ended,
        () = tokio::time::sleep(patience) => Err(ServiceError::WaitTimeout),
    }
}

fn only(mut views: Vec<ClaimView>) -> Result<ClaimView> {
    views.pop().ok_or(ServiceError::UnexpectedReply)
}
