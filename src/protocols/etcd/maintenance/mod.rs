//! `etcdserverpb.Maintenance`.
//!
//! Ringfence doesn't need etcd's routine maintenance. The state needs no defragmentation, and there
//! is no quota alarm that blocks writes until an operator clears the alarm. So maintenance jobs
//! written for etcd succeed at once.

mod hash;
mod snapshot;

use futures::stream::BoxStream;
use ringfence_consensus::{Admin, AlarmKind};
use ringfence_replica::blocking;
use ringfence_service::{alarms::differs, status::id_of};
use tonic::{Code, Request, Response, Status};

use self::snapshot::Snapshots;
use crate::{
    Frontend,
    cluster::administer,
    errors::{self, Reply, own, refused, status, unserved},
    frontend::{header, signed},
    proto::etcdserverpb::{self as pb, AlarmType, alarm_request::AlarmAction, maintenance_server},
    version::{CLUSTER_VERSION, VERSION},
};

/// etcd's `Maintenance` service.
pub struct Maintenance {
    frontend: Frontend,
    snapshots: Snapshots,
}

impl Maintenance {
    pub fn new(frontend: Frontend) -> Self {
        Self { snapshots: Snapshots::new(frontend.clone()), frontend }
    }
}

#[ringfence_async_impl::async_impl]
impl maintenance_server::Maintenance for Maintenance {
    async fn alarm(&self, request: Request<pb::AlarmRequest>) -> Reply<pb::AlarmResponse> {
        let service = self.frontend.service(&request)?;
        let asked = request.into_inner();
        let unknown = |_| own(Code::InvalidArgument, "unknown alarm type or action");
        let action = AlarmAction::try_from(asked.action).map_err(unknown)?;
        let kind = AlarmType::try_from(asked.alarm).map_err(unknown)?;
        if action != AlarmAction::Get {
            service.administer().await.map_err(status)?;
        }
        if action == AlarmAction::Activate && kind != AlarmType::None {
            let why = "clients can't activate an alarm here, and writes go on; stop them with roles instead";
            return Err(own(Code::Unimplemented, why));
        }
        let mut alarms = Vec::new();
        if action != AlarmAction::Activate && kind != AlarmType::Nospace {
            let statuses = self.frontend.members.statuses().await;
            let corrupt = statuses.iter().filter(|status| differs(status)).map(id_of);
            if action == AlarmAction::Get {
                alarms.extend(corrupt.map(|member_id| pb::AlarmMember { member_id, alarm: AlarmType::Corrupt.into() }));
            } else {
                disarm(corrupt, asked.member_id)?;
            }
        }
        Ok(Response::new(pb::AlarmResponse { header: header(service.header(0)), alarms }))
    }

    async fn status(&self, request: Request<pb::StatusRequest>) -> Reply<pb::StatusResponse> {
        let service = self.frontend.service(&request)?;
        let own = self.frontend.members.own_status();
        // Keep both sizes above 0, because clients divide by them. Never report an on-disk size
        // below the in-use size, although the state may take more memory than disk space.
        let in_use = own.state_memory_bytes.max(1);
        let on_disk = own.disk_bytes.max(in_use);
        // etcd's tools take a member with any error for broken.
        let harmless = [AlarmKind::ClockSkew, AlarmKind::Repaired, AlarmKind::Restored].map(AlarmKind::name);
        let alarms = own.alarms.iter().filter(|alarm| !harmless.contains(&alarm.kind.as_str()));
        let leaderless = (own.leader == 0).then(|| Status::from(errors::NO_LEADER).message().to_owned());
        Ok(Response::new(pb::StatusResponse {
            header: header(service.header(0)),
            version: VERSION.to_owned(),
            db_size: signed(on_disk),
            leader: own.leader,
            raft_index: own.committed_index,
            raft_term: own.term,
            raft_applied_index: own.applied_index,
            errors: leaderless.into_iter().chain(alarms.map(|alarm| alarm.message.clone())).collect(),
            db_size_in_use: signed(in_use),
            is_learner: own.member.is_some_and(|member| !member.voter),
            storage_version: CLUSTER_VERSION.to_owned(),
            db_size_quota: signed(own.state_bytes_max),
            downgrade_info: Some(pb::DowngradeInfo::default()),
        }))
    }

    async fn defragment(&self, request: Request<pb::DefragmentRequest>) -> Reply<pb::DefragmentResponse> {
        self.frontend.service(&request)?;
        Ok(Response::new(pb::DefragmentResponse::default()))
    }

    async fn hash(&self, request: Request<pb::HashRequest>) -> Reply<pb::HashResponse> {
        let service = self.frontend.service(&request)?;
        service.administer().await.map_err(status)?;
        let own = self.frontend.members.own_status();
        let hash = hash::folded(own.state_hash);
        Ok(Response::new(pb::HashResponse { header: header(service.header_at(own.revision)), hash }))
    }

    async fn hash_kv(&self, request: Request<pb::HashKvRequest>) -> Reply<pb::HashKvResponse> {
        let service = self.frontend.service(&request)?;
        let (state, head) = service.whole_state().await.map_err(status)?;
        let revision = match u64::try_from(request.into_inner().revision) {
            Ok(0) | Err(_) => head.revision,
            Ok(revision) => revision,
        };
        let hashed = blocking(move || hash::of_keys(&state, revision)).await.map_err(|_| errors::STOPPED)?;
        let hash::Hashed { hash, compacted } = hashed.map_err(refused)?;
        Ok(Response::new(pb::HashKvResponse {
            header: header(head),
            hash,
            compact_revision: signed(compacted),
            hash_revision: signed(revision),
        }))
    }

    type SnapshotStream = BoxStream<'static, Result<pb::SnapshotResponse, Status>>;

    async fn snapshot(&self, request: Request<pb::SnapshotRequest>) -> Reply<Self::SnapshotStream> {
        let service = self.frontend.service(&request)?;
        self.snapshots.begin(&service).await.map(Response::new)
    }

    async fn move_leader(&self, request: Request<pb::MoveLeaderRequest>) -> Reply<pb::MoveLeaderResponse> {
        let service = self.frontend.service(&request)?;
        let id = request.into_inner().target_id;
        if !self.frontend.members.all().iter().any(|member| member.id == id) {
            return Err(errors::BAD_TRANSFEREE.into());
        }
        administer(&self.frontend, &service, Admin::TransferLeader { id }).await?;
        Ok(Response::new(pb::MoveLeaderResponse { header: header(service.header(0)) }))
    }

    async fn downgrade(&self, request: Request<pb::DowngradeRequest>) -> Reply<pb::DowngradeResponse> {
        self.frontend.service(&request)?;
        Err(unserved("members are downgraded one by one, as long as the cluster's feature level allows it"))
    }
}

/// Refuses to disarm the alarm of a member whose data differs. The id 0 stands for any member.
fn disarm(mut corrupt: impl Iterator<Item = u64>, member_id: u64) -> Result<(), Status> {
    let Some(id) = corrupt.find(|id| [0, *id].contains(&member_id)) else { return Ok(()) };
    let why = format!("member {id} stays stopped until its data is replaced, so its alarm can't be disarmed");
    Err(own(Code::FailedPrecondition, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_alarm_that_is_not_raised_counts_as_disarmed() {
        assert_eq!([0, 1, 2].map(|id| disarm([2].into_iter(), id).is_ok()), [false, true, false]);
    }
}
