//! A lock that is held.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use bytes::Bytes;
use ringfence_proto::v1;

use super::revocation::revoked;
use crate::{
    api::Claim,
    call::{Error, Failure, Result, Safety, Token},
    session::{Cleanup, Loss, Session},
};

/// A lock that is held. Dropping it releases in the background; [`LockGuard::release`] says when it
/// is done.
#[derive(Debug)]
#[must_use = "the lock is released when this is dropped"]
pub struct LockGuard {
    session: Session,
    /// The session was opened for this lock, and goes with it.
    own: bool,
    claim: Claim,
    /// The client sent the lock request several times. An unanswered attempt may arrive after the
    /// release, and claim the lock again.
    repeated: bool,
    revoked: AtomicBool,
    released: bool,
}

impl LockGuard {
    pub(crate) fn new(session: Session, own: bool, claim: Claim, repeated: bool) -> Self {
        #[cfg(madsim)]
        let repeated = repeated && !ringfence_probes::on(ringfence_probes::Bug::LateClaimStays);
        Self { session, own, claim, repeated, revoked: AtomicBool::new(false), released: false }
    }

    /// The fencing token: give it to what the lock protects.
    pub fn token(&self) -> Token {
        self.claim.token
    }

    /// The claim as it was granted.
    pub fn claim(&self) -> &Claim {
        &self.claim
    }

    /// The session that holds it.
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// The lock is surely still held, if clocks run as assumed: the session is valid, and no
    /// release by force was noticed. Such a release is noticed at once while somebody awaits
    /// [`LockGuard::lost`], else not. Asks nobody.
    pub fn is_valid(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// How long the lock is surely held from now on, if nothing more is heard.
    pub fn remaining(&self) -> Duration {
        match self.revoked.load(Ordering::Relaxed) {
            true => Duration::ZERO,
            false => self.session.remaining(),
        }
    }

    /// Waits until the lock is lost: with its session, or by force. Cancel safe.
    pub async fn lost(&self) -> Loss {
        if self.revoked.load(Ordering::Relaxed) {
            return Loss::Revoked;
        }
        tokio::select! {
            biased;
            how = self.session.lost() => how,
            () = revoked(self.session.client(), &self.claim) => {
                self.revoked.store(true, Ordering::Relaxed);
                Loss::Revoked
            }
        }
    }

    /// Releases the lock, and closes the session if it was opened for this lock. If the cluster
    /// can't be told now, or the future is dropped, it is told in the background, after any
    /// outage.
    ///
    /// # Errors
    /// [`Error::NotHeld`] or [`Error::SessionLost`] if it was lost before: what was done under it
    /// since may have met another owner. [`Error::Unavailable`], [`Error::Unknown`] or
    /// [`Error::Timeout`] if the cluster could not be told.
    pub async fn release(mut self) -> Result<()> {
        if let Some(how) = self.lost_already() {
            return Err(how);
        }
        self.released = true;
        match self.own {
            true => self.release_with_session().await,
            false => self.release_claim().await,
        }
    }

    fn lost_already(&self) -> Option<Error> {
        if self.revoked.load(Ordering::Relaxed) {
            return Some(self.not_held("it was released by force"));
        }
        let session = self.session.id();
        (!self.session.is_valid()).then_some(Error::SessionLost { session })
    }

    async fn release_with_session(&self) -> Result<()> {
        match self.session.close_counting().await? {
            Some(0) => Err(self.not_held("it was gone before")),
            _ => Ok(()),
        }
    }

    async fn release_claim(&self) -> Result<()> {
        let client = self.session.client();
        let mut guard = client.clean_up_later(self.cleanup());
        let request = v1::LockReleaseRequest {
            name: self.claim.name.clone(),
            session_id: self.session.id(),
            token: self.claim.token,
            suffix: Bytes::new(),
        };
        let plan = client.write("release", Safety::Idempotent).about(self.session.id(), self.claim.token);
        let released = client.call(plan, request).await;
        let is_gone = match &released {
            Ok(_) => true,
            Err(failure) => matches!(failure.error, Error::NotHeld { .. } | Error::SessionLost { .. }),
        };
        if is_gone && !self.repeated {
            guard.disarm();
        }
        let Err(Failure { error, repeated }) = released else { return Ok(()) };
        if !is_gone {
            return Err(error);
        }
        match repeated {
            // An earlier attempt of this call has done it.
            true => Ok(()),
            false => Err(error),
        }
    }

    fn cleanup(&self) -> Cleanup {
        if self.repeated {
            return self.session.withdrawal(&self.claim.name, &self.claim.suffix);
        }
        Cleanup::Release { name: self.claim.name.clone(), session: self.session.id(), token: self.claim.token }
    }

    fn not_held(&self, message: &str) -> Error {
        Error::NotHeld { token: self.claim.token, message: message.to_owned() }
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        if self.released {
            return;
        }
        match self.own {
            true => self.session.close_soon(),
            false if self.session.is_closed() => {}
            false => drop(self.session.client().clean_up_later(self.cleanup())),
        }
    }
}
