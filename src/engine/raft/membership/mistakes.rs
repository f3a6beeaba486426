//! Planted bugs that need more than one line of code. The simulation switches these bugs on to
//! prove that its checkers find them.

use openraft::{ChangeMembers, ReadPolicy};
use ringfence_consensus::ReadIndexError;

use super::readmission::Readmission;
use crate::{
    admin::Administrator,
    types::{Addresses, Vote},
};

impl Administrator {
    /// Planted bug: confirms a read by openraft's record of when a majority last answered.
    pub async fn openrafts_read_index(&self) -> Result<u64, ReadIndexError> {
        let read = self.raft.get_read_log_id(ReadPolicy::LeaseRead).await;
        read.map(|(read, _)| read.index()).map_err(|_| ReadIndexError::NoQuorum)
    }

    /// Planted bug: returns a change that promotes `id` and also removes another voter, though
    /// never this node. `one_step` then makes the change skip the joint configuration.
    pub fn swap_voter(&self, id: u64) -> ChangeMembers<u64, Addresses> {
        let mut voters = self.voters();
        let other = voters.iter().copied().find(|voter| voter != self.raft.node_id());
        voters.retain(|voter| Some(*voter) != other);
        voters.insert(id);
        ChangeMembers::ReplaceAllVoters(voters)
    }
}

impl Readmission {
    /// Planted bug: readmits a member by sending it the newest snapshot, without committing a
    /// barrier entry first. Returns false if there is no snapshot.
    pub async fn readmit_at_once(
        &self,
        id: u64,
        addresses: &Addresses,
        (vote, start): (Vote, u64),
    ) -> Result<bool, String> {
        let Ok(Some(newest)) = self.parts.raft.get_snapshot().await else { return Ok(false) };
        self.send(id, addresses, vote, newest, start).await?;
        Ok(true)
    }
}
