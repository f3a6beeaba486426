//! Opens a session together with its first claims, in one log entry.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use ringfence_proto::v1;
use tonic::Status;

use super::{
    cleanup::Cleanup,
    client::Client,
    handle::{Session, SessionOptions, not_opened},
};
use crate::{
    call::{Attempt, Error, Result, Safety, SessionId, random_number},
    wire::HasHeader,
};

/// The claims that a new session begins with. The session's id is filled in later.
pub(crate) enum FirstClaims {
    One(v1::SessionClaim),
    Set(v1::LockAcquireAllRequest),
}

/// The response to opening a session, from either of the two RPCs that can open one.
struct Opened {
    header: Option<v1::ResponseHeader>,
    session: SessionId,
    ttl_ms: u64,
    claims: Vec<v1::Claim>,
}

impl HasHeader for Opened {
    fn header(&self) -> Option<&v1::ResponseHeader> {
        self.header.as_ref()
    }
}

impl Client {
    /// Opens a session within the time `left`, and makes its first claims in the same log entry.
    /// Returns no claims after a retry, or if the member is too old to support this. The caller
    /// then makes the claims in a separate request.
    ///
    /// Only the first attempt carries the claims, under a session id that the client picks at
    /// random. If that attempt fails, the client closes that attempt's session and never uses it.
    /// So a claim whose answer was lost doesn't block the lock, and a late cleanup can't remove a
    /// claim that the caller holds.
    pub(crate) async fn open_session_with_claims(
        &self,
        options: &SessionOptions,
        first: FirstClaims,
        left: Option<Duration>,
    ) -> Result<(Session, Vec<v1::Claim>)> {
        self.require_renewer()?;
        // A random id with sixteen hex digits and no sign bit, like the ids that members pick.
        let session = (random_number() >> 1) | (1 << 60);
        let mut unanswered = self.clean_up_later(Cleanup::Abandon { session });
        let plan = self.write("open session", Safety::Idempotent).within(left);
        let retried = AtomicBool::new(false);
        let ask = |attempt: Attempt| {
            retried.store(attempt.number > 1, Ordering::Relaxed);
            let first = (attempt.number == 1).then_some(&first);
            open(attempt, options.request(), session, first)
        };
        let answer = self.dispatcher().attempt(plan, ask).await.map_err(|failure| {
            let is_refused =
                matches!(failure.error, Error::LockHeld { .. } | Error::Refused { .. } | Error::Protocol { .. });
            if !failure.repeated && (is_refused || matches!(failure.error, Error::Unavailable { .. })) {
                unanswered.disarm();
            }
            if is_refused && !failure.repeated {
                drop(self.clean_up_later(Cleanup::Close { session, ttl: options.ttl, cause: None, outcome: None }));
            }
            not_opened(failure)
        })?;
        let opened = self.adopt(answer.body.session, answer.body.ttl_ms, answer.sent);
        if !retried.into_inner() {
            unanswered.disarm();
        } else if first.only_if_free() {
            // Close the first attempt's session before returning. The caller wants the lock only if
            // it is free, and a claim left by the first attempt would make the lock look held.
            let plan = self.write("close session", Safety::Idempotent).about(session, 0);
            let _ = self.call(plan, v1::SessionCloseRequest { session_id: session, outcome: None }).await;
        }
        Ok((opened, answer.body.claims))
    }
}

impl FirstClaims {
    fn only_if_free(&self) -> bool {
        match self {
            Self::One(claim) => claim.only_if_free,
            Self::Set(set) => set.only_if_free,
        }
    }
}

/// Makes one attempt to open the session. Without claims, the member picks the session's id.
async fn open(
    Attempt { member, timeout, .. }: Attempt,
    request: v1::SessionOpenRequest,
    session_id: SessionId,
    first: Option<&FirstClaims>,
) -> Result<Opened, Status> {
    let claim = match first {
        Some(FirstClaims::Set(set)) => {
            let v1::SessionOpenRequest { ttl_ms, owner, .. } = request;
            let open_session = Some(v1::LockSetSession { ttl_ms, owner });
            let set = v1::LockAcquireAllRequest { session_id, open_session, ..set.clone() };
            let v1::LockAcquireAllResponse { header, claims } = member.ask(set, timeout).await?;
            return Ok(Opened { header, session: session_id, ttl_ms, claims });
        }
        Some(FirstClaims::One(claim)) => Some(v1::SessionClaim { session_id, ..claim.clone() }),
        None => None,
    };
    let answer = member.ask(v1::SessionOpenRequest { claim, ..request }, timeout).await?;
    let claims = answer.claim.into_iter().collect();
    Ok(Opened { header: answer.header, session: answer.session_id, ttl_ms: answer.ttl_ms, claims })
}
