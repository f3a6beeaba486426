//! Sessions and claims that last as long as a connection. The member renews them for the client.

use std::{future::pending, pin::pin, time::Duration};

use futures::future::{BoxFuture, select_all};
use ringfence_core::{Claim, ClaimView, OpenSession, Refusal, Remark, SessionId, query::Owner};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::{
    Leaving, Service, ServiceError,
    calls::writes::CloseSession,
    locks::{self, Until},
    watch::Signal,
};

/// The percentage of a session's TTL that this member relies on. The member assumes a slightly
/// shorter lease, because the leader's clock may run faster than its own.
const LEASE_PER_CENT: u32 = 99;

/// Why a client can't count on its session or claim any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Loss {
    /// The session was closed, or has expired.
    #[error("the session is gone")]
    SessionGone,
    /// The session wasn't renewed in time, so it may have expired.
    #[error("the session could not be renewed in time")]
    NotRenewed,
    /// The claim was released by force, or the caller lost its permission.
    #[error("it was taken away")]
    Revoked,
    /// This member is stopping, or has lost its quorum.
    #[error("this member can't vouch for it any more")]
    MemberLeaving,
    #[error("it was held for longer than max_hold")]
    HeldTooLong,
}

/// A session that stays alive as long as its connection calls [`Self::keep_alive`]. Dropping the
/// value closes the session.
pub struct ConnectionSession {
    service: Service,
    id: SessionId,
    ttl: Duration,
    /// When the last acknowledged renewal was sent.
    renewed: Instant,
    /// If set, dropping this value lets the session expire instead of closing it.
    is_left_to_expire: bool,
    /// Why this member gave the session up for its client, if it did.
    gave_up: Option<&'static str>,
}

impl ConnectionSession {
    /// Wraps a session that is already open. `sent` is when the request that opened it was sent.
    pub fn new(service: &Service, id: SessionId, ttl_ms: u64, sent: Instant) -> Self {
        let ttl = Duration::from_millis(ttl_ms);
        Self { service: service.clone(), id, ttl, renewed: sent, is_left_to_expire: false, gave_up: None }
    }

    /// Whether the last renewal is recent enough to tell the client of it. The client counts the
    /// rest of the TTL from that message.
    fn is_fresh(&self) -> bool {
        self.renewed.elapsed() < self.ttl / 3
    }

    /// Waits until a third of the TTL has passed, and renews the session. On return, two thirds of
    /// the TTL remain, even if this member was paused meanwhile. Cancel safe.
    pub async fn keep_alive(&mut self) -> Result<(), Loss> {
        loop {
            self.renew().await?;
            if self.is_fresh() {
                return Ok(());
            }
        }
    }

    async fn renew(&mut self) -> Result<(), Loss> {
        sleep_until(self.renewed + self.ttl / 3).await;
        let (end, pause) = (self.renewed + self.ttl * LEASE_PER_CENT / 100, self.ttl / 20);
        self.renewed = loop {
            let sent = Instant::now();
            match timeout(end.saturating_duration_since(sent), self.service.renew(vec![self.id])).await {
                Ok(Ok(renewed)) if renewed.iter().all(Option::is_some) => break sent,
                Ok(Ok(_)) => return Err(Loss::SessionGone),
                // Retry while the lease lasts: a renewal usually fails because of a Raft election,
                // which ends soon.
                Ok(Err(_)) if Instant::now() + pause < end => sleep(pause).await,
                _ => {
                    self.gave_up = Some("unrenewed");
                    return Err(Loss::NotRenewed);
                }
            }
        };
        Ok(())
    }
}

impl Drop for ConnectionSession {
    fn drop(&mut self) {
        if self.is_left_to_expire {
            return;
        }
        let (service, id) = (self.service.clone(), self.id);
        let remark = self.gave_up.map(|cause| Remark::GaveUp(cause.to_owned()));
        ringfence_replica::spawn(async move {
            // If closing fails, the session expires by itself.
            if let Err(error) = service.write_with(CloseSession(id), remark).await {
                tracing::debug!(%error, session = %id, "the session of a request wasn't closed");
            }
        });
    }
}

/// Granted claims, with their own [`ConnectionSession`]. Dropping the hold releases the claims.
pub struct Hold {
    /// The claims as they were granted, in the order of the request.
    pub claims: Vec<ClaimView>,
    session: ConnectionSession,
    owners_changed: Vec<Signal>,
    leaving: BoxFuture<'static, Leaving>,
    /// Resolves when the maximum hold time has passed.
    limit: BoxFuture<'static, ()>,
    /// Resolves when the election's leader should yield to a candidate with a higher priority.
    successor: BoxFuture<'static, ()>,
}

/// An event that doesn't end a [`Hold`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldEvent {
    Renewed,
    /// A candidate with a higher priority is next in the queue; see [`Hold::yield_after`].
    Outranked,
}

impl Hold {
    /// Opens a session and makes the claims in one log entry. Renews the session while the claims
    /// wait.
    pub async fn acquire(
        service: &Service,
        claims: Vec<Claim>,
        ttl_ms: u64,
        owner: String,
        patience: Option<Duration>,
    ) -> Result<Self, ServiceError> {
        let (id, sent) = (claims.first().ok_or(ServiceError::UnexpectedReply)?.session, Instant::now());
        let queued = match &claims[..] {
            [claim] => service.claim_with_ttl(claim.clone(), ttl_ms, owner, Until::Queued).await.map(|view| vec![view]),
            _ => service.claim_all(Some(OpenSession::new(id, ttl_ms, owner)), claims.clone(), Until::Queued).await,
        };
        let mut session = match queued {
            // The session exists even if a claim was refused, because the entry opens the session
            // first.
            Ok(_) | Err(ServiceError::Refused(Refusal::LockHeld { .. } | Refusal::PermitsMismatch { .. })) => {
                ConnectionSession::new(service, id, ttl_ms, sent)
            }
            Err(error) => return Err(error),
        };
        let mut views = queued?;
        let mut granted = pin!(service.await_grant(claims, views.clone(), patience));
        while !views.iter().all(|view| view.owner) {
            tokio::select! {
                biased;
                granted = &mut granted => views = granted?,
                kept = session.keep_alive() => kept.map_err(|_| ServiceError::ClaimLost)?,
            }
        }
        // After a pause, this member may see a grant whose session has expired since.
        if !session.is_fresh() {
            session.keep_alive().await.map_err(|_| ServiceError::ClaimLost)?;
        }
        let owners_changed = views.iter().map(|view| service.member().hub.queue(view.name.clone())).collect();
        let (limit, successor) = (Box::pin(pending()), Box::pin(pending()));
        Ok(Self { claims: views, session, owners_changed, leaving: service.leaving(), limit, successor })
    }

    /// Makes the hold end with [`Loss::HeldTooLong`] once `limit` has passed. The session is then
    /// left to expire, so the client has the rest of the lease to stop its work.
    pub fn max_hold(&mut self, limit: Duration) {
        self.limit = Box::pin(sleep(limit));
    }

    /// Keeps the claims until their lease ends, even if the hold is dropped. Call it when the
    /// client may still count on them.
    pub fn leave_to_expire(&mut self) {
        self.session.is_left_to_expire = true;
    }

    /// Makes the hold report [`HoldEvent::Outranked`] once, when the first waiter has had a higher
    /// priority than this leader for the duration `after`.
    pub fn yield_after(&mut self, after: Duration) {
        let Some(ClaimView { name, token, .. }) = self.claims.first().cloned() else { return };
        let service = self.session.service.clone();
        self.successor = Box::pin(async move {
            service.member().replica.wait_revision(token).await;
            // Ignore errors: `keep_alive` detects a lost claim or permission by itself.
            if locks::successor(&service, name, token, after).await.is_err() {
                pending::<()>().await;
            }
        });
    }

    /// Returns after the session's next renewal, or when the leader should yield. Cancel safe.
    ///
    /// # Errors
    /// Fails if a claim was lost. Don't call this method again after an error.
    pub async fn keep_alive(&mut self) -> Result<HoldEvent, Loss> {
        loop {
            let changed = select_all(self.owners_changed.iter_mut().map(|signal| Box::pin(signal.raised())));
            tokio::select! {
                biased;
                () = &mut self.limit => {
                    self.session.is_left_to_expire = true;
                    return Err(Loss::HeldTooLong);
                }
                _ = &mut self.leaving => {
                    // The client may be cut off too, and rely on the rest of its lease.
                    self.session.is_left_to_expire = true;
                    return Err(Loss::MemberLeaving);
                }
                () = async { changed.await.0 } => {}
                () = &mut self.successor => {
                    self.successor = Box::pin(pending());
                    return Ok(HoldEvent::Outranked);
                }
                kept = self.session.keep_alive() => return kept.map(|()| HoldEvent::Renewed),
            }
            if !self.claims.iter().all(|claim| self.still_owns(claim)) {
                // Let the session expire instead of closing it: the client may still be working
                // under the other locks of a set.
                self.session.is_left_to_expire = self.claims.len() > 1;
                self.session.gave_up = Some("revoked");
                return Err(Loss::Revoked);
            }
        }
    }

    fn still_owns(&self, claim: &ClaimView) -> bool {
        // The caller's rights don't matter here: a held lock outlives its login, and a revocation.
        let found = self.session.service.member().read(&Owner { name: claim.name.clone(), token: claim.token });
        // Assume ownership if this member hasn't applied the claim yet, as can happen on a
        // follower.
        found.is_ok_and(|(answer, header)| answer.owner || header.revision < claim.token)
    }
}
