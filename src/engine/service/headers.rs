//! The response header: it says which cluster and member answered, and at which revision.

use std::sync::Arc;

use ringfence_consensus::Consensus;
use ringfence_core::{
    Refusal, Revision,
    query::{Query, Stats},
};
use ringfence_replica::Replica;

use crate::{errors::ServiceError, reader::ReadError};

/// The answering member and the revision of its state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// The cluster's id.
    pub cluster: u64,
    /// The cluster's instance id; 0 until this member has applied the entry that sets the id.
    pub instance: u64,
    /// The member's id.
    pub member: u64,
    /// The answer includes all changes up to this revision.
    pub revision: Revision,
    /// Raft's term.
    pub term: u64,
}

/// Makes [`Header`]s. Cheap to clone.
#[derive(Clone)]
pub struct Headers {
    cluster: u64,
    member: u64,
    consensus: Arc<dyn Consensus>,
    replica: Arc<Replica>,
}

impl Headers {
    /// Creates the header source for this member of this cluster.
    pub fn new(cluster: u64, member: u64, consensus: Arc<dyn Consensus>, replica: Arc<Replica>) -> Self {
        Self { cluster, member, consensus, replica }
    }

    /// Waits until this member takes part in the cluster, if that is likely to happen soon.
    ///
    /// # Errors
    /// [`ServiceError::Apart`].
    pub(crate) async fn taking_part(&self) -> Result<(), ServiceError> {
        if !self.consensus.is_apart() {
            return Ok(());
        }
        self.consensus.takes_part().await.map_err(ServiceError::Apart)
    }

    /// Converts the error of a linearizable read. If this member's state has diverged from the
    /// leader's, reports the divergence instead of "no leader".
    pub(crate) fn explain(&self, error: ReadError) -> ServiceError {
        if error != ReadError::NoLeader || !self.consensus.differs() {
            return error.into();
        }
        let why =
            "this member's state differs from the leader's, so it refuses fresh reads: see `ringfence cluster status`";
        ServiceError::Apart(why.to_owned())
    }

    /// Returns the header for an answer at this revision.
    pub fn at(&self, revision: Revision) -> Header {
        let term = self.consensus.leadership().term;
        let instance = self.replica.instance();
        // A restored member may yet join a cluster whose revision is lower than its own, and
        // clients remember the highest revision that they have seen.
        let revision = if instance == 0 && self.consensus.is_apart() { 0 } else { revision };
        Header { cluster: self.cluster, instance, member: self.member, revision, term }
    }

    /// Answers a query from the applied state, with that same state's header. A watch that starts
    /// after the header's revision then neither misses nor repeats a change.
    ///
    /// # Errors
    /// The query's [`Refusal`].
    pub(crate) fn read<Q: Query>(&self, query: &Q) -> Result<(Q::Answer, Header), Refusal> {
        let (_, state) = self.replica.state();
        let answer = state.read(query)?;
        let revision = state.read(&Stats)?.revision;
        Ok((answer, self.at(revision)))
    }
}
