//! gRPC's health service. It reports SERVING as long as this member is [ready](Readiness), which
//! means that the member can serve writes and linearizable reads.
//!
//! A member serves either all gRPC services or none, so all services share one status. For an
//! unknown service name, `Check` returns NOT_FOUND and `Watch` keeps its stream open, as the
//! protocol requires.

use std::pin::Pin;

use futures::{Stream, StreamExt};
use ringfence_replica::Stopping;
use ringfence_service::readiness::Readiness;
use tokio::sync::watch;
use tokio_stream::wrappers::WatchStream;
use tonic::{Request, Response, Status};
use tonic_health::pb::{
    HealthCheckRequest, HealthCheckResponse,
    health_check_response::ServingStatus,
    health_server::{Health, HealthServer},
};

use super::reflection::{REFLECTION_SERVICES, SERVICES};
use crate::errors::Reply;

/// Whether health checks accept a name: the empty name for the whole server, or a service's name.
fn is_served(name: &str) -> bool {
    name.is_empty() || SERVICES.contains(&name) || REFLECTION_SERVICES.contains(&name)
}

/// Answers health checks.
pub struct Reports {
    /// The current status. Its sender is dropped when the server stops, which ends all `Watch`
    /// streams.
    status: watch::Receiver<ServingStatus>,
}

/// Creates the health service, and keeps its status up to date until the server stops. Call this
/// function inside the Tokio runtime.
pub fn service(readiness: Readiness, stopping: Stopping) -> HealthServer<Reports> {
    let (sender, status) = watch::channel(status(&readiness));
    tokio::spawn(report(sender, readiness, stopping));
    HealthServer::new(Reports { status })
}

fn status(readiness: &Readiness) -> ServingStatus {
    if readiness.check().is_ok() { ServingStatus::Serving } else { ServingStatus::NotServing }
}

async fn report(sender: watch::Sender<ServingStatus>, readiness: Readiness, stopping: Stopping) {
    loop {
        let now = status(&readiness);
        sender.send_if_modified(|reported| std::mem::replace(reported, now) != now);
        tokio::select! {
            biased;
            () = stopping.wait() => break,
            () = readiness.until(|check| check.is_ok() != (now == ServingStatus::Serving)) => {}
        }
    }
    sender.send_replace(ServingStatus::NotServing);
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}

#[ringfence_async_impl::async_impl]
impl Health for Reports {
    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    async fn check(&self, request: Request<HealthCheckRequest>) -> Reply<HealthCheckResponse> {
        let name = request.into_inner().service;
        if !is_served(&name) {
            // Don't quote the name: it may have any length, and a status must fit into the response
            // headers.
            return Err(Status::not_found("no service of this name is served here"));
        }
        Ok(Response::new(response(*self.status.borrow())))
    }

    async fn watch(&self, request: Request<HealthCheckRequest>) -> Reply<Self::WatchStream> {
        let reported = WatchStream::new(self.status.clone());
        if is_served(&request.into_inner().service) {
            return Ok(Response::new(Box::pin(reported.map(|status| Ok(response(status))))));
        }
        // The set of services never changes, so the stream stays silent until the server stops.
        let unknown = futures::stream::iter([Ok(response(ServingStatus::ServiceUnknown))]);
        let end = reported.filter_map(|_| std::future::ready(None));
        Ok(Response::new(Box::pin(unknown.chain(end))))
    }
}
