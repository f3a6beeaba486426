//! The parts of a running member that its tasks share.

use std::sync::Arc;

use ringfence_replica::Stopping;

use super::{participation::Participation, sender_check::Admission};
use crate::{
    NodeSettings,
    admin::Administrator,
    handle::Raft,
    leadership::eligibility::Eligibility,
    network::{forward::Forwarder, pool::Pool, transfers::Transfers},
    storage::disk::Disk,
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
}

impl Parts {
    /// Returns a client for a member, whose calls wait for [`Administrator::patience`].
    pub fn call<'a>(&'a self, to: u64, address: &'a str) -> Forwarder<'a> {
        Forwarder { pool: &self.pool, to, address, deadline: self.administrator.patience }
    }
}
