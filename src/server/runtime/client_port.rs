//! The client port. One socket serves gRPC, the native client's links, etcd's API and HTTP.

use futures::{FutureExt as _, future::BoxFuture};
use ringfence_grpc::{backup::Backups, cluster::Cluster, transport};
use ringfence_listen::Incoming;
use ringfence_replica::Stopping;

use crate::port::Backend;
#[cfg(not(madsim))]
use crate::{
    callers::{connected, identify},
    measured,
};

/// Builds the state that all connections share, for the native API and for etcd's API.
fn protocols(
    Backend { callers, members, settings, stopping, .. }: &Backend<'_>,
) -> (Cluster, ringfence_etcd::Frontend) {
    let identity = ringfence_etcd::Identity {
        cluster_name: settings.cluster.clone(),
        client_tls: settings.client_tls.is_some(),
        peer_tls: settings.node.peer_tls.is_some(),
    };
    let (service, backups) = (callers.anonymous(), Backups::new(settings.cluster.clone(), stopping.clone()));
    let etcd = ringfence_etcd::Frontend::new(service.clone(), members.clone(), identity);
    (Cluster::new(service.clone(), members.clone(), backups), etcd)
}

/// Serves the port until `closing` fires.
#[cfg(not(madsim))]
pub fn serve(incoming: Incoming, backend: &Backend<'_>, closing: Stopping) -> BoxFuture<'static, ()> {
    let ((cluster, etcd), callers) = (protocols(backend), backend.callers.clone());
    callers.keep_ledger();
    let native = transport::calls(callers.anonymous(), cluster.clone(), &backend.readiness, closing.clone());
    let (requests, etcd) = (requests(backend, &etcd), ringfence_etcd::transport::calls(&etcd));
    let calls = move |mut request: http::Request<_>| {
        let ongoing = measured::Ongoing::call(callers.anonymous(), &mut request);
        let request = ongoing.count_body(request);
        let is_etcd = ringfence_etcd::transport::is_served(request.uri().path());
        let interest = transport::interest_of(request.headers());
        let answer = interest.scope(if is_etcd { etcd(request) } else { native(request) });
        answer.map(|answer| ongoing.answered(transport::deliver(answer)))
    };
    let callers = backend.callers.clone();
    let link = move |mut connection: ringfence_listen::Connection, closing| {
        connection.close_when_idle(ringfence_listen::limits::LINK_IDLE_TIMEOUT);
        let (connected, callers) = (connected(&callers, &connection), callers.clone());
        let identify = move |token: Option<&str>| callers.identify(&connected, token);
        transport::links::serve(identify, cluster.clone(), connection, closing)
    };
    let callers = backend.callers.clone();
    let identify = std::sync::Arc::new(move |connection: &_| identify(&callers, connection));
    let answers = ringfence_listen::http::Answers {
        calls,
        requests,
        kind,
        is_unary,
        check,
        identify,
        refused: measured::refused,
    };
    ringfence_listen::http::serve(incoming.sorted(), answers, link, closing).boxed()
}

/// Serves the port until `closing` fires. Simulated gRPC has its own listener, which opens only
/// now.
#[cfg(madsim)]
pub fn serve(incoming: Incoming, backend: &Backend<'_>, closing: Stopping) -> BoxFuture<'static, ()> {
    let (cluster, etcd) = protocols(backend);
    let (service, address) = (backend.callers.anonymous().clone(), backend.settings.client_listen);
    let router = ringfence_etcd::transport::add(transport::routes(&service, cluster.clone()), &etcd);
    let identify = move |_: Option<&str>| service.clone();
    let link = move |link, closing| transport::links::serve(identify.clone(), cluster.clone(), link, closing);
    let links = incoming.serve(link, closing.clone());
    let served = async move {
        let calls = router.serve_with_shutdown(address, async move { closing.wait().await });
        if let (_, Err(error)) = tokio::join!(links, calls) {
            tracing::error!(%error, "the client port is closed");
        }
    };
    served.boxed()
}

#[cfg(not(madsim))]
fn kind(path: &str) -> ringfence_listen::http::Kind {
    if ringfence_etcd::transport::is_served(path) {
        ringfence_etcd::transport::kind(path)
    } else {
        transport::kind(path)
    }
}

#[cfg(not(madsim))]
fn is_unary(path: &str) -> bool {
    if ringfence_etcd::transport::is_served(path) {
        ringfence_etcd::transport::is_unary(path)
    } else {
        transport::is_unary(path)
    }
}

#[cfg(not(madsim))]
fn check(path: &str, message: &[u8]) -> Result<(), tonic::Status> {
    if ringfence_etcd::transport::is_served(path) {
        ringfence_etcd::transport::check(path, message)
    } else {
        transport::check(path, message)
    }
}

/// The routes for all requests that aren't gRPC. A guard in front of the routes refuses requests
/// from other sites' web pages.
#[cfg(not(madsim))]
fn requests(Backend { callers, members, settings, .. }: &Backend<'_>, etcd: &ringfence_etcd::Frontend) -> axum::Router {
    let service = callers.anonymous().clone();
    let temporary = settings.data_dir().is_none_or(|path| crate::config::dev_data::is_temporary(path));
    let http = ringfence_http::Frontend::new(service.clone(), members.clone(), settings.cluster.clone(), temporary);
    let routes = http.routes().merge(ringfence_etcd::gateway::routes(etcd));
    let routes = routes.fallback(ringfence_http::problem::no_such_path);
    let guard = ringfence_http::Guard::new(members.clone(), settings.http_names.clone(), settings.http_origins.clone());
    guard
        .protect(routes.layer(axum::middleware::from_fn(deliver)))
        .layer(axum::middleware::from_fn_with_state(service, measured::request))
}

/// Middleware that sends a response as its client reads it, if it counts against a memory budget.
#[cfg(not(madsim))]
async fn deliver(request: axum::extract::Request, next: axum::middleware::Next) -> http::Response<tonic::body::Body> {
    let http1 = request.extensions().get().filter(|_| request.version() < http::Version::HTTP_2).cloned();
    transport::deliver_response(next.run(request).await.map(tonic::body::Body::new), http1)
}
