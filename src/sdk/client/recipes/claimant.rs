//! Turns a lock request into a guard: gets a session, makes the claims, and waits for the grant.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use ringfence_proto::{claims::priority_suffix, v1};
use tokio::time::Instant;

use super::{
    held::LockGuard,
    queue::{QueueWait, contended, unanswered},
    request::LockRequest,
};
use crate::{
    api::claim_in,
    call::{Error, Failure, Result, Safety, random_number},
    session::{CleanupGuard, FirstClaims, Session},
};

/// A lock request, together with the session that makes the request's claims.
#[derive(Debug)]
pub(super) struct Claimant {
    request: LockRequest,
    pub(super) session: Session,
    /// Whether the session was opened just for this lock. If so, releasing the lock closes the
    /// session.
    pub(super) own: bool,
    suffix: Bytes,
    /// The claims, if the request that opened the session also made them.
    claims: Vec<v1::Claim>,
    began: Instant,
    /// The client has sent its request more than once.
    repeated: AtomicBool,
}

impl Claimant {
    /// Prepares a claim. If the caller supplied a session, the claim gets a new suffix, to
    /// distinguish it from that session's other claims. Otherwise this opens a session and makes
    /// the claims in one request. The time spent opening counts against the wait's time limit.
    pub(super) async fn new(request: LockRequest, only_if_free: bool, began: Instant) -> Result<Self> {
        request.check()?;
        let distinction = request.session.as_ref().map(|_| format!("{:016x}", random_number()));
        let parts: Vec<String> = request.priority.map(priority_suffix).into_iter().chain(distinction).collect();
        let suffix = Bytes::from(parts.join("."));
        let (session, claims) = match &request.session {
            Some(session) => (session.clone(), Vec::new()),
            None => Box::pin(open(&request, only_if_free, began)).await.map_err(|error| request.named(error))?,
        };
        let own = request.session.is_none();
        Ok(Self { request, session, own, suffix, claims, began, repeated: AtomicBool::new(false) }.limited())
    }

    /// Prepares a candidate's claim. Its session opens without the claim, so that the campaign
    /// makes that.
    pub(super) async fn candidate(request: LockRequest) -> Result<Self> {
        request.check()?;
        let suffix = request.priority.map(priority_suffix).unwrap_or_default().into();
        let session = request.client.open_session(request.options.clone()).await?;
        let began = Instant::now();
        let repeated = AtomicBool::new(false);
        Ok(Self { request, session, own: true, suffix, claims: Vec::new(), began, repeated }.limited())
    }

    /// Makes the limits count from the grant, even if the waiter never wakes to see that.
    fn limited(self) -> Self {
        if self.request.limits.has_any() {
            self.session.lease().await_grant(self.request.limits);
        }
        self
    }

    /// Takes the locks if they are free.
    pub(super) async fn try_once(self) -> Result<LockGuard> {
        if self.is_granted() {
            return self.guard(self.claims.clone());
        }
        let mut withdrawals = self.withdrawals();
        if !self.claims.is_empty() {
            let message = "other claims are ahead in the queue".to_owned();
            return Err(self.request.named(Error::LockHeld { message }));
        }
        match self.ask_once().await {
            Ok(claims) => {
                let guard = self.guard(claims)?;
                withdrawals.iter_mut().for_each(CleanupGuard::disarm);
                Ok(guard)
            }
            Err(failure) => {
                // Skip the withdrawal only if the request certainly left no claim. A failed request
                // for a set may have left claims: if the member dies halfway, the claims on the
                // set's free locks remain.
                if matches!(failure.error, Error::LockHeld { .. }) && !failure.repeated && !self.request.is_set() {
                    withdrawals.iter_mut().for_each(CleanupGuard::disarm);
                }
                Err(self.request.named(failure.error))
            }
        }
    }

    /// Makes the claims, and waits until they are granted.
    pub(super) async fn granted(self) -> Result<LockGuard> {
        if self.request.is_out_of_time(self.began) && self.session.is_valid() {
            let label = self.request.label();
            return match Box::pin(self.try_once()).await {
                Err(Error::LockHeld { .. }) => Err(contended(&label)),
                Err(Error::Unknown { message }) => Err(unanswered(&label, &message)),
                granted => granted,
            };
        }
        if self.is_granted() && self.session.is_valid() {
            return self.guard(self.claims.clone());
        }
        let mut withdrawals = self.withdrawals();
        let claims = match (self.request.is_set(), self.request.priority) {
            (true, _) => self.unless_hung(Box::pin(self.wait_for_set())).await?,
            (false, Some(_)) => self.unless_hung(Box::pin(self.wait_as_candidate())).await?,
            (false, None) => self.unless_hung(Box::pin(self.wait_for_lock())).await?,
        };
        let guard = self.guard(claims)?;
        withdrawals.iter_mut().for_each(CleanupGuard::disarm);
        Ok(guard)
    }

    /// Like [`Claimant::granted`], but waits as a candidate in an election. Falls back to `granted`
    /// if the request is for a set, or if its wait has no time left.
    pub(super) async fn elected(self) -> Result<LockGuard> {
        if self.request.is_out_of_time(self.began) || self.request.is_set() {
            return self.granted().await;
        }
        let claims = self.unless_hung(Box::pin(self.wait_as_candidate())).await?;
        self.guard(claims)
    }

    /// Awaits `wait`, and lets the lock's own session expire if the waiting task hangs. That task
    /// would otherwise get the lock, and never release it.
    async fn unless_hung<T>(&self, wait: impl Future<Output = T> + Unpin) -> T {
        if self.own { self.session.lease().tied_to(wait).await } else { wait.await }
    }

    async fn ask_once(&self) -> Result<Vec<v1::Claim>, Failure> {
        let Self { request, session, suffix, began, .. } = self;
        let plan = request.client.write("try to acquire", Safety::Idempotent);
        let (plan, dispatcher) =
            (plan.about(session.id(), 0).within(request.left(*began)), request.client.dispatcher());
        // A claim that the session has just given up would make the lock look held.
        Box::pin(session.flush_releases(plan.deadline)).await;
        if request.is_set() {
            let ask = |attempt: u32| v1::LockAcquireAllRequest {
                attempt: self.attempt(attempt.into()),
                only_if_free: true,
                ..request.set(session.id(), suffix)
            };
            return Ok(Box::pin(dispatcher.call(plan, ask)).await?.body.claims);
        }
        let ask = |attempt: u32| {
            let v1::LockAcquireRequest { name, session_id, suffix, mode, permits, value, .. } =
                request.single(session.id(), suffix);
            let attempt = self.attempt(attempt.into());
            v1::LockTryAcquireRequest { name, session_id, suffix, mode, permits, value, attempt }
        };
        Ok(dispatcher.call(plan, ask).await?.body.claim.into_iter().collect())
    }

    async fn wait_for_lock(&self) -> Result<Vec<v1::Claim>> {
        let ask = |wait_ms, attempt| v1::LockAcquireRequest {
            wait_ms,
            attempt: self.attempt(attempt),
            queued: !self.claims.is_empty(),
            ..self.request.single(self.session.id(), &self.suffix)
        };
        Ok(self.queue_wait().granted(ask).await?.claim.into_iter().collect())
    }

    async fn wait_as_candidate(&self) -> Result<Vec<v1::Claim>> {
        let ask = |wait_ms, attempt| {
            let v1::LockAcquireRequest { name, session_id, suffix, value, .. } =
                self.request.single(self.session.id(), &self.suffix);
            v1::ElectionCampaignRequest { name, session_id, suffix, value, wait_ms, attempt: self.attempt(attempt) }
        };
        Ok(self.queue_wait().granted(ask).await?.claim.into_iter().collect())
    }

    async fn wait_for_set(&self) -> Result<Vec<v1::Claim>> {
        let ask = |wait_ms, attempt| v1::LockAcquireAllRequest {
            wait_ms,
            attempt: self.attempt(attempt),
            ..self.request.set(self.session.id(), &self.suffix)
        };
        Ok(self.queue_wait().granted(ask).await?.claims)
    }

    /// Records that the attempt with this number is being sent, and returns the number. Members
    /// compare these numbers, so that cancelling an abandoned attempt never withdraws a later
    /// attempt's claim.
    fn attempt(&self, number: u64) -> u64 {
        self.repeated.store(number > 1, Ordering::Relaxed);
        number
    }

    fn queue_wait(&self) -> QueueWait<'_> {
        let Self { request, session, claims, began, .. } = self;
        let queued = claims.iter().any(|claim| !claim.owner);
        let (names, suffix) = (request.locks.iter().map(|(name, _)| name.clone()).collect(), self.suffix.clone());
        let bound = request.left(*began);
        QueueWait { name: request.label(), client: &request.client, session, bound, queued, names, suffix }
    }

    fn is_granted(&self) -> bool {
        !self.claims.is_empty() && self.claims.iter().all(|claim| claim.owner)
    }

    /// Returns guards that withdraw the claims when dropped. The list is empty if the lock has its
    /// own session, because closing that session deletes the claims.
    fn withdrawals(&self) -> Vec<CleanupGuard> {
        let withdrawal = |name| self.session.release_later(self.session.withdrawal(name, &self.suffix));
        self.request.locks.iter().filter(|_| !self.own).map(|(name, _)| withdrawal(name)).collect()
    }

    fn guard(&self, claims: Vec<v1::Claim>) -> Result<LockGuard> {
        let mut claims = claims.into_iter();
        let claims = self.request.locks.iter().map(|_| claim_in(claims.next(), "acquire")).collect::<Result<_>>()?;
        let repeated = self.repeated.load(Ordering::Relaxed);
        Ok(LockGuard::new(self.session.clone(), self.own, claims, repeated, self.request.limits.has_any()))
    }
}

impl Drop for Claimant {
    fn drop(&mut self) {
        // The session of a `PendingLock` may go on to take other locks.
        if self.request.limits.has_any() {
            self.session.lease().forget_grant();
        }
    }
}

/// Opens the session. If possible, the same request also makes the claims.
async fn open(request: &LockRequest, only_if_free: bool, began: Instant) -> Result<(Session, Vec<v1::Claim>)> {
    let (client, left, suffix) = (&request.client, request.left(began), Bytes::new());
    let first = if request.is_set() {
        FirstClaims::Set(v1::LockAcquireAllRequest { only_if_free, ..request.set(0, &suffix) })
    } else if request.priority.is_none() {
        let v1::LockAcquireRequest { name, session_id, mode, permits, value, .. } = request.single(0, &suffix);
        FirstClaims::One(v1::SessionClaim { session_id, name, mode, permits, value, only_if_free })
    } else {
        // Open the session without a claim. The priority is encoded in the claim's suffix, and a
        // claim that is made while opening a session can't have a suffix.
        return Ok((client.open_session_within(&request.options, left).await?, Vec::new()));
    };
    client.open_session_with_claims(&request.options, first, left).await
}
