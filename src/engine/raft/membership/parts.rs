//! The parts of a running member that its tasks share.

use std::sync::Arc;

use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use openraft_rt::WatchReceiver as _;
use parking_lot::Mutex;
use ringfence_proto::v1::FileChecks;
use ringfence_replica::Stopping;
use tonic::Status;

use super::{participation::Participation, sender_check::Admission};
use crate::{
    NodeSettings,
    admin::Administrator,
    failure::Failure,
    handle::Raft,
    leadership::eligibility::Eligibility,
    network::{forward::Forwarder, pool::Pool, transfers::Transfers},
    storage::disk::Disk,
    types::{LogId, TypeConfig, Vote},
};

pub struct Parts {
    pub settings: NodeSettings,
    pub disk: Disk,
    pub raft: Raft,
    pub pool: Pool,
    pub transfers: Transfers,
    pub participation: Arc<Participation>,
    pub admission: Admission,
    pub administrator: Administrator,
    pub eligibility: Arc<Eligibility>,
    pub stopping: Stopping,
    pub failure: Arc<Failure>,
    pub file_checks: Mutex<FileChecks>,
}

impl Parts {
    /// Returns a client for a member, whose calls wait for [`Administrator::patience`].
    pub fn call<'a>(&'a self, to: u64, address: &'a str) -> Forwarder<'a> {
        Forwarder { pool: &self.pool, to, address, deadline: self.administrator.patience }
    }

    pub fn local_committed(&self) -> Option<LogId> {
        self.raft.data_metrics().borrow_watched().local_committed
    }

    /// Returns the answer to a request with this vote, if a newer vote has deposed its sender.
    ///
    /// Raft would answer the same, but still take the request's commit index. After a rollback, a
    /// new leader may lack that entry, and would never apply another one.
    pub fn answer_deposed(&self, sender: Vote) -> Option<AppendResult<TypeConfig>> {
        #[cfg(madsim)]
        ringfence_probes::plant!(LostCommitTaken => return None);
        let own = self.raft.server_metrics().borrow_watched().vote;
        (sender.leader_id < own.leader_id).then_some(Err(AppendError::HigherVote(own)))
    }

    /// Gives raft a leader's request, unless it contradicts this member's committed entries, or its
    /// sender is deposed.
    pub async fn append_entries(
        &self,
        mut request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, Status> {
        self.admission.foreign_history.check(&mut request, self.local_committed())?;
        if let Some(answer) = self.answer_deposed(request.vote) {
            return Ok(answer);
        }
        self.raft.append_entries(request).await.map_err(|error| Status::unavailable(error.to_string()))
    }
}
