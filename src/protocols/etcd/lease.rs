//! `etcdserverpb.Lease`. A lease is a session, and every session is a lease to etcd's clients.

use futures::{
    StreamExt,
    future::join_all,
    stream::{self, BoxStream},
};
use ringfence_core::{Command, OpenSession, Refusal, SessionId, SessionKind, query::SessionView};
use ringfence_listen::describe_caller;
use ringfence_service::{
    Freshness, Service, ServiceError,
    authorization::{IMPORTED, SessionIds, SessionTerm, SessionTermAnswer},
    metrics::{ETCD, Outcome},
    streams::{RenewalMessage, RenewalStream},
};
use tonic::{Code, Request, Response, Status, Streaming};

use crate::{
    Frontend,
    errors::{self, Reply, own, status},
    frontend::{header, signed, until},
    proto::etcdserverpb::{self as pb, lease_server},
};

/// The shortest TTL that etcd grants with its default election timeout.
const TTL_SECONDS_MIN: u64 = 2;
/// The longest TTL that etcd grants.
const TTL_SECONDS_MAX: i64 = 9_000_000_000;
/// Maximum number of renewals in a group. Renewals that arrive together on one stream form a group.
/// The Go client sends the renewals for all its leases at once.
const GROUP_MAX: usize = 256;
/// Maximum number of renewal groups that one stream has in flight. Further requests stay unread. A
/// member may batch renewals for half a second, and a client with ten thousand leases must be able
/// to send all its renewals in that time.
const GROUPS_MAX: usize = 64;
/// The page size for listing all leases.
const PAGE: usize = 1000;

/// Describes a lease by its id as `etcdctl` prints it, and by its client's program and address.
fn description(id: SessionId, grant: Option<u32>, client: Option<String>) -> String {
    let parts = [Some(format!("etcd lease {id}")), grant.map(|grant| format!("(grant {grant})")), client];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

#[ringfence_async_impl::async_impl]
impl lease_server::Lease for Frontend {
    async fn lease_grant(&self, request: Request<pb::LeaseGrantRequest>) -> Reply<pb::LeaseGrantResponse> {
        let service = self.service(&request)?;
        let client = describe_caller(&request, service.principal().address());
        let origin = if request.metadata().contains_key(crate::proto::IMPORTING) { IMPORTED } else { "" };
        let pb::LeaseGrantRequest { ttl, id: wanted } = request.into_inner();
        if ttl > TTL_SECONDS_MAX {
            return Err(errors::TTL_TOO_LARGE.into());
        }
        let ttl_ms = u64::try_from(ttl).unwrap_or_default().max(TTL_SECONDS_MIN) * 1000;
        let id = match u64::try_from(wanted) {
            Ok(0) => (rand::random::<u64>() >> 1).max(1),
            Ok(id) => id,
            Err(_) => return Err(own(Code::InvalidArgument, "negative lease ids are not supported")),
        };
        // Make the session's description unique. Otherwise, if two clients ask for the same lease
        // id, the state would mistake the second request for a retry of the first.
        let grant = Some(rand::random()).filter(|_| wanted != 0);
        let owner = format!("{origin}{}", description(SessionId(id), grant, client));
        let opened = OpenSession { kind: SessionKind::Lease, ..OpenSession::new(SessionId(id), ttl_ms, owner) };
        service.write(Command::OpenSession(opened), None).await.map_err(status)?;
        let header = header(service.header(0));
        Ok(Response::new(pb::LeaseGrantResponse { header, id: signed(id), ttl: seconds(ttl_ms), error: String::new() }))
    }

    async fn lease_revoke(&self, request: Request<pb::LeaseRevokeRequest>) -> Reply<pb::LeaseRevokeResponse> {
        let service = self.service(&request)?;
        let id = known(request.into_inner().id).ok_or(errors::LEASE_NOT_FOUND)?;
        service.write(Command::CloseSession { id }, None).await.map_err(status)?;
        Ok(Response::new(pb::LeaseRevokeResponse { header: header(service.header(0)) }))
    }

    type LeaseKeepAliveStream = BoxStream<'static, Result<pb::LeaseKeepAliveResponse, Status>>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Reply<Self::LeaseKeepAliveStream> {
        let (service, patience) = self.stream_service(&request)?;
        let end = self.ends(&request);
        let renewals = request.into_inner().ready_chunks(GROUP_MAX);
        let renewing = RenewalStream::new(service);
        let renewals = renewals.map(move |asked| patience.scope(renew(renewing.arrived(asked.len()), asked)));
        Ok(Response::new(until(renewals.buffered(GROUPS_MAX).flat_map(stream::iter).boxed(), end)))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Reply<pb::LeaseTimeToLiveResponse> {
        let service = self.service(&request)?;
        let pb::LeaseTimeToLiveRequest { id, keys } = request.into_inner();
        let found = match known(id) {
            // Listing a lease's keys needs read permission on all of those keys.
            Some(id) if keys => service.session(id, Freshness::Linearizable).await.map(|(session, head)| {
                let SessionView { ttl_ms, remaining_ms, keys, .. } = session;
                (SessionTermAnswer { ttl_ms, remaining_ms }, keys, head)
            }),
            Some(id) => {
                let found = service.read(&SessionTerm(id), Freshness::Linearizable).await;
                found.map(|(term, head)| (term, Vec::new(), head))
            }
            None => Err(Refusal::SessionUnknown(SessionId(0)).into()),
        };
        let response = match found {
            Ok((SessionTermAnswer { ttl_ms, remaining_ms }, keys, head)) => pb::LeaseTimeToLiveResponse {
                header: header(head),
                id,
                ttl: signed(remaining_ms / 1000),
                granted_ttl: seconds(ttl_ms),
                keys,
            },
            Err(ServiceError::Refused(Refusal::SessionUnknown(_))) => pb::LeaseTimeToLiveResponse {
                header: header(service.header(0)),
                id,
                ttl: -1,
                ..pb::LeaseTimeToLiveResponse::default()
            },
            Err(error) => return Err(status(error)),
        };
        Ok(Response::new(response))
    }

    async fn lease_leases(&self, request: Request<pb::LeaseLeasesRequest>) -> Reply<pb::LeaseLeasesResponse> {
        let service = self.service(&request)?;
        let (mut leases, mut freshness, mut after) = (Vec::new(), Freshness::Linearizable, 0);
        loop {
            let (page, head) = service.read(&SessionIds { after, limit: PAGE }, freshness).await.map_err(status)?;
            leases.extend(page.iter().map(|id| pb::LeaseStatus { id: signed(id.0) }));
            match page.last() {
                Some(last) if page.len() == PAGE => (after, freshness) = (last.0, Freshness::AtLeast(head.revision)),
                _ => return Ok(Response::new(pb::LeaseLeasesResponse { header: header(head), leases })),
            }
        }
    }
}

/// Converts a lease id, unless it is zero or negative.
fn known(id: i64) -> Option<SessionId> {
    u64::try_from(id).ok().filter(|id| *id > 0).map(SessionId)
}

/// Converts a TTL to seconds, at least 1: etcd clients read 0 as expired.
fn seconds(ttl_ms: u64) -> i64 {
    signed((ttl_ms / 1000).max(1))
}

/// Renews leases, and answers each request in order.
async fn renew(
    message: RenewalMessage,
    asked: Vec<Result<pb::LeaseKeepAliveRequest, Status>>,
) -> Vec<Result<pb::LeaseKeepAliveResponse, Status>> {
    let service = message.service();
    // Take the header before the renewal: a later revision may already include the deletion of the
    // lease's keys.
    let header = header(service.header(0));
    let ids: Vec<SessionId> = asked.iter().flatten().filter_map(|asked| known(asked.id)).collect();
    let mut renewed = renew_all(service, ids).await.into_iter();
    let answer = |asked: Result<pb::LeaseKeepAliveRequest, Status>| {
        let id = asked?.id;
        let renewal = known(id).and_then(|_| renewed.next()).transpose();
        service.meter().count(&ETCD, "Lease/LeaseKeepAlive", Outcome::of_result(&renewal));
        let ttl_ms = renewal?.flatten();
        Ok(pb::LeaseKeepAliveResponse { header, id, ttl: ttl_ms.map_or(0, seconds) })
    };
    asked.into_iter().map(answer).collect()
}

/// Renews the leases. Returns each lease's TTL in milliseconds, or `None` for a lease that isn't
/// alive.
async fn renew_all(service: &Service, ids: Vec<SessionId>) -> Vec<Result<Option<u64>, Status>> {
    if ids.is_empty() {
        return Vec::new();
    }
    match service.renew(ids.clone()).await {
        Ok(renewed) => renewed.into_iter().map(Ok).collect(),
        // The whole batch fails if the client may not renew one of its leases, or if the state
        // refuses one. Renew each lease separately, so that the other leases don't expire.
        Err(ServiceError::Refused(_) | ServiceError::Forbidden { .. } | ServiceError::Unidentified(_))
            if ids.len() > 1 =>
        {
            let one = async |id| service.renew(vec![id]).await.map(|mut renewed| renewed.pop().flatten());
            join_all(ids.into_iter().map(one)).await.into_iter().map(|renewed| renewed.map_err(status)).collect()
        }
        Err(error) => {
            let status = status(error);
            ids.iter().map(|_| Err(status.clone())).collect()
        }
    }
}
