//! The guard of a held lock.

use std::{ops::Deref, time::Duration};

use bytes::Bytes;
use futures::future::join_all;
use ringfence_proto::v1;

use super::{handle::HeldLock, successor::successor};
use crate::{
    api::{Claim, LockMode, Txn},
    call::{Error, Failure, Result, Safety, Token},
    session::{Cleanup, Loss, Session},
};

/// A lock, or a set of locks, that is held. Dropping the guard releases the locks in the
/// background; [`LockGuard::release`] waits for the release. The guard has all methods of a
/// [`HeldLock`].
#[derive(Debug)]
#[must_use = "the lock is released when this is dropped"]
pub struct LockGuard {
    held: HeldLock,
    /// Whether the session was opened just for this lock. If so, releasing the lock closes the
    /// session.
    pub(super) own: bool,
    /// Whether the client sent the lock request more than once. If so, an unanswered attempt may
    /// arrive after the release, and claim the lock again.
    repeated: bool,
    /// Whether this guard has set a limit (`max_hold` or `max_idle`) on the session's lease.
    has_limit: bool,
    released: bool,
}

impl LockGuard {
    pub(crate) fn new(session: Session, own: bool, claims: Vec<Claim>, repeated: bool, has_limit: bool) -> Self {
        #[cfg(madsim)]
        let repeated = repeated && !ringfence_probes::plant!(LateClaimStays);
        if has_limit {
            session.lease().take_grant(claims.iter().map(|claim| claim.token).max().unwrap_or_default());
        }
        Self { held: HeldLock::new(session, claims), own, repeated, has_limit, released: false }
    }

    /// Returns a handle for other tasks. It doesn't keep the lock.
    pub fn handle(&self) -> HeldLock {
        self.held.clone()
    }

    /// See [`HeldLock::token`].
    pub fn token(&self) -> Token {
        self.held.token()
    }

    /// See [`HeldLock::token_of`].
    pub fn token_of(&self, name: impl AsRef<[u8]>) -> Option<Token> {
        self.held.token_of(name)
    }

    /// See [`HeldLock::claim`].
    pub fn claim(&self) -> &Claim {
        self.held.claim()
    }

    /// See [`HeldLock::claims`].
    pub fn claims(&self) -> &[Claim] {
        self.held.claims()
    }

    /// See [`HeldLock::session`].
    pub fn session(&self) -> &Session {
        self.held.session()
    }

    /// See [`HeldLock::is_valid`].
    pub fn is_valid(&self) -> bool {
        self.held.is_valid()
    }

    /// See [`HeldLock::remaining`].
    pub fn remaining(&self) -> Duration {
        self.held.remaining()
    }

    /// See [`HeldLock::lost`].
    pub async fn lost(&self) -> Loss {
        self.held.lost().await
    }

    /// Waits until a pending [`LockGuard::lost`] can't notice a forced release, and returns the
    /// cause. That happens with a stale token at members before version 0.4.0. The client logs a
    /// warning too. Cancel safe.
    pub async fn unchecked(&self) -> Error {
        self.held.refusal().await
    }

    /// Waits until the first waiter in the queue has had a higher [priority](crate::Lock::priority)
    /// than this owner for the duration `after`, and returns that waiter's claim. The caller should
    /// then stop its work, release the lock, and request the lock again. An owner without a
    /// priority has priority 0.
    ///
    /// Make `after` longer than the candidates' TTL, so that a candidate that crashes expires
    /// before it can cause a hand-over. The call survives outages, but after each outage the
    /// waiting time starts again from zero. Cancel safe.
    ///
    /// # Errors
    /// [`Error::NotHeld`] or [`Error::SessionLost`] if the lock is lost. [`Error::InvalidArgument`]
    /// unless the guard holds a single exclusive lock.
    pub async fn successor(&self, after: Duration) -> Result<Claim> {
        let [claim @ Claim { mode: LockMode::Exclusive, .. }] = self.claims() else {
            let message = "only one exclusive lock has a successor; sets, shared locks and semaphores have none";
            return Err(Error::InvalidArgument { message: message.to_owned() });
        };
        tokio::select! {
            biased;
            _ = self.session().lease().lost_or_limited() => Err(self.lost_already().unwrap_or(Error::Closed)),
            found = Box::pin(successor(self.session(), claim, after)) => found,
        }
    }

    /// Releases the lock, and closes the session if it was opened for this lock. If the cluster is
    /// unreachable, or the future is dropped, the client keeps retrying in the background until the
    /// cluster answers.
    ///
    /// # Errors
    /// [`Error::NotHeld`] or [`Error::SessionLost`] if the lock was already lost. Work done since
    /// the loss may have overlapped with another owner's work. If the loss was
    /// [`Loss::HeldTooLong`] or [`Loss::Idle`], this call still releases the lock.
    /// [`Error::Unavailable`], [`Error::Unknown`] or [`Error::Timeout`] if the cluster could not be
    /// reached.
    pub async fn release(mut self) -> Result<()> {
        let lost = self.lost_already();
        if self.held.recorded_end() == Some(Loss::Revoked) || !self.session().is_valid() {
            return Err(lost.unwrap_or(Error::SessionLost { session: self.session().id() }));
        }
        self.released = true;
        self.held.end(Loss::Closed);
        let released = match (self.own, self.claims()) {
            (true, _) => self.release_with_session().await,
            (false, [claim]) => self.release_claim(claim).await,
            (false, claims) => {
                join_all(claims.iter().map(|claim| self.release_claim(claim))).await.into_iter().collect()
            }
        };
        if matches!(released, Err(Error::NotHeld { .. } | Error::SessionLost { .. })) {
            self.held.log_loss(Loss::Revoked);
        }
        lost.map_or(released, Err)
    }

    fn lost_already(&self) -> Option<Error> {
        if self.held.recorded_end() == Some(Loss::Revoked) {
            return Some(self.not_held("it was released by force"));
        }
        match self.session().lease().limit_reached() {
            Some(Loss::Idle) => Some(self.not_held("its work made no progress for longer than its max_idle")),
            Some(_) => Some(self.not_held("it was held for longer than its max_hold")),
            None => (!self.session().is_valid()).then_some(Error::SessionLost { session: self.session().id() }),
        }
    }

    async fn release_with_session(&self) -> Result<()> {
        match self.session().close_counting(self.held.outcome()).await? {
            Some(deleted) if deleted < self.claims().len() as u64 => {
                Err(self.not_held("it was already gone before the release"))
            }
            _ => Ok(()),
        }
    }

    async fn release_claim(&self, claim: &Claim) -> Result<()> {
        let client = self.session().client();
        let mut guard = self.session().release_later(self.cleanup(claim));
        let request = v1::LockReleaseRequest {
            name: claim.name.clone(),
            session_id: self.session().id(),
            token: claim.token,
            suffix: Bytes::new(),
            outcome: self.held.outcome(),
        };
        let plan = client.write("release", Safety::Idempotent).about(self.session().id(), claim.token);
        let released = client.dispatcher().release(plan, request, self.session().lease().remark()).await;
        let is_gone = match &released {
            Ok(_) => true,
            Err(failure) => matches!(failure.error, Error::NotHeld { .. } | Error::SessionLost { .. }),
        };
        if is_gone && !self.repeated {
            guard.disarm();
        }
        match released {
            Ok(_) => Ok(()),
            // An earlier attempt of this call has already released the lock.
            Err(Failure { repeated: true, .. }) if is_gone => Ok(()),
            Err(failure) => Err(failure.error),
        }
    }

    fn cleanup(&self, claim: &Claim) -> Cleanup {
        if self.repeated {
            return self.session().withdrawal(&claim.name, &claim.suffix);
        }
        let cause = self.session().lease().remark();
        let outcome = self.held.outcome();
        Cleanup::Release { name: claim.name.clone(), session: self.session().id(), token: claim.token, cause, outcome }
    }

    fn not_held(&self, message: &str) -> Error {
        Error::NotHeld { token: self.token(), message: message.to_owned() }
    }
}

impl Deref for LockGuard {
    type Target = HeldLock;

    fn deref(&self) -> &HeldLock {
        &self.held
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        self.held.end(Loss::Closed);
        if self.has_limit {
            self.session().lease().lift_limit();
        }
        if self.released {
            return;
        }
        match self.own {
            true => self.session().close_soon(self.held.outcome()),
            false if self.session().is_closed() => {}
            false => self.claims().iter().for_each(|claim| drop(self.session().release_later(self.cleanup(claim)))),
        }
    }
}

impl Txn {
    /// Adds [`Txn::when_holds`] for each of a guard's locks.
    pub fn when_holds_all(self, guard: &LockGuard) -> Self {
        guard.held.fenced(self)
    }
}
