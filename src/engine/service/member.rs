//! This member's replica, reader, proposer and hub. Nothing here checks a permission.

use std::sync::Arc;

use ringfence_core::{Refusal, Request, levels::LEVEL_NEWEST};
use ringfence_replica::{Replica, Stopping};

#[cfg(not(madsim))]
use crate::observe::timeline::History;
use crate::{
    errors::ServiceError,
    headers::Headers,
    proposer::{Proposer, withdrawals::Withdrawals},
    reader::{QuorumContact, ReadError, Reader},
    watch::Hub,
};

/// The components of this member that all callers share.
pub struct Member {
    pub(crate) proposer: Proposer,
    pub(crate) reader: Reader,
    pub(crate) replica: Arc<Replica>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) headers: Headers,
    pub(crate) stopping: Stopping,
    pub(crate) withdrawals: Withdrawals,
    contact: QuorumContact,
    #[cfg(not(madsim))]
    pub(crate) history: Arc<History>,
}

/// The reason why a member ends its streams and lock waits. Their clients should continue on
/// another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Leaving {
    /// The server was told to stop.
    #[error("this member is stopping")]
    Stopping,
    /// The member can't reach a leader that has a quorum, so it may miss changes.
    #[error("this member has lost contact with the cluster")]
    CutOff,
}

impl From<Leaving> for ServiceError {
    fn from(why: Leaving) -> Self {
        Self::Read(if why == Leaving::Stopping { ReadError::Stopping } else { ReadError::NoLeader })
    }
}

impl Member {
    /// Creates a member from its parts. Must be called inside a tokio runtime.
    pub fn new(proposer: Proposer, reader: Reader, hub: Arc<Hub>, headers: Headers, stopping: Stopping) -> Self {
        let (replica, contact) = (hub.replica.clone(), QuorumContact::new(reader.clone()));
        let withdrawals = Withdrawals::start(proposer.clone(), stopping.clone());
        Self {
            proposer,
            reader,
            replica,
            hub,
            headers,
            stopping,
            withdrawals,
            contact,
            #[cfg(not(madsim))]
            history: Arc::default(),
        }
    }

    /// Replaces the empty default history by the one that the server records.
    #[cfg(not(madsim))]
    #[must_use]
    pub fn with_history(self, history: Arc<History>) -> Self {
        Self { history, ..self }
    }

    /// Waits until this member has applied every acknowledged write. Fails if this member doesn't
    /// take part in the cluster.
    pub(crate) async fn catch_up(&self) -> Result<(), ServiceError> {
        self.headers.taking_part().await?;
        Ok(self.reader.linearizable().await?)
    }

    /// Resolves when this member stops or has lost its quorum. Cancel safe.
    pub(crate) async fn leaving(&self) -> Leaving {
        tokio::select! {
            biased;
            () = self.stopping.wait() => Leaving::Stopping,
            () = self.contact.lost() => Leaving::CutOff,
        }
    }

    /// Runs a check of the local state. If the check fails, catches up with the cluster and runs
    /// the check again.
    pub(crate) async fn confirm<T>(&self, check: impl Fn() -> Result<T, ServiceError>) -> Result<T, ServiceError> {
        if let Ok(passed) = check() {
            return Ok(passed);
        }
        self.reader.linearizable().await?;
        check()
    }

    /// Checks a request against the cluster's feature level and all limits.
    pub(crate) async fn check(&self, request: &Request) -> Result<(), ServiceError> {
        let level = self.replica.level();
        #[cfg(madsim)]
        let level = if ringfence_probes::plant!(LevelNotAsked) { LEVEL_NEWEST } else { level };
        let Err(refusal) = check(request, level) else { return Ok(()) };
        if level >= LEVEL_NEWEST || check(request, LEVEL_NEWEST).is_err() {
            return Err(refusal.into());
        }
        // The cluster may have raised its level without this member knowing yet.
        self.reader.linearizable().await?;
        if self.replica.level() == 0 {
            // The cluster is new. Its leader raises the level at once, which creates revision 1, so
            // wait for that revision.
            let _ = self.reader.at_least(1).await;
        }
        Ok(check(request, self.replica.level())?)
    }
}

/// Checks a request against a feature level and all limits.
///
/// `level` must be a level that this member has already applied. The entry that raised the level is
/// then committed, so an accepted request always follows that entry in the log, whichever member
/// leads.
///
/// # Errors
/// The refusal that applying the request would give.
pub fn check(request: &Request, level: u32) -> Result<(), Refusal> {
    let needed = request.level();
    if needed > level {
        return Err(Refusal::LevelTooLow { needed, level });
    }
    request.command.check(level)
}
