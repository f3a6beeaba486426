//! This member's replica, reader, proposer and hub. Nothing here checks a permission.

use std::sync::Arc;

use futures::FutureExt as _;
use ringfence_core::{Refusal, Reply, Request, levels::LEVEL_NEWEST};
use ringfence_replica::{Replica, Stopping};
use tokio::time::sleep;

#[cfg(not(madsim))]
use crate::history::History;
use crate::{
    errors::ServiceError,
    headers::Headers,
    limits::WRITES_DRAIN_TIMEOUT,
    proposer::{Proposer, Replies, WriteError},
    reader::{QuorumContact, ReadError, Reader},
    trace::Trace,
    underway::Underway,
    watch::Hub,
    withdrawals::Withdrawals,
};

/// Maximum number of attempts when access rules change during a write.
const ATTEMPTS_MAX: usize = 16;

/// The parts that serve every caller alike.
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

/// Why a member ends its streams and waits. Their clients should continue through another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Leaving {
    /// The server was told to stop.
    #[error("this member is stopping")]
    Stopping,
    /// The member reaches no leader with a quorum, so it may miss changes.
    #[error("this member has lost touch with the cluster")]
    CutOff,
}

impl From<Leaving> for ServiceError {
    fn from(why: Leaving) -> Self {
        Self::Read(if why == Leaving::Stopping { ReadError::Stopping } else { ReadError::NoLeader })
    }
}

impl Member {
    /// Creates a member from its parts. Call it within the runtime.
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

    /// Uses the server's history instead of an empty one.
    #[cfg(not(madsim))]
    #[must_use]
    pub fn with_history(self, history: Arc<History>) -> Self {
        Self { history, ..self }
    }

    /// Waits until this member has applied every acknowledged write. Fails with the reason if it
    /// doesn't take part in the cluster.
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

    /// Runs a check of the local state. If it fails, catches up with the cluster and runs it again.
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
        let level = if ringfence_probes::on(ringfence_probes::Bug::LevelNotAsked) { LEVEL_NEWEST } else { level };
        let Err(refusal) = check(request, level) else { return Ok(()) };
        if level >= LEVEL_NEWEST || check(request, LEVEL_NEWEST).is_err() {
            return Err(refusal.into());
        }
        // The cluster may have raised its level without this member knowing yet.
        self.reader.linearizable().await?;
        if self.replica.level() == 0 {
            // A new cluster's leader raises the level at once, which creates the first revision.
            let _ = self.reader.at_least(1).await;
        }
        Ok(check(request, self.replica.level())?)
    }

    /// Proposes requests in one log entry, queued under `user`. Returns one reply for each.
    pub(crate) async fn propose_all(
        &self,
        user: &str,
        trace: Option<Trace>,
        requests: Vec<Request>,
    ) -> Result<Replies, ServiceError> {
        Ok(self.proposer.propose_for(user, trace, requests).await?)
    }

    /// As [`Member::propose_all`]. Returns the first refusal, or else the last reply.
    pub(crate) async fn propose(
        &self,
        user: &str,
        trace: Option<Trace>,
        requests: Vec<Request>,
    ) -> Result<Reply, ServiceError> {
        last_reply(self.propose_all(user, trace, requests).await?)
    }

    /// Whether the access rules changed during a write that has attempts left. If so, this member
    /// has applied the new rules on return.
    pub(crate) async fn should_retry<T>(
        &self,
        reply: &Result<T, ServiceError>,
        attempts: &mut usize,
    ) -> Result<bool, ReadError> {
        *attempts += 1;
        let is_overtaken = matches!(reply, Err(ServiceError::Refused(Refusal::RulesChanged { .. })));
        if is_overtaken && *attempts < ATTEMPTS_MAX {
            self.reader.linearizable().await.map(|()| true)
        } else {
            Ok(false)
        }
    }

    /// Waits for a write. Marks `underway` as soon as a leader is known, since the write may be
    /// applied from then on. A stopping server answers "unknown" before it closes the connection.
    pub(crate) async fn attend(
        &self,
        underway: Option<Underway>,
        write: impl Future<Output = Result<Reply, ServiceError>>,
    ) -> Result<Reply, ServiceError> {
        let mark = async {
            if let Some((underway, consensus)) = underway.and_then(|it| Some((it, self.proposer.consensus().get()?))) {
                let mut seen = consensus.leadership();
                while seen.leader.is_none() {
                    seen = consensus.leadership_changed(&seen).await;
                }
                underway.begin();
            }
            std::future::pending().await
        };
        let cut_off = self.stopping.wait().then(|()| sleep(WRITES_DRAIN_TIMEOUT));
        tokio::select! {
            biased;
            reply = write => reply,
            () = cut_off => Err(WriteError::Unknown.into()),
            never = mark => never,
        }
    }
}

/// Returns an entry's first refusal, or else its last reply.
pub(crate) fn last_reply(replies: Replies) -> Result<Reply, ServiceError> {
    Ok(replies.into_iter().reduce(Result::and).ok_or(WriteError::Unknown)??)
}

/// Checks a request against a feature level and all limits.
///
/// A proposal has passed this check at an applied level. So it enters the log after the entry that
/// raised the level, whichever member leads.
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
