//! Ends sessions and claims, with what the caller tells the lock history.

use bytes::Bytes;
use futures::future::BoxFuture;
use ringfence_core::{Command, JobOutcome, Refusal, Reply, Request, RequestId, SessionId, levels::LEVEL_OUTCOMES};

use super::{
    service::Service,
    write_path::{Scope, last_reply},
    writes::{CloseSession, Write},
};
use crate::{
    errors::{Result, ServiceError},
    remark::Remark,
};

/// An attempt to close an attached session fails if its client has written meanwhile. It still
/// disconnects the client, so the second attempt nearly always succeeds.
const ATTEMPTS_MAX: usize = 16;

/// A caller's statement for the lock history, as it ends a claim or a session.
#[derive(Clone, Debug, Default)]
pub struct Statement {
    pub remark: Option<Remark>,
    pub outcome: Option<JobOutcome>,
}

impl From<Option<Remark>> for Statement {
    fn from(remark: Option<Remark>) -> Self {
        Self { remark, outcome: None }
    }
}

impl Service {
    /// Writes like [`Service::write`] without an id, and puts the statement into the log.
    pub async fn write_with<W: Write>(&self, write: W, statement: impl Into<Statement>) -> Result<W::Reply> {
        let Statement { remark, outcome } = statement.into();
        if outcome.is_some() && self.level() < LEVEL_OUTCOMES {
            // After an outage, this member may have yet to replay its log.
            self.catch_up().await?;
        }
        // A release must not fail over its outcome while the cluster is upgraded.
        let outcome = outcome.filter(|_| self.level() >= LEVEL_OUTCOMES);
        let request = Request { outcome, ..write.command().into() };
        let reply = match remark {
            Some(remark) => self.execute_with(vec![self.accept(request).await?], &remark).await,
            None => self.submit(request, None).await,
        };
        W::reply(reply?).ok_or(ServiceError::UnexpectedReply)
    }

    /// Proposes requests in one entry, with a remark on the last, and returns the last's reply.
    fn execute_with(&self, mut requests: Vec<Request>, remark: &Remark) -> BoxFuture<'_, Result<Reply>> {
        let count = requests.len();
        let remark = requests.last().and_then(|last| remark.after(&last.command));
        requests.extend(remark);
        Box::pin(self.attend(None, async move {
            let mut replies = self.execute(&mut requests, Scope::All, &mut 0).await?;
            replies.truncate(count);
            last_reply(replies)
        }))
    }

    /// Closes a session of any kind, and returns the number of its keys and claims.
    ///
    /// # Errors
    /// As [`Service::write`]. Only an admin may close a ZooKeeper session: most have no user, since
    /// their clients log in after opening them.
    pub async fn close_session(&self, id: SessionId, statement: impl Into<Statement>) -> Result<u64> {
        let statement = statement.into();
        match self.write_with(CloseSession(id), statement.clone()).await {
            Err(ServiceError::Refused(Refusal::AttachedElsewhere(_))) => {
                self.administer().await?;
                let reason = statement.remark.filter(|remark| matches!(remark, Remark::Forced(_)));
                let closed = Box::pin(self.close_attached(id, reason.unwrap_or(Remark::Forced(String::new()))));
                CloseSession::reply(closed.await?).ok_or(ServiceError::UnexpectedReply)
            }
            closed => closed,
        }
    }

    /// Takes the session from its connection and closes it, in one entry. Members of all versions
    /// then disconnect the client, and tell it that its session has expired when it returns.
    async fn close_attached(&self, id: SessionId, remark: Remark) -> Result<Reply> {
        for _ in 0..ATTEMPTS_MAX {
            self.catch_up().await?;
            match self.execute_with(self.takeover(id)?, &remark).await {
                Err(ServiceError::Refused(
                    Refusal::SequenceReused { .. } | Refusal::SequenceTooOld { .. } | Refusal::ReplyNotKept { .. },
                )) => {}
                closed => return closed,
            }
        }
        Err(Refusal::AttachedElsewhere(id).into())
    }

    fn takeover(&self, id: SessionId) -> Result<Vec<Request>> {
        let (_, state) = self.member().replica.state();
        let session = state.session_ref(id).ok_or(Refusal::SessionUnknown(id))?;
        let password = Bytes::copy_from_slice(session.password());
        let connection = rand::random_range(1..=u64::MAX);
        let close = Request {
            id: Some(RequestId { session: id, sequence: session.sequence() + 1 }),
            connection,
            ..Command::CloseSession { id }.into()
        };
        Ok(vec![Command::AttachSession { id, password, connection }.into(), close])
    }
}
