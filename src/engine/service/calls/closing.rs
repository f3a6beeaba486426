//! Ends sessions and claims, with what the caller tells the lock history.

use bytes::Bytes;
use ringfence_core::{
    Command, JobOutcome, Refusal, Remark, Reply, Request, RequestId, SessionId,
    levels::{LEVEL_OUTCOMES, LEVEL_REMARKS},
};

use super::{
    service::Service,
    write_path::{Scope, last_reply},
    writes::{CloseSession, Write},
};
use crate::errors::{Result, ServiceError};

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
        let request = self.explain(write.command().into(), statement.into()).await?;
        W::reply(self.submit(request, None).await?).ok_or(ServiceError::UnexpectedReply)
    }

    /// Adds as much of a statement as the cluster's level allows. A release must not fail over it
    /// while the cluster is upgraded.
    async fn explain(&self, request: Request, Statement { remark, outcome }: Statement) -> Result<Request> {
        let is_cut = |is_given: bool, level| is_given && self.level() < level;
        if is_cut(outcome.is_some(), LEVEL_OUTCOMES) || is_cut(remark.is_some(), LEVEL_REMARKS) {
            // After an outage, this member may have yet to replay its log.
            self.catch_up().await?;
        }
        let outcome = outcome.filter(|_| self.level() >= LEVEL_OUTCOMES);
        let remark = remark.filter(|_| self.level() >= LEVEL_REMARKS).map(Box::new);
        Ok(Request { outcome, remark, ..request })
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
            let [attach, close] = self.takeover(id)?;
            let mut requests = [attach, self.explain(close, Some(remark.clone()).into()).await?];
            let closed = async { last_reply(self.execute(&mut requests, Scope::All, &mut 0).await?) };
            match self.attend(None, closed).await {
                Err(ServiceError::Refused(
                    Refusal::SequenceReused { .. } | Refusal::SequenceTooOld { .. } | Refusal::ReplyNotKept { .. },
                )) => {}
                closed => return closed,
            }
        }
        Err(Refusal::AttachedElsewhere(id).into())
    }

    fn takeover(&self, id: SessionId) -> Result<[Request; 2]> {
        let (_, state) = self.member().replica.state();
        let session = state.session_ref(id).ok_or(Refusal::SessionUnknown(id))?;
        let password = Bytes::copy_from_slice(session.password());
        let connection = rand::random_range(1..=u64::MAX);
        let close = Request {
            id: Some(RequestId { session: id, sequence: session.sequence() + 1 }),
            connection,
            ..Command::CloseSession { id }.into()
        };
        Ok([Command::AttachSession { id, password, connection }.into(), close])
    }
}
