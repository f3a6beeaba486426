//! `ringfence.v1.Cluster`.

use futures::stream::{self, BoxStream};
use ringfence_consensus::{Admin, AdminDone, Member};
use ringfence_core::query::Stats;
use ringfence_input::address;
use ringfence_proto::v1::{self, cluster_server};
use ringfence_service::{
    Freshness, Service,
    members::Members,
    status::{id_of, member},
    streams::HeartbeatStream,
    top,
};
use tonic::{Request, Response, Status};

use crate::{
    admin_errors::admin_error,
    backup::{Backups, Chunks},
    convert::{header, response_header},
    convert_request::freshness,
    errors::{Fault, Reply, invalid, status},
};

type Heartbeats = BoxStream<'static, Result<v1::ClusterHeartbeatsResponse, Status>>;

/// The `Cluster` service. Clones share their state.
#[derive(Clone)]
pub struct Cluster {
    service: Service,
    pub(crate) members: Members,
    backups: Backups,
}

impl Cluster {
    /// Creates the gRPC service for one caller.
    pub fn new(service: Service, members: Members, backups: Backups) -> Self {
        Self { service, members, backups }
    }

    /// Returns a copy of this gRPC service that acts for another caller.
    #[must_use]
    pub fn asked(self, service: Service) -> Self {
        Self { service, ..self }
    }

    async fn admin(&self, admin: Admin) -> Result<AdminDone, Status> {
        let right = self.members.right(&self.service).await.map_err(status)?;
        self.members.admin(right, admin).await.map_err(admin_error)
    }

    /// Returns the member list after a membership change. Catches up first, since this member may
    /// not have applied the change yet.
    async fn changed_members(&self) -> Response<v1::ClusterMembersResponse> {
        if let Err(error) = self.service.fresh(Freshness::Linearizable).await {
            tracing::debug!(%error, "the response to a membership change may not show the change yet");
        }
        self.members_response()
    }

    fn members_response(&self) -> Response<v1::ClusterMembersResponse> {
        Response::new(v1::ClusterMembersResponse {
            header: header(&self.service, 0),
            members: self.members.all().into_iter().map(member).collect(),
            leader: self.members.leadership().leader.unwrap_or(0),
            level: self.service.look(&Stats).map_or(0, |(stats, _)| stats.level),
        })
    }
}

#[ringfence_async_impl::async_impl]
impl cluster_server::Cluster for Cluster {
    type BackupStream = Chunks;

    async fn backup(&self, _: Request<v1::ClusterBackupRequest>) -> Reply<Chunks> {
        let place = self.backups.place()?;
        let (state, header) = self.service.whole_state().await.map_err(status)?;
        Ok(Response::new(self.backups.begin(&self.service, place, state, response_header(header), false)))
    }

    type StaleBackupStream = Chunks;

    async fn stale_backup(&self, _: Request<v1::ClusterBackupRequest>) -> Reply<Chunks> {
        let place = self.backups.place()?;
        let (state, header) = self.service.applied_state().await.map_err(status)?;
        Ok(Response::new(self.backups.begin(&self.service, place, state, response_header(header), true)))
    }

    async fn status(&self, request: Request<v1::ClusterStatusRequest>) -> Reply<v1::ClusterStatusResponse> {
        let local = request.into_inner().local;
        let mut members = if local { vec![self.members.own_status()] } else { self.members.statuses().await };
        self.service.add_state_alarms(&mut members).await;
        let (header, own_id) = (header(&self.service, 0), self.service.header(0).member);
        let own = members.iter().find(|status| id_of(status) == own_id);
        let (leader, term) = own.map_or((0, 0), |own| (own.leader, own.term));
        let rescue = ringfence_proto::problems::rescue(&members).unwrap_or_default();
        let cluster_name = self.members.cluster_name().to_owned();
        Ok(Response::new(v1::ClusterStatusResponse { header, leader, term, members, rescue, cluster_name }))
    }

    async fn file_checks(&self, _: Request<v1::ClusterFileChecksRequest>) -> Reply<v1::ClusterFileChecksResponse> {
        let members = self.members.file_checks().into_values().collect();
        Ok(Response::new(v1::ClusterFileChecksResponse { header: header(&self.service, 0), members }))
    }

    async fn top(&self, request: Request<v1::ClusterTopRequest>) -> Reply<v1::ClusterTopResponse> {
        let wanted = request.into_inner();
        let limit = crate::convert_request::page(wanted.limit, top::CALLERS_MAX)?;
        let answer = top::list(&self.service, &self.members, wanted.order(), limit).await.map_err(status)?;
        Ok(Response::new(v1::ClusterTopResponse { header: header(&self.service, 0), ..answer }))
    }

    type HeartbeatsStream = Heartbeats;

    async fn heartbeats(&self, _: Request<v1::ClusterHeartbeatsRequest>) -> Reply<Heartbeats> {
        let heartbeats = HeartbeatStream::open(&self.service);
        Ok(Response::new(Box::pin(stream::try_unfold(heartbeats, |mut heartbeats| async {
            let heartbeat = heartbeats.next().await.map_err(status)?;
            let header = Some(response_header(heartbeat.header));
            let next_within_ms = heartbeat.next_within.as_millis().try_into().unwrap_or(u32::MAX);
            Ok(Some((v1::ClusterHeartbeatsResponse { header, next_within_ms }, heartbeats)))
        }))))
    }

    async fn members(&self, request: Request<v1::ClusterMembersRequest>) -> Reply<v1::ClusterMembersResponse> {
        if let Freshness::Linearizable = freshness(request.into_inner().consistency, 0)? {
            // Clients check a member this way, which must not use up their rate.
            self.service.uncounted().fresh(Freshness::Linearizable).await.map_err(status)?;
        }
        Ok(self.members_response())
    }

    async fn add_learner(&self, request: Request<v1::ClusterAddLearnerRequest>) -> Reply<v1::ClusterMembersResponse> {
        let request = request.into_inner();
        let id = node_id(request.node_id)?;
        for (field, given) in [("client_address", &request.client_address), ("peer_address", &request.peer_address)] {
            address::check(given).map_err(|why| invalid_address(format!("{field} is {given:?}, which {why}")))?;
        }
        let learner =
            Member { id, client_address: request.client_address, peer_address: request.peer_address, voter: false };
        self.admin(Admin::AddLearner(learner)).await?;
        Ok(self.changed_members().await)
    }

    async fn promote(&self, request: Request<v1::ClusterPromoteRequest>) -> Reply<v1::ClusterMembersResponse> {
        let request = request.into_inner();
        self.admin(Admin::Promote { id: node_id(request.node_id)?, force: request.force }).await?;
        Ok(self.changed_members().await)
    }

    async fn remove(&self, request: Request<v1::ClusterRemoveRequest>) -> Reply<v1::ClusterMembersResponse> {
        let request = request.into_inner();
        let id = node_id(request.node_id)?;
        self.admin(Admin::Remove { id, force: request.force }).await?;
        let mut response = self.members_response();
        // A removed member may never learn of its own removal.
        response.get_mut().members.retain(|member| member.node_id != id);
        Ok(response)
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::ClusterTransferLeaderRequest>,
    ) -> Reply<v1::ClusterTransferLeaderResponse> {
        let id = match request.into_inner().node_id {
            0 => 0,
            id => node_id(id)?,
        };
        let done = self.admin(Admin::TransferLeader { id }).await?;
        // Report the new leader that the old leader's reply named, since this member may not know
        // the new leader yet.
        let leader = done.leader.unwrap_or(id);
        Ok(Response::new(v1::ClusterTransferLeaderResponse { header: header(&self.service, 0), leader }))
    }
}

fn node_id(id: u64) -> Result<u64, Status> {
    if id == 0 || id > i64::MAX as u64 {
        return Err(invalid(format!("node_id is {id}; it must be 1 to 2^63 - 1")));
    }
    Ok(id)
}

fn invalid_address(message: String) -> Status {
    Fault::new(tonic::Code::InvalidArgument, "INVALID_ADDRESS", message).status()
}
