//! The parts of a running member that its tasks share.

use std::sync::Arc;

use openraft::raft::{AppendEntriesRequest, AppendResult};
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
    types::{LogId, TypeConfig},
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

    /// Gives raft a leader's request, unless it contradicts this member's committed entries.
    pub async fn append_entries(
        &self,
        mut request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, Status> {
        self.admission.foreign_history.check(&mut request, self.local_committed())?;
        self.raft.append_entries(request).await.map_err(|error| Status::unavailable(error.to_string()))
    }
}
