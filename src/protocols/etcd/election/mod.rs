//! `v3electionpb.Election`.
//!
//! The leader is the oldest key under the election's prefix, just as it is for clients that
//! campaign with transactions of their own.

use bytes::Bytes;
use futures::stream::BoxStream;
use ringfence_core::{
    Compare, Delete, KeyVersion, Op, Put, PutClaim, Relation, Revision, SessionId, Span, Target, Txn,
    query::{Range, Select},
};
use ringfence_service::Service;
use tonic::{Request, Response, Status};

mod observe;

use self::observe::{Observer, leader};
use crate::{
    Frontend,
    errors::Reply,
    frontend::{counted, header, key_value, signed, until},
    proto::v3electionpb::{self as pb, election_server},
    queue::{claim, status},
};

#[ringfence_async_impl::async_impl]
impl election_server::Election for Frontend {
    async fn campaign(&self, request: Request<pb::CampaignRequest>) -> Reply<pb::CampaignResponse> {
        let service = self.service(&request)?;
        let client = ringfence_listen::describe_caller(&request, service.principal().address());
        let pb::CampaignRequest { name, lease, value } = request.into_inner();
        // A candidate that campaigns again already has a claim. If the value has changed, update
        // the claim's value now, even if the candidate still waits.
        let key = Bytes::from([&name[..], format!("/{lease:x}").as_bytes()].concat());
        if let Ok((found, _)) = service.look(&Range::new(Select::Span(Span::Key(key))))
            && let [KeyVersion { key, create_revision, session: Some(session), value: earlier, .. }] = &found.keys[..]
            && *earlier != value
        {
            proclaim(&service, key, *create_revision, *session, value.clone()).await?;
        }
        #[cfg(not(madsim))]
        service.note_election(&name);
        let won = claim(&service, name.clone(), lease, value.clone(), client).await?;
        if won.value != value {
            proclaim(&service, &won.key, won.token, won.session, value).await?;
        }
        let (rev, lease) = (signed(won.token), signed(won.session.0));
        Ok(Response::new(pb::CampaignResponse {
            header: header(service.header(won.token)),
            leader: Some(pb::LeaderKey { name, key: won.key, rev, lease }),
        }))
    }

    async fn proclaim(&self, request: Request<pb::ProclaimRequest>) -> Reply<pb::ProclaimResponse> {
        let service = self.service(&request)?;
        let pb::ProclaimRequest { leader, value } = request.into_inner();
        let leader = leader.ok_or_else(no_leader_key)?;
        let (token, session) = (leader.rev.cast_unsigned(), SessionId(leader.lease.cast_unsigned()));
        if !proclaim(&service, &leader.key, token, session, value).await? {
            return Err(Status::unknown("election: not leader"));
        }
        Ok(Response::new(pb::ProclaimResponse { header: header(service.header(0)) }))
    }

    async fn leader(&self, request: Request<pb::LeaderRequest>) -> Reply<pb::LeaderResponse> {
        let service = self.service(&request)?;
        let (leader, at) = leader(&service, &request.into_inner().name).await?;
        let leader = leader.ok_or_else(|| Status::unknown("election: no leader"))?;
        Ok(Response::new(pb::LeaderResponse { header: header(at), kv: Some(key_value(leader)) }))
    }

    type ObserveStream = BoxStream<'static, Result<pb::LeaderResponse, Status>>;

    async fn observe(&self, request: Request<pb::LeaderRequest>) -> Reply<Self::ObserveStream> {
        let (service, _) = self.stream_service(&request)?;
        let ends = self.ends(&request);
        let outbox = service.outbox();
        let observer = Observer::new(service, request.into_inner().name, outbox.clone());
        Ok(counted(until(observer.into_stream(), ends), outbox))
    }

    async fn resign(&self, request: Request<pb::ResignRequest>) -> Reply<pb::ResignResponse> {
        let service = self.service(&request)?;
        let leader = request.into_inner().leader.ok_or_else(no_leader_key)?;
        let delete = Delete { release_claims: true, ..Delete::new(Span::Key(leader.key.clone())) };
        // Resigning succeeds even if the caller is no longer the leader.
        if_created(&service, &leader.key, leader.rev.cast_unsigned(), Op::Delete(delete)).await?;
        Ok(Response::new(pb::ResignResponse { header: header(service.header(0)) }))
    }
}

fn no_leader_key() -> Status {
    Status::unknown("\"leader\" field must be provided")
}

/// Changes the value of a candidate's key. Returns false if the key's create revision isn't
/// `created`.
async fn proclaim(
    service: &Service,
    key: &Bytes,
    created: Revision,
    session: SessionId,
    value: Bytes,
) -> Result<bool, Status> {
    let put = Put { session: Some(session), claim: PutClaim::Change, ..Put::new(key.clone(), value) };
    if_created(service, key, created, Op::Put(put)).await
}

/// Runs `op` if the key's create revision is `created`, and returns whether `op` ran.
async fn if_created(service: &Service, key: &Bytes, created: Revision, op: Op) -> Result<bool, Status> {
    let is_same = Compare::new(key.clone(), Relation::Equal, Target::CreateRevision(created));
    let txn = Txn { compare: vec![is_same], then: vec![op], otherwise: Vec::new() };
    Ok(service.write(txn, None).await.map_err(status)?.succeeded)
}
