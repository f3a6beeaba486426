//! Connects etcd's services to the client port.

#[cfg(not(madsim))]
mod elsewhere;
#[cfg(not(madsim))]
mod unary;

#[cfg(not(madsim))]
use std::sync::Arc;

#[cfg(not(madsim))]
use futures::{FutureExt, future::BoxFuture};
#[cfg(not(madsim))]
use http::Request;
#[cfg(madsim)]
use ringfence_listen::attended::Attended;
#[cfg(not(madsim))]
use ringfence_listen::http::{Answer, Kind, RequestBody, is_overloaded};
use ringfence_listen::limits::MESSAGE_BYTES_MAX;
#[cfg(madsim)]
use tonic::transport::server::Router as Routes;
#[cfg(not(madsim))]
use tonic::{Status, body::Body, service::Routes};

use crate::{
    Frontend,
    maintenance::Maintenance,
    proto::{
        etcdserverpb::{
            cluster_server::ClusterServer, kv_server::KvServer, lease_server::LeaseServer,
            maintenance_server::MaintenanceServer, watch_server::WatchServer,
        },
        v3electionpb::election_server::ElectionServer,
        v3lockpb::lock_server::LockServer,
    },
};
#[cfg(not(madsim))]
use crate::{errors, proto::etcdserverpb::auth_server::AuthServer};

/// The prefixes of this protocol's gRPC paths.
#[cfg(not(madsim))]
const PACKAGES: [&str; 3] = ["/etcdserverpb.", "/v3lockpb.", "/v3electionpb."];

/// The paths of long-running calls: those that wait for other clients, and streams that stay open.
#[cfg(not(madsim))]
const LASTING: [&str; 4] = [
    "/v3lockpb.Lock/Lock",
    "/v3electionpb.Election/Campaign",
    "/v3electionpb.Election/Observe",
    "/etcdserverpb.Watch/Watch",
];

/// Returns which of a connection's limits applies to the call with this path.
#[cfg(not(madsim))]
pub fn kind(path: &str) -> Kind {
    match path {
        "/etcdserverpb.Lease/LeaseKeepAlive" => Kind::Renewal,
        _ if LASTING.contains(&path) => Kind::Lasting,
        _ => Kind::Short,
    }
}

/// Whether the table of unary calls has this path.
#[cfg(not(madsim))]
pub fn is_unary(path: &str) -> bool {
    unary::METHODS.has(path)
}

/// Decides whether a request for the method with this path may be decoded.
///
/// # Errors
/// etcd's error if its lists have too many items, and `INTERNAL` if it is malformed.
#[cfg(not(madsim))]
pub fn check(path: &str, message: &[u8]) -> Result<(), Status> {
    let too_wide = |_| errors::too_wide(path == "/etcdserverpb.KV/Txn");
    crate::gateway::SCHEMA.check(path, message, ringfence_listen::limits::LIST_ITEMS_MAX, too_wide)
}

/// Whether a gRPC path belongs to etcd's API.
#[cfg(not(madsim))]
pub fn is_served(path: &str) -> bool {
    PACKAGES.iter().any(|package| path.starts_with(package))
}

/// Returns the handler for all of etcd's gRPC calls on a port.
#[cfg(not(madsim))]
pub fn calls(
    frontend: &Frontend,
) -> impl Fn(Request<RequestBody>) -> BoxFuture<'static, Answer> + Clone + Send + Sync + 'static + use<> {
    let (frontend, routes) = (frontend.clone(), add(Routes::default(), frontend).prepare());
    let members = Arc::new(frontend.members.clone());
    move |request| {
        let members = (request.uri().path() != elsewhere::READ).then(|| members.clone());
        let redirect = move |answer| match members {
            Some(members) => elsewhere::redirect(answer, &members),
            None => answer,
        };
        match unary::METHODS.method(&request) {
            Some(method) => {
                let outcome = method(frontend.clone(), request);
                outcome.map(|outcome| redirect(Answer::Unary(outcome.map_err(explain)))).boxed()
            }
            None => {
                let answer = tower::Service::call(&mut routes.clone(), request.map(Body::new));
                answer.map(|Ok(response)| redirect(Answer::Response(response))).boxed()
            }
        }
    }
}

/// Replaces the transport's own errors with etcd's.
#[cfg(not(madsim))]
fn explain(status: Status) -> Status {
    if is_overloaded(&status) { errors::TOO_MANY_REQUESTS.into() } else { errors::of_transport(status) }
}

/// Adds all of etcd's services to these routes.
pub fn add(routes: Routes, frontend: &Frontend) -> Routes {
    // The simulation has no passwords, so it leaves out the `Auth` service.
    #[cfg(not(madsim))]
    let routes = routes.add_service(AuthServer::new(frontend.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX));
    routes
        .add_service(served(KvServer::new(frontend.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)))
        .add_service(served(WatchServer::new(frontend.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)))
        .add_service(served(LeaseServer::new(frontend.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)))
        .add_service(served(ClusterServer::new(frontend.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)))
        .add_service(served(
            MaintenanceServer::new(Maintenance::new(frontend.clone())).max_decoding_message_size(MESSAGE_BYTES_MAX),
        ))
        .add_service(served(LockServer::new(frontend.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)))
        .add_service(served(ElectionServer::new(frontend.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)))
}

/// Returns the service unchanged. The real transport already cancels a handler when its caller
/// disconnects.
#[cfg(not(madsim))]
fn served<S>(service: S) -> S {
    service
}

/// Wraps the service so that it cancels handlers whose caller has gone, as the real transport does.
#[cfg(madsim)]
fn served<S>(service: S) -> Attended<S> {
    Attended { service, late: || crate::errors::TIMED_OUT.into() }
}
