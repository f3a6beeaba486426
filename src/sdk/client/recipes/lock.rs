//! Taking locks: exclusive, shared, semaphores.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use bytes::Bytes;
use ringfence_proto::v1;
use tokio::time::{Instant, sleep};

use super::{
    guard::LockGuard,
    queue::{QueueWait, contended, unanswered},
};
use crate::{
    api::{LockMode, claim_in, copy, lock_mode},
    call::{Backoff, Error, Result, Safety, random_number},
    session::{CleanupGuard, Client, Loss, Session, SessionOptions},
};

/// A member can't make a claim in less time, so it would report a free lock as contended.
const QUEUE_TIME_MIN: Duration = Duration::from_millis(5);

/// A lock about to be taken. From [`Client::lock`].
///
/// Each acquisition makes a claim of its own: two of them in one process exclude each other, also
/// with one session.
#[derive(Clone, Debug)]
#[must_use = "a lock is taken by `acquire` or `try_acquire`"]
pub struct Lock {
    client: Client,
    name: Bytes,
    mode: LockMode,
    session: Option<Session>,
    options: SessionOptions,
    value: Bytes,
    wait: Option<Duration>,
}

impl Client {
    /// A lock to take. Its name is 1 to 1024 bytes of UTF-8 without control characters, and neither
    /// begins nor ends with `/`.
    pub fn lock(&self, name: impl AsRef<[u8]>) -> Lock {
        Lock {
            client: self.clone(),
            name: copy(name),
            mode: LockMode::Exclusive,
            session: None,
            options: SessionOptions::new(),
            value: Bytes::new(),
            wait: None,
        }
    }
}

impl Lock {
    /// Shares the lock with other shared owners.
    pub fn shared(self) -> Self {
        self.mode(LockMode::Shared)
    }

    /// Shares the lock with up to `permits` - 1 other owners. 1 to 1048576, the same for all claims
    /// of a name.
    pub fn permits(self, permits: u32) -> Self {
        self.mode(LockMode::Semaphore(permits))
    }

    /// How the lock is shared. Exclusive unless said.
    pub fn mode(mut self, mode: LockMode) -> Self {
        self.mode = mode;
        self
    }

    /// TTL of the session that is opened for the lock; see [`SessionOptions::ttl`]. 10 s unless
    /// said.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options = self.options.ttl(ttl);
        self
    }

    /// Description of the session that is opened for the lock.
    pub fn owner(mut self, owner: impl Into<String>) -> Self {
        self.options = self.options.owner(owner);
        self
    }

    /// Uses this session instead of opening one: then TTL and owner are that session's, and it
    /// outlives the lock.
    pub fn session(mut self, session: &Session) -> Self {
        self.session = Some(session.clone());
        self
    }

    /// For people to read in the lock's description. At most 64 KiB.
    pub fn value(mut self, value: impl AsRef<[u8]>) -> Self {
        self.value = copy(value);
        self
    }

    /// Limits the wait, outages included. Without it, `acquire` waits for ever. A request that is
    /// under way at the end gets up to two more seconds.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = Some(wait);
        self
    }

    /// Waits until the lock is granted. The wait goes on over lost connections and members, and
    /// keeps its place in the queue. Dropping the future withdraws the claim in the background.
    ///
    /// Without [`Lock::session`] the wait goes on through outages, too: after one that is longer
    /// than the TTL the claim is made anew, with another session, at the end of the queue.
    ///
    /// # Errors
    /// At the end of [`Lock::wait`]: [`Error::Timeout`] if others hold the lock, and
    /// [`Error::Unavailable`] if the cluster doesn't answer. [`Error::SessionLost`] if the session
    /// ended meanwhile, [`Error::NotHeld`] if the claim was released by force, and refusals.
    pub async fn acquire(self) -> Result<LockGuard> {
        let began = Instant::now();
        if self.session.is_some() {
            return self.claimant(false, began).await?.granted().await;
        }
        let mut backoff = Backoff::new(&self.client.dispatcher().retry);
        let mut has_warned = false;
        loop {
            let claimant = match self.clone().claimant(false, began).await {
                Err(error @ Error::Unavailable { .. }) if self.left(began) != Some(Duration::ZERO) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(%error, "the wait goes on");
                    }
                    sleep(backoff.pause().min(self.left(began).unwrap_or(Duration::MAX))).await;
                    continue;
                }
                claimant => claimant?,
            };
            let (session, moves) = (claimant.session.clone(), self.client.dispatcher().moves());
            match claimant.granted().await {
                Err(Error::SessionLost { .. }) if is_outage(&session, moves).await => {
                    tracing::debug!("an outage has ended the session of a wait; the lock is claimed anew");
                }
                granted => return granted,
            }
        }
    }

    /// Takes the lock if it is free.
    ///
    /// # Errors
    /// [`Error::LockHeld`] if it isn't, and as [`Lock::acquire`].
    pub async fn try_acquire(self) -> Result<LockGuard> {
        Self { wait: None, ..self }.claimant(true, Instant::now()).await?.try_once().await
    }

    /// The first half of taking the lock, for callers that need the session while they wait. Opens
    /// a session and claims the lock in one log entry. As with [`Lock::session`], the session
    /// outlives the lock, and the wait ends if the session is lost.
    ///
    /// # Errors
    /// [`Error::LockHeld`] if `only_if_free` is set and the lock isn't, [`Error::Unavailable`] if
    /// no member answers within the client's deadline or [`Lock::wait`], and refusals.
    pub async fn begin(self, only_if_free: bool) -> Result<PendingLock> {
        Ok(PendingLock(Claimant { own: false, ..self.claimant(only_if_free, Instant::now()).await? }))
    }

    /// The time that is left of the wait, if it has a limit.
    fn left(&self, began: Instant) -> Option<Duration> {
        self.wait.map(|wait| wait.saturating_sub(began.elapsed()))
    }

    /// Adds the lock's name to an error.
    fn named(&self, error: Error) -> Error {
        match error {
            Error::Unavailable { message } => unanswered(&self.name, &message),
            Error::LockHeld { message } => {
                Error::LockHeld { message: format!("{:?}: {message}", String::from_utf8_lossy(&self.name)) }
            }
            other => other,
        }
    }

    /// Uses the caller's session with a new suffix, or opens a session together with its claim.
    /// That counts as waiting.
    async fn claimant(self, only_if_free: bool, began: Instant) -> Result<Claimant> {
        if let Some(session) = self.session.clone() {
            let suffix = Bytes::from(format!("{:016x}", random_number()));
            return Ok(Claimant { lock: self, session, own: false, suffix, claim: None, began });
        }
        let ((mode, permits), name, value) = (lock_mode(self.mode), self.name.clone(), self.value.clone());
        let claim = v1::SessionClaim { session_id: 0, name, mode: mode.into(), permits, value, only_if_free };
        let opened = self.client.open_session_with_claim(&self.options, claim, self.left(began)).await;
        let (session, claim) = opened.map_err(|error| self.named(error))?;
        Ok(Claimant { lock: self, session, own: true, suffix: Bytes::new(), claim, began })
    }
}

/// Whether an outage or a restore has ended the session, and not an operator.
async fn is_outage(session: &Session, moves: u64) -> bool {
    session.client().dispatcher().moves() != moves || (!session.is_valid() && session.lost().await == Loss::Lapsed)
}

/// A lock whose session is open, from [`Lock::begin`]. If it is dropped, its claim stays until the
/// session ends.
#[derive(Debug)]
#[must_use = "a lock is taken by `acquire` or `try_acquire`"]
pub struct PendingLock(Claimant);

impl PendingLock {
    /// The session that claims the lock.
    pub fn session(&self) -> &Session {
        &self.0.session
    }

    /// Waits until the lock is granted. [`Lock::wait`] counts from [`Lock::begin`].
    ///
    /// # Errors
    /// As [`Lock::acquire`].
    pub async fn acquire(self) -> Result<LockGuard> {
        self.0.granted().await
    }

    /// Like [`PendingLock::acquire`] for an exclusive lock, but as a candidate, so that the
    /// operators' page shows the name as an election. It costs one more log entry.
    ///
    /// # Errors
    /// As [`Lock::acquire`]. The claim may then stay until the session ends.
    pub async fn campaign(self) -> Result<LockGuard> {
        if self.0.is_out_of_time() {
            return self.0.granted().await;
        }
        let wait = self.0.queue_wait();
        let Claimant { lock, session, suffix, .. } = &self.0;
        let repeated = AtomicBool::new(false);
        let request = |wait_ms, attempt| {
            repeated.store(attempt > 1, Ordering::Relaxed);
            let (name, value, suffix) = (lock.name.clone(), lock.value.clone(), suffix.clone());
            v1::ElectionCampaignRequest { name, session_id: session.id(), suffix, value, wait_ms, attempt }
        };
        let claim = claim_in(wait.granted(request).await?.claim, "campaign")?;
        Ok(LockGuard::new(session.clone(), false, claim, repeated.into_inner()))
    }

    /// Takes the lock if that needs no wait.
    ///
    /// # Errors
    /// As [`Lock::try_acquire`].
    pub async fn try_acquire(self) -> Result<LockGuard> {
        self.0.try_once().await
    }
}

/// A lock with the session that claims it.
#[derive(Debug)]
struct Claimant {
    lock: Lock,
    session: Session,
    /// The session ends with this lock.
    own: bool,
    suffix: Bytes,
    /// The claim, if it was made together with the session.
    claim: Option<v1::Claim>,
    began: Instant,
}

impl Claimant {
    fn is_out_of_time(&self) -> bool {
        self.lock.left(self.began).is_some_and(|left| left < QUEUE_TIME_MIN)
    }

    fn queue_wait(&self) -> QueueWait<'_> {
        let Self { lock, session, claim, began, .. } = self;
        let queued = claim.as_ref().is_some_and(|claim| !claim.owner);
        QueueWait { name: &lock.name, client: &lock.client, session, bound: lock.left(*began), queued }
    }

    /// Takes the lock if it is free.
    async fn try_once(self) -> Result<LockGuard> {
        let Self { lock, session, own, suffix, claim, began } = self;
        if claim.as_ref().is_some_and(|claim| claim.owner) {
            return Ok(LockGuard::new(session, own, claim_in(claim, "try to acquire")?, false));
        }
        let mut guard = (!own).then(|| lock.client.clean_up_later(session.withdrawal(&lock.name, &suffix)));
        if claim.is_some() {
            return Err(lock.named(Error::LockHeld { message: "other claims are ahead in the queue".to_owned() }));
        }
        let (mode, permits) = lock_mode(lock.mode);
        let repeated = AtomicBool::new(false);
        // A member that withdraws an attempt that was given up can't hit a later one.
        let request = |attempt: u32| {
            repeated.store(attempt > 1, Ordering::Relaxed);
            v1::LockTryAcquireRequest {
                name: lock.name.clone(),
                session_id: session.id(),
                suffix: suffix.clone(),
                mode: mode.into(),
                permits,
                value: lock.value.clone(),
                attempt: attempt.into(),
            }
        };
        let plan =
            lock.client.write("try to acquire", Safety::Idempotent).about(session.id(), 0).within(lock.left(began));
        let mut settled = || guard.as_mut().into_iter().for_each(CleanupGuard::disarm);
        match lock.client.dispatcher().call(plan, request).await {
            Ok(answer) => {
                let claim = claim_in(answer.body.claim, "try to acquire")?;
                settled();
                Ok(LockGuard::new(session, own, claim, repeated.into_inner()))
            }
            Err(failure) => {
                if matches!(failure.error, Error::LockHeld { .. }) && !failure.repeated {
                    settled();
                }
                Err(lock.named(failure.error))
            }
        }
    }

    /// Claims, and waits for the grant.
    async fn granted(self) -> Result<LockGuard> {
        if self.is_out_of_time() && self.session.is_valid() {
            let name = self.lock.name.clone();
            return match Box::pin(self.try_once()).await {
                Err(Error::LockHeld { .. }) => Err(contended(&name)),
                Err(Error::Unknown { message }) => Err(unanswered(&name, &message)),
                granted => granted,
            };
        }
        if self.claim.as_ref().is_some_and(|claim| claim.owner) && self.session.is_valid() {
            return Ok(LockGuard::new(self.session, self.own, claim_in(self.claim, "acquire")?, false));
        }
        let wait = self.queue_wait();
        let Self { lock, session, own, suffix, claim, .. } = &self;
        // Closing an own session takes the claim along.
        let mut guard = (!own).then(|| lock.client.clean_up_later(session.withdrawal(&lock.name, suffix)));
        let (mode, permits) = lock_mode(lock.mode);
        let repeated = AtomicBool::new(false);
        let request = |wait_ms, attempt| {
            repeated.store(attempt > 1, Ordering::Relaxed);
            v1::LockAcquireRequest {
                name: lock.name.clone(),
                session_id: session.id(),
                suffix: suffix.clone(),
                mode: mode.into(),
                permits,
                value: lock.value.clone(),
                wait_ms,
                attempt,
                queued: claim.is_some(),
            }
        };
        let claim = claim_in(wait.granted(request).await?.claim, "acquire")?;
        guard.as_mut().into_iter().for_each(CleanupGuard::disarm);
        Ok(LockGuard::new(session.clone(), *own, claim, repeated.into_inner()))
    }
}
