//! The guard of a held lock.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures::future::{join_all, select_all};
use ringfence_proto::v1;

use super::{
    revocation::{Bookmark, revoked},
    successor::successor,
};
use crate::{
    api::{Claim, LockMode, Txn},
    call::{Error, Failure, Result, Safety, Token},
    session::{Cleanup, Loss, Session},
};

/// A lock, or a set of locks, that is held. Dropping the guard releases the locks in the
/// background; [`LockGuard::release`] waits for the release.
#[derive(Debug)]
#[must_use = "the lock is released when this is dropped"]
pub struct LockGuard {
    session: Session,
    /// Whether the session was opened just for this lock. If so, releasing the lock closes the
    /// session.
    own: bool,
    /// The granted claims; never empty.
    claims: Vec<Claim>,
    /// One for each claim.
    bookmarks: Vec<Bookmark>,
    /// Whether the client sent the lock request more than once. If so, an unanswered attempt may
    /// arrive after the release, and claim the lock again.
    repeated: bool,
    /// Whether this guard has set a time limit (`max_hold`) on the session's renewals.
    has_limit: bool,
    revoked: AtomicBool,
    released: bool,
}

impl LockGuard {
    pub(super) fn new(
        session: Session,
        own: bool,
        claims: Vec<Claim>,
        repeated: bool,
        max_hold: Option<Duration>,
    ) -> Self {
        #[cfg(madsim)]
        let repeated = repeated && !ringfence_probes::plant!(LateClaimStays);
        if let Some(limit) = max_hold {
            session.lease().limit_renewals(limit);
        }
        let has_limit = max_hold.is_some();
        let bookmarks = claims.iter().map(|_| Bookmark::new()).collect();
        Self { session, own, claims, bookmarks, repeated, has_limit, revoked: AtomicBool::new(false), released: false }
    }

    /// The fencing token: give it to the resource that the lock protects. For a set of locks, this
    /// is the first lock's token; see [`LockGuard::token_of`].
    pub fn token(&self) -> Token {
        self.claim().token
    }

    /// The fencing token of the lock with this name, or `None` if this guard doesn't include that
    /// lock.
    pub fn token_of(&self, name: impl AsRef<[u8]>) -> Option<Token> {
        self.claims.iter().find(|claim| claim.name == name.as_ref()).map(|claim| claim.token)
    }

    /// The claim as it was granted. For a set of locks, this is the first lock's claim.
    pub fn claim(&self) -> &Claim {
        &self.claims[0]
    }

    /// The claims as they were granted, in the order of their names.
    pub fn claims(&self) -> &[Claim] {
        &self.claims
    }

    /// The session that holds the lock.
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// Whether the lock is certainly still held, provided that clock drift is within the allowance.
    /// The lock is held if the session is valid, `max_hold` hasn't passed, and the client hasn't
    /// noticed a forced release. The client notices that at once while a task awaits
    /// [`LockGuard::lost`], and otherwise at the next renewal, if the members have version 0.4.0.
    /// Sends no request.
    pub fn is_valid(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// How much longer the lock is certainly held, even if no further renewal succeeds.
    pub fn remaining(&self) -> Duration {
        let mut claims = self.claims.iter().zip(&self.bookmarks);
        let is_gone = claims.any(|(claim, bookmark)| bookmark.is_gone(&self.session, claim));
        match is_gone || self.revoked.load(Ordering::Relaxed) {
            true => Duration::ZERO,
            false => self.session.remaining().min(self.session.lease().until_limit().unwrap_or(Duration::MAX)),
        }
    }

    /// Waits until the lock is lost, because its session ended, it was released by force, or its
    /// `max_hold` has passed. A set counts as lost as soon as one of its locks is lost. The set's
    /// other locks stay held until the guard is released or dropped. Cancel safe.
    pub async fn lost(&self) -> Loss {
        if self.revoked.load(Ordering::Relaxed) {
            return Loss::Revoked;
        }
        let claims = self.claims.iter().zip(&self.bookmarks);
        let watches = claims.map(|(claim, bookmark)| Box::pin(revoked(&self.session, claim, bookmark)));
        let any_revoked = select_all(watches);
        tokio::select! {
            biased;
            how = self.session.lease().lost_or_limited() => how,
            _ = any_revoked => {
                self.revoked.store(true, Ordering::Relaxed);
                Loss::Revoked
            }
        }
    }

    /// Waits until a pending [`LockGuard::lost`] can't notice a forced release, and returns the
    /// cause. That happens with a stale token at members before version 0.4.0. The client logs a
    /// warning too. Cancel safe.
    pub async fn unchecked(&self) -> Error {
        let mut seen = 0;
        loop {
            let refusal;
            (seen, refusal) = self.bookmarks[0].refusal.later(seen).await;
            if let Some(refusal) = refusal {
                return refusal;
            }
        }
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
    /// unless the guard holds a single exclusive lock. [`Error::Protocol`] from members before
    /// version 0.3.0.
    pub async fn successor(&self, after: Duration) -> Result<Claim> {
        let [claim @ Claim { mode: LockMode::Exclusive, .. }] = &self.claims[..] else {
            let message = "only one exclusive lock has a successor; sets, shared locks and semaphores have none";
            return Err(Error::InvalidArgument { message: message.to_owned() });
        };
        tokio::select! {
            biased;
            _ = self.session.lease().lost_or_limited() => Err(self.lost_already().unwrap_or(Error::Closed)),
            found = Box::pin(successor(&self.session, claim, after)) => found,
        }
    }

    /// Releases the lock, and closes the session if it was opened for this lock. If the cluster is
    /// unreachable, or the future is dropped, the client keeps retrying in the background until the
    /// cluster answers.
    ///
    /// # Errors
    /// [`Error::NotHeld`] or [`Error::SessionLost`] if the lock was already lost. Work done since
    /// the loss may have overlapped with another owner's work. If the loss was
    /// [`Loss::HeldTooLong`], this call still releases the lock. [`Error::Unavailable`],
    /// [`Error::Unknown`] or [`Error::Timeout`] if the cluster could not be reached.
    pub async fn release(mut self) -> Result<()> {
        let lost = self.lost_already();
        if self.revoked.load(Ordering::Relaxed) || !self.session.is_valid() {
            return Err(lost.unwrap_or(Error::SessionLost { session: self.session.id() }));
        }
        self.released = true;
        let released = match (self.own, &self.claims[..]) {
            (true, _) => self.release_with_session().await,
            (false, [claim]) => self.release_claim(claim).await,
            (false, claims) => {
                join_all(claims.iter().map(|claim| self.release_claim(claim))).await.into_iter().collect()
            }
        };
        lost.map_or(released, Err)
    }

    fn lost_already(&self) -> Option<Error> {
        if self.revoked.load(Ordering::Relaxed) {
            return Some(self.not_held("it was released by force"));
        }
        if self.session.lease().until_limit() == Some(Duration::ZERO) {
            return Some(self.not_held("it was held for longer than its max_hold"));
        }
        let session = self.session.id();
        (!self.session.is_valid()).then_some(Error::SessionLost { session })
    }

    async fn release_with_session(&self) -> Result<()> {
        match self.session.close_counting().await? {
            Some(deleted) if deleted < self.claims.len() as u64 => {
                Err(self.not_held("it was already gone before the release"))
            }
            _ => Ok(()),
        }
    }

    async fn release_claim(&self, claim: &Claim) -> Result<()> {
        let client = self.session.client();
        let mut guard = client.clean_up_later(self.cleanup(claim));
        let request = v1::LockReleaseRequest {
            name: claim.name.clone(),
            session_id: self.session.id(),
            token: claim.token,
            suffix: Bytes::new(),
        };
        let plan = client.write("release", Safety::Idempotent).about(self.session.id(), claim.token);
        let released = client.call(plan, request).await;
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
            return self.session.withdrawal(&claim.name, &claim.suffix);
        }
        Cleanup::Release { name: claim.name.clone(), session: self.session.id(), token: claim.token }
    }

    fn not_held(&self, message: &str) -> Error {
        Error::NotHeld { token: self.token(), message: message.to_owned() }
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        if self.has_limit {
            self.session.lease().lift_limit();
        }
        if self.released {
            return;
        }
        match self.own {
            true => self.session.close_soon(),
            false if self.session.is_closed() => {}
            false => {
                self.claims.iter().for_each(|claim| drop(self.session.client().clean_up_later(self.cleanup(claim))))
            }
        }
    }
}

impl Txn {
    /// Adds [`Txn::when_holds`] for each of a guard's locks.
    pub fn when_holds_all(self, guard: &LockGuard) -> Self {
        guard.claims.iter().fold(self, |txn, claim| txn.when_holds(&claim.name, claim.token))
    }
}
