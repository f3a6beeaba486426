//! Gives request ids to the writes from protocols that don't have request ids, such as Redis.
//!
//! If a write has an id, the proposer resends it after a change of leader, and the state machine
//! applies it only once. So when a leader dies, these protocols' clients see a pause instead of an
//! unknown outcome.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use ringfence_core::{Refusal, RequestId, Txn, TxnReply};
use tokio::time::Instant;

use super::service::Service;
use crate::{errors::ServiceError, proposer::WriteError, reader::ReadError};

/// The TTL of pooled sessions. They are never renewed, so they expire if their member dies.
const SESSION_TTL_MS: u64 = 60_000;
/// How long a session is reused. At the end of this time, the session's remaining TTL is still far
/// longer than a write takes with all its retries.
const SESSION_USED_FOR: Duration = Duration::from_secs(30);

/// A pool of sessions for each user. A session has at most one write in flight.
pub struct SessionPool {
    owner: String,
    idle: Mutex<BTreeMap<String, Vec<Idle>>>,
}

struct Idle {
    next: RequestId,
    used_until: Instant,
}

impl SessionPool {
    /// Creates an empty pool. Operators see `owner` as the description of its sessions.
    pub fn new(owner: String) -> Self {
        Self { owner, idle: Mutex::default() }
    }

    /// Proposes a transaction on behalf of the service's caller, through [`Service::write`].
    pub async fn write(&self, service: &Service, txn: &Txn) -> Result<TxnReply, ServiceError> {
        match self.write_numbered(service, txn).await {
            // A full state has no room for a session or for stored replies, but this write may be a
            // deletion, which a full state still accepts. So try again without a request id.
            Err(ServiceError::Write(WriteError::StateFull { .. })) => service.write(txn.clone(), None).await,
            reply => reply,
        }
    }

    async fn write_numbered(&self, service: &Service, txn: &Txn) -> Result<TxnReply, ServiceError> {
        let user = service.principal().name();
        loop {
            let (mut session, is_new) = match self.take(user) {
                Some(session) => (session, false),
                None => (self.open(service).await?, true),
            };
            let reply = service.write(txn.clone(), Some(session.next)).await;
            // The pooled session is unusable if an operator has closed it, or if new access rules
            // no longer let this user use it.
            let is_lost = matches!(
                reply,
                Err(ServiceError::Refused(
                    Refusal::SessionUnknown(_) | Refusal::SessionExpired(_) | Refusal::SessionForeign(_)
                ))
            );
            if !is_lost {
                session.next.sequence += 1;
                self.idle.lock().entry(user.to_owned()).or_default().push(session);
            }
            if !is_lost || is_new {
                return reply;
            }
        }
    }

    fn take(&self, user: &str) -> Option<Idle> {
        let (mut idle, now) = (self.idle.lock(), Instant::now());
        let own = idle.get_mut(user)?;
        std::iter::from_fn(|| own.pop()).find(|session| session.used_until > now)
    }

    async fn open(&self, service: &Service) -> Result<Idle, ServiceError> {
        let now = Instant::now();
        self.idle.lock().retain(|_, own| own.last().is_some_and(|session| session.used_until > now));
        match service.open_session(SESSION_TTL_MS, self.owner.clone(), None).await {
            Ok(session) => Ok(Idle { next: RequestId { session, sequence: 1 }, used_until: now + SESSION_USED_FOR }),
            // Report a definite failure: only the opening of the session has an unknown outcome,
            // and the caller's write was never sent.
            Err(error) if error.may_be_done() => Err(ReadError::NoLeader.into()),
            Err(error) => Err(error),
        }
    }
}
