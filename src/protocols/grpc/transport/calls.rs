//! Handles each gRPC call on the client port, from its headers to the last byte of its response.

use futures::{FutureExt, future::BoxFuture};
use http::Request;
use ringfence_listen::http::{Answer, Kind, RequestBody};
use ringfence_replica::Stopping;
use ringfence_service::{Service, Underway, readiness::Readiness};
use tonic::body::Body;
use tower::Service as _;

use super::{deadline, early, health, reflection, refusals, router, unary};
use crate::{cluster::Cluster, frontend::Frontend};

/// The paths of long-running calls: those that wait for other clients, and streams that stay open.
const LASTING: [&str; 9] = [
    "/ringfence.v1.Cluster/Heartbeats",
    "/ringfence.v1.Lock/Acquire",
    "/ringfence.v1.Lock/AcquireAll",
    "/ringfence.v1.Election/Campaign",
    "/ringfence.v1.Election/AwaitSuccessor",
    "/ringfence.v1.Election/Observe",
    "/ringfence.v1.Watch/Watch",
    "/ringfence.v1.Pipeline/Open",
    "/grpc.health.v1.Health/Watch",
];

/// The paths of the calls that keep sessions alive.
const RENEWALS: [&str; 3] =
    ["/ringfence.v1.Session/Renew", "/ringfence.v1.Session/RenewOnce", "/ringfence.v1.Lock/Hold"];

/// Returns which of a connection's limits applies to the call with this path.
pub fn kind(path: &str) -> Kind {
    match path {
        _ if RENEWALS.contains(&path) => Kind::Renewal,
        _ if LASTING.contains(&path) => Kind::Lasting,
        _ => Kind::Short,
    }
}

/// Whether the table of unary calls has this path.
pub fn is_unary(path: &str) -> bool {
    unary::METHODS.has(path)
}

/// Returns a port's handler for all gRPC services. The health service reports this member's
/// readiness until `closing` fires. Call this function inside the Tokio runtime.
pub fn calls(
    service: &Service,
    cluster: Cluster,
    readiness: &Readiness,
    closing: Stopping,
) -> impl Fn(Request<RequestBody>) -> BoxFuture<'static, Answer> + Clone + Send + Sync + 'static + use<> {
    let health = health::service(readiness.clone(), closing);
    let routes = router::add_real(router::routes(service, cluster.clone()), service, cluster);
    let routes = reflection::add(routes.add_service(health)).prepare();
    let service = service.clone();
    move |mut request| {
        let (time, underway) = (deadline::time(request.headers()), Underway::default());
        request.extensions_mut().insert(underway.clone());
        match unary::METHODS.method(&request) {
            Some(method) => {
                let service = service.for_request(request.extensions().get());
                let outcome = deadline::within(time, method(Frontend { service }, request), Err);
                early::begin(underway, outcome.map(|outcome| outcome.map_err(refusals::explain)).boxed()).boxed()
            }
            None => {
                let answer =
                    routes.clone().call(request.map(Body::new)).map(|Ok(response)| refusals::explained(response));
                deadline::within(time, answer, tonic::Status::into_http).map(Answer::Response).boxed()
            }
        }
    }
}
