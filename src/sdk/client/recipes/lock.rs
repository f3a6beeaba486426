//! Taking locks: exclusive, shared, semaphores.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use bytes::Bytes;
use ringfence_proto::v1;
use tokio::time::{Instant, sleep};

use super::{guard::LockGuard, queue::QueueWait};
use crate::{
    api::{LockMode, claim_in, copy, lock_mode},
    call::{Backoff, Error, Result, Safety, random_number},
    session::{CleanupGuard, Client, Loss, Session, SessionOptions},
};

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

    /// Waits at most so long. Without it `acquire` waits for ever.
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
    /// [`Error::Timeout`] if the bound of the wait has passed, [`Error::Unavailable`] if no member
    /// answers at the beginning: within the bound of the wait, or else the client's deadline;
    /// [`Error::SessionLost`] if the session ended meanwhile, [`Error::NotHeld`] if the claim was
    /// released by force, and refusals.
    pub async fn acquire(self) -> Result<LockGuard> {
        let began = Instant::now();
        if self.session.is_some() {
            return self.claimant(false, None).await?.granted(began).await;
        }
        let mut backoff = Backoff::new(&self.client.dispatcher().retry);
        let mut is_answered = false;
        loop {
            let left = self.wait.map(|wait| wait.saturating_sub(began.elapsed()));
            if is_answered && left == Some(Duration::ZERO) {
                return Err(Error::Timeout { message: "acquire: not granted through an outage".to_owned() });
            }
            // Opening the session counts as waiting.
            let claimant = match self.clone().claimant(false, left).await {
                Err(Error::Unavailable { .. }) if left.map_or(is_answered, |left| !left.is_zero()) => {
                    sleep(backoff.pause()).await;
                    continue;
                }
                claimant => claimant?,
            };
            is_answered = true;
            let session = claimant.session.clone();
            match claimant.granted(began).await {
                Err(Error::SessionLost { .. }) if !session.is_valid() && session.lost().await == Loss::Lapsed => {
                    tracing::debug!("the session of a wait has lapsed; the lock is claimed anew");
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
        self.claimant(true, None).await?.try_once().await
    }

    /// The first half of taking the lock, for callers that need the session while they wait. Opens
    /// a session and claims the lock in one log entry. As with [`Lock::session`], the session
    /// outlives the lock, and the wait ends if the session is lost.
    ///
    /// # Errors
    /// [`Error::LockHeld`] if `only_if_free` is set and the lock isn't, [`Error::Unavailable`] if
    /// no member answers within the client's deadline, and refusals.
    pub async fn begin(self, only_if_free: bool) -> Result<PendingLock> {
        Ok(PendingLock(Claimant { own: false, ..self.claimant(only_if_free, None).await? }))
    }

    /// Uses the caller's session with a new suffix, or opens a session together with its claim.
    /// That takes no longer than `left`.
    async fn claimant(self, only_if_free: bool, left: Option<Duration>) -> Result<Claimant> {
        if let Some(session) = self.session.clone() {
            let suffix = Bytes::from(format!("{:016x}", random_number()));
            return Ok(Claimant { lock: self, session, own: false, suffix, claim: None });
        }
        let ((mode, permits), name, value) = (lock_mode(self.mode), self.name.clone(), self.value.clone());
        let claim = v1::SessionClaim { session_id: 0, name, mode: mode.into(), permits, value, only_if_free };
        let time = self.client.deadline().min(left.unwrap_or(Duration::MAX).max(Duration::from_millis(1)));
        let (session, claim) = self.client.open_session_with_claim(&self.options, claim, time).await?;
        Ok(Claimant { lock: self, session, own: true, suffix: Bytes::new(), claim })
    }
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

    /// Waits until the lock is granted.
    ///
    /// # Errors
    /// As [`Lock::acquire`].
    pub async fn acquire(self) -> Result<LockGuard> {
        self.0.granted(Instant::now()).await
    }

    /// Like [`PendingLock::acquire`] for an exclusive lock, but as a candidate, so that the
    /// operators' page shows the name as an election. It costs one more log entry.
    ///
    /// # Errors
    /// As [`Lock::acquire`]. The claim may then stay until the session ends.
    pub async fn campaign(self) -> Result<LockGuard> {
        let Claimant { lock, session, suffix, .. } = self.0;
        let wait = QueueWait { what: "campaign", client: &lock.client, session: &session, bound: lock.wait };
        let repeated = AtomicBool::new(false);
        let request = |wait_ms, attempt| {
            repeated.store(attempt > 1, Ordering::Relaxed);
            let (name, value, suffix) = (lock.name.clone(), lock.value.clone(), suffix.clone());
            v1::ElectionCampaignRequest { name, session_id: session.id(), suffix, value, wait_ms, attempt }
        };
        let claim = claim_in(wait.granted(request).await?.claim, "campaign")?;
        Ok(LockGuard::new(session, false, claim, repeated.into_inner()))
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
}

impl Claimant {
    /// Takes the lock if it is free.
    async fn try_once(self) -> Result<LockGuard> {
        let Self { lock, session, own, suffix, claim } = self;
        if claim.as_ref().is_some_and(|claim| claim.owner) {
            return Ok(LockGuard::new(session, own, claim_in(claim, "try to acquire")?, false));
        }
        let mut guard = (!own).then(|| lock.client.clean_up_later(session.withdrawal(&lock.name, &suffix)));
        if claim.is_some() {
            return Err(Error::LockHeld { message: "other claims are ahead in the queue".to_owned() });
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
        let plan = lock.client.write("try to acquire", Safety::Idempotent).about(session.id(), 0);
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
                Err(failure.error)
            }
        }
    }

    /// Claims, and waits for the grant.
    async fn granted(self, began: Instant) -> Result<LockGuard> {
        let Self { lock, session, own, suffix, claim } = self;
        if claim.as_ref().is_some_and(|claim| claim.owner) && session.is_valid() {
            return Ok(LockGuard::new(session, own, claim_in(claim, "acquire")?, false));
        }
        let wait = QueueWait {
            what: "acquire",
            client: &lock.client,
            session: &session,
            bound: lock.wait.map(|wait| wait.saturating_sub(began.elapsed())),
        };
        // Closing an own session takes the claim along.
        let mut guard = (!own).then(|| lock.client.clean_up_later(session.withdrawal(&lock.name, &suffix)));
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
        Ok(LockGuard::new(session, own, claim, repeated.into_inner()))
    }
}
