//! The longer planted mistakes of membership. [`ringfence_probes::Bug`] describes each.

use openraft::{ChangeMembers, ReadPolicy};
use ringfence_consensus::ReadIndexError;

use super::readmission::Readmission;
use crate::{
    admin::Administrator,
    storage::{disk::Disk, repair::waiting::Repair},
    types::{Addresses, Vote},
};

impl Administrator {
    /// For `OldAnswerConfirms`.
    #[expect(clippy::disallowed_methods, reason = "this is the mistake, and it shows that the ban works")]
    pub async fn openrafts_read_index(&self) -> Result<u64, ReadIndexError> {
        let read = self.raft.get_read_log_id(ReadPolicy::LeaseRead).await;
        read.map(|(read, _)| read.index()).map_err(|_| ReadIndexError::NoQuorum)
    }

    /// For `VoterSwappedInOneStep`. Never removes this node.
    pub fn swap_voter(&self, id: u64) -> ChangeMembers<u64, Addresses> {
        let mut voters = self.voters();
        let other = voters.iter().copied().find(|voter| voter != self.raft.node_id());
        voters.retain(|voter| Some(*voter) != other);
        voters.insert(id);
        ChangeMembers::ReplaceAllVoters(voters)
    }
}

impl Readmission {
    /// For `ReadmittedWithoutBarrier`. Returns false if there is no snapshot.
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

/// For `RepairWithoutBarrier`.
pub async fn repair_at_once(disk: &Disk, repair: &Repair) {
    let _ = repair.move_files(&disk.identity.member_file, &disk.identity.get().await);
}
