//! This member's replica, reader, proposer and hub. Nothing here checks a permission.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use ringfence_consensus::Consensus;
use ringfence_core::{
    Refusal, Request, Revision,
    levels::LEVEL_NEWEST,
    query::{Query, Stats},
};
use ringfence_replica::{Replica, Stopping};

use crate::{
    errors::ServiceError,
    limits::largest_prefix::LargestPrefix,
    observe::timeline::History,
    proposer::{Patience, Proposer, withdrawals::Withdrawals},
    reader::{QuorumContact, ReadError, Reader},
    streams::Listeners,
    watch::Hub,
};

/// The components of this member that all callers share.
pub struct Member {
    cluster: u64,
    id: u64,
    node: Arc<dyn Consensus>,
    pub(crate) proposer: Proposer,
    pub(crate) reader: Reader,
    pub(crate) replica: Arc<Replica>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) stopping: Stopping,
    pub(crate) withdrawals: Withdrawals,
    contact: QuorumContact,
    pub(crate) history: Arc<History>,
    pub(crate) listeners: Mutex<Listeners>,
    pub(crate) largest_prefix: LargestPrefix,
}

/// The answering member and the revision of its state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Header {
    pub cluster: u64,
    /// The cluster's instance id; 0 until this member has applied the entry that sets the id.
    pub instance: u64,
    pub member: u64,
    /// The answer includes all changes up to this revision.
    pub revision: Revision,
    pub term: u64,
}

/// The reason why a member ends its streams and lock waits. Their clients should continue on
/// another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Leaving {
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
    /// Creates member `id` of this cluster. Must be called inside a tokio runtime.
    pub fn new(
        (cluster, id): (u64, u64),
        node: Arc<dyn Consensus>,
        proposer: Proposer,
        reader: Reader,
        hub: Arc<Hub>,
        history: Arc<History>,
    ) -> Self {
        let (replica, stopping) = (hub.replica.clone(), proposer.inner.stopping.clone());
        let (contact, withdrawals) = (QuorumContact::new(reader.clone()), Withdrawals::start(proposer.clone()));
        let listeners = Mutex::default();
        Self {
            cluster,
            id,
            node,
            proposer,
            reader,
            replica,
            hub,
            stopping,
            withdrawals,
            contact,
            history,
            listeners,
            largest_prefix: LargestPrefix::default(),
        }
    }

    /// Waits until this member takes part in the cluster, if that is likely to happen soon.
    pub(crate) async fn taking_part(&self) -> Result<(), ServiceError> {
        if !self.node.is_apart() {
            return Ok(());
        }
        self.node.takes_part().await.map_err(ServiceError::Apart)
    }

    /// Converts the error of a linearizable read. If this member's state has diverged from the
    /// leader's, reports the divergence instead of "no leader".
    pub(crate) fn explain(&self, error: ReadError) -> ServiceError {
        if error != ReadError::NoLeader || !self.node.differs() {
            return error.into();
        }
        let why =
            "this member's state differs from the leader's, so it refuses fresh reads: see `ringfence cluster status`";
        ServiceError::Apart(why.to_owned())
    }

    /// Returns the header for an answer at this revision.
    pub(crate) fn header_at(&self, revision: Revision) -> Header {
        let term = self.node.leadership().term;
        let instance = self.replica.instance();
        // A restored member may yet join a cluster whose revision is lower than its own, and
        // clients remember the highest revision that they have seen.
        let revision = if instance == 0 && self.node.is_apart() { 0 } else { revision };
        Header { cluster: self.cluster, instance, member: self.id, revision, term }
    }

    /// Answers a query from the applied state, with that same state's header. A watch that starts
    /// after the header's revision then neither misses nor repeats a change.
    pub(crate) fn read<Q: Query>(&self, query: &Q) -> Result<(Q::Answer, Header), Refusal> {
        let (_, state) = self.replica.state();
        let answer = state.read(query)?;
        let revision = state.read(&Stats)?.revision;
        Ok((answer, self.header_at(revision)))
    }

    /// Waits until this member has applied every acknowledged write. Fails if this member doesn't
    /// take part in the cluster.
    pub(crate) async fn catch_up(&self) -> Result<(), ServiceError> {
        self.taking_part().await?;
        self.reader.linearizable().await?;
        self.served().await
    }

    /// Waits until the cluster has the instance id and the level that a linearizable read needs.
    pub(crate) async fn served(&self) -> Result<(), ServiceError> {
        self.proposer.opened().await.map_err(|_| ReadError::NoLeader.into())
    }

    /// Resolves when this member stops or has lacked its quorum beyond the running call's
    /// patience. Cancel safe.
    pub(crate) async fn leaving(&self) -> Leaving {
        self.leaving_after(Patience::current(), Duration::ZERO).await
    }

    /// Like [`Member::leaving`], but sits out any loss of the quorum for `at_least`.
    pub(crate) async fn leaving_after(&self, patience: Patience, at_least: Duration) -> Leaving {
        tokio::select! {
            biased;
            () = self.stopping.wait() => Leaving::Stopping,
            () = self.contact.lost(patience, at_least) => Leaving::CutOff,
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
        self.proposer.opened().await?;
        let level = self.replica.level();
        let Err(refusal) = check(request, level) else { return Ok(()) };
        if level >= LEVEL_NEWEST || check(request, LEVEL_NEWEST).is_err() {
            return Err(refusal.into());
        }
        // The cluster may have raised its level without this member knowing yet.
        self.reader.linearizable().await?;
        Ok(check(request, self.replica.level())?)
    }
}

/// Checks a request against a feature level and all limits.
///
/// `level` must be a level that this member has already applied. The entry that raised the level is
/// then committed, so an accepted request always follows that entry in the log, whichever member
/// leads.
pub fn check(request: &Request, level: u32) -> Result<(), Refusal> {
    let needed = request.level();
    if needed > level {
        return Err(Refusal::LevelTooLow { needed, level });
    }
    request.command.check(level)
}
