//! Sessions and claims that last as long as a connection. The member renews them for the client.

use std::{pin::pin, time::Duration};

use futures::future::BoxFuture;
use ringfence_core::{Claim, ClaimView, Refusal, SessionId, query::Owner};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::{
    Leaving, Service, ServiceError,
    waiting::{self, Start, Until},
    watch::Signal,
    writes::CloseSession,
};

/// The lease ends here a little sooner than on the leader, whose clock may run faster.
const LEASE_PER_CENT: u32 = 99;

/// Why a client can't count on its session or claim any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Loss {
    /// The session was closed, or has expired.
    #[error("the session is gone")]
    SessionGone,
    /// The session may have expired.
    #[error("the session could not be renewed in time")]
    NotRenewed,
    /// The claim was released by force, or the caller lost its permission.
    #[error("it was taken away")]
    Revoked,
    /// This member is leaving.
    #[error("this member can't vouch for it any more")]
    MemberLeaving,
}

/// A session that lives while its connection calls [`Self::keep_alive`]. Dropping it closes it.
pub struct ConnectionSession {
    service: Service,
    id: SessionId,
    ttl: Duration,
    /// When the last acknowledged renewal was sent.
    renewed: Instant,
}

impl ConnectionSession {
    /// Takes over a session. `sent` is when the request that opened it was sent.
    pub fn new(service: &Service, id: SessionId, ttl_ms: u64, sent: Instant) -> Self {
        Self { service: service.clone(), id, ttl: Duration::from_millis(ttl_ms), renewed: sent }
    }

    /// Waits until a third of the TTL has passed, and renews the session. Cancel safe.
    ///
    /// # Errors
    /// [`Loss::SessionGone`], [`Loss::NotRenewed`].
    pub async fn keep_alive(&mut self) -> Result<(), Loss> {
        sleep_until(self.renewed + self.ttl / 3).await;
        let (end, pause) = (self.renewed + self.ttl * LEASE_PER_CENT / 100, self.ttl / 20);
        self.renewed = loop {
            let sent = Instant::now();
            match timeout(end.saturating_duration_since(sent), self.service.renew(vec![self.id])).await {
                Ok(Ok(renewed)) if renewed.iter().all(Option::is_some) => break sent,
                Ok(Ok(_)) => return Err(Loss::SessionGone),
                // An election is over soon.
                Ok(Err(_)) if Instant::now() + pause < end => sleep(pause).await,
                _ => return Err(Loss::NotRenewed),
            }
        };
        Ok(())
    }
}

impl Drop for ConnectionSession {
    fn drop(&mut self) {
        let (service, id) = (self.service.clone(), self.id);
        tokio::spawn(async move {
            // If it can't be closed now, it expires.
            if let Err(error) = service.write(CloseSession(id), None).await {
                tracing::debug!(%error, session = %id, "the session of a request wasn't closed");
            }
        });
    }
}

/// A granted claim with a [`ConnectionSession`] of its own. Dropping it releases the claim.
pub struct Hold {
    /// The claim as it was granted.
    pub claim: ClaimView,
    session: ConnectionSession,
    owners_changed: Signal,
    leaving: BoxFuture<'static, Leaving>,
}

impl Hold {
    /// Opens the claim's session and claims in one log entry. Renews the session during the wait.
    ///
    /// # Errors
    /// As [`Service::claim_with_ttl`].
    pub async fn acquire(
        service: &Service,
        claim: Claim,
        ttl_ms: u64,
        owner: String,
        patience: Option<Duration>,
    ) -> Result<Self, ServiceError> {
        let (id, sent) = (claim.session, Instant::now());
        let queued = service.claim_with_ttl(claim.clone(), ttl_ms, owner, Until::Queued).await;
        let mut session = match queued {
            // The queue refuses a claim after its session was opened.
            Ok(_) | Err(ServiceError::Refused(Refusal::LockHeld { .. } | Refusal::PermitsMismatch { .. })) => {
                ConnectionSession::new(service, id, ttl_ms, sent)
            }
            Err(error) => return Err(error),
        };
        let (member, mut view) = (service.member(), queued?);
        let start = Start::Queued(Box::new(view.clone()));
        let mut granted = pin!(waiting::wait(member, service.principal(), claim, start, Until::Granted(patience)));
        while !view.owner {
            tokio::select! {
                biased;
                granted = &mut granted => view = granted?,
                kept = session.keep_alive() => kept.map_err(|_| ServiceError::ClaimLost)?,
            }
        }
        let owners_changed = member.hub.queue(view.name.clone());
        Ok(Self { claim: view, session, owners_changed, leaving: service.leaving() })
    }

    /// Returns after the session's next renewal. Cancel safe.
    ///
    /// # Errors
    /// The claim is lost. Don't call it again then.
    pub async fn keep_alive(&mut self) -> Result<(), Loss> {
        let Self { claim: ClaimView { name, token, .. }, session, .. } = self;
        loop {
            tokio::select! {
                biased;
                _ = &mut self.leaving => return Err(Loss::MemberLeaving),
                () = self.owners_changed.raised() => {}
                kept = session.keep_alive() => return kept,
            }
            // A follower may not have applied the claim yet.
            let found = session.service.look(&Owner { name: name.clone(), token: *token });
            if !found.is_ok_and(|(answer, header)| answer.owner || header.revision < *token) {
                return Err(Loss::Revoked);
            }
        }
    }
}
