//! Implements the `etcdserverpb.Cluster` service.

use ringfence_consensus::{Admin, AdminError, Member};
use ringfence_service::{Freshness, Service};
use tonic::{Code, Request, Response, Status};

use crate::{
    Frontend, Identity,
    errors::{self, Reply, own, status, unserved},
    frontend::header,
    proto::etcdserverpb::{self as pb, cluster_server},
};

/// Lists the members in etcd's form. Clients that sync their endpoints will dial these URLs.
fn members(frontend: &Frontend) -> Vec<pb::Member> {
    let Identity { client_tls, peer_tls, .. } = *frontend.identity;
    let url = |tls: bool, address: String| vec![format!("{}://{address}", if tls { "https" } else { "http" })];
    let convert = |member: Member| pb::Member {
        id: member.id,
        name: format!("node-{}", member.id),
        peer_ur_ls: url(peer_tls, member.peer_address),
        client_ur_ls: url(client_tls, member.client_address),
        is_learner: !member.voter,
    };
    frontend.members.all().into_iter().map(convert).collect()
}

/// Asks the leader to change the membership or transfer leadership.
pub async fn administer(frontend: &Frontend, service: &Service, change: Admin) -> Result<(), Status> {
    let right = frontend.members.right(service).await.map_err(status)?;
    frontend.members.admin(right, change).await.map(drop).map_err(refused)
}

fn refused(error: AdminError) -> Status {
    match error {
        AdminError::NotLeader { .. } | AdminError::Unreachable(_) => errors::NO_LEADER.into(),
        AdminError::MemberUnknown(_) => errors::MEMBER_NOT_FOUND.into(),
        AdminError::LearnerLags { .. } => errors::LEARNER_NOT_READY.into(),
        AdminError::QuorumAtRisk { .. } => errors::TOO_FEW_MEMBERS.into(),
        AdminError::NotAVoter(_) | AdminError::CannotLead(_) => errors::BAD_TRANSFEREE.into(),
        AdminError::Busy => errors::TOO_MANY_REQUESTS.into(),
        AdminError::Unknown(_) => errors::TIMED_OUT.into(),
        AdminError::Stopped => errors::STOPPED.into(),
        AdminError::MemberExists(_)
        | AdminError::InvalidAddress(_)
        | AdminError::LastVoter(_)
        | AdminError::UnsafeFounding(_) => own(Code::FailedPrecondition, error),
    }
}

#[ringfence_async_impl::async_impl]
impl cluster_server::Cluster for Frontend {
    async fn member_add(&self, request: Request<pb::MemberAddRequest>) -> Reply<pb::MemberAddResponse> {
        self.service(&request)?;
        Err(unserved("the operator must choose a new member's id: add the member with `ringfence cluster add`"))
    }

    async fn member_remove(&self, request: Request<pb::MemberRemoveRequest>) -> Reply<pb::MemberRemoveResponse> {
        let service = self.service(&request)?;
        let id = request.into_inner().id;
        administer(self, &service, Admin::Remove { id, force: false }).await?;
        let mut members = members(self);
        // Drop the member from the list here, because a removed member may never learn of its
        // removal.
        members.retain(|member| member.id != id);
        Ok(Response::new(pb::MemberRemoveResponse { header: header(service.header(0)), members }))
    }

    async fn member_update(&self, request: Request<pb::MemberUpdateRequest>) -> Reply<pb::MemberUpdateResponse> {
        self.service(&request)?;
        Err(unserved(
            "a member's addresses can't be updated: remove the member, and add it again with `ringfence cluster add`",
        ))
    }

    async fn member_list(&self, request: Request<pb::MemberListRequest>) -> Reply<pb::MemberListResponse> {
        let service = self.service(&request)?;
        // Fail if this member isn't participating in the cluster. Its member list could be empty,
        // and a client that syncs its endpoints from that list would be left without endpoints.
        service.taking_part().await.map_err(status)?;
        if request.into_inner().linearizable {
            service.fresh(Freshness::Linearizable).await.map_err(status)?;
        }
        Ok(Response::new(pb::MemberListResponse { header: header(service.header(0)), members: members(self) }))
    }

    async fn member_promote(&self, request: Request<pb::MemberPromoteRequest>) -> Reply<pb::MemberPromoteResponse> {
        let service = self.service(&request)?;
        let id = request.into_inner().id;
        if self.members.all().iter().any(|member| member.id == id && member.voter) {
            return Err(errors::NOT_LEARNER.into());
        }
        administer(self, &service, Admin::Promote { id, force: false }).await?;
        Ok(Response::new(pb::MemberPromoteResponse { header: header(service.header(0)), members: members(self) }))
    }
}
