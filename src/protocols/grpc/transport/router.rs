//! Builds the router with the services of `ringfence.v1`.

#[cfg(madsim)]
use ringfence_listen::attended::Attended;
use ringfence_listen::limits::MESSAGE_BYTES_MAX;
#[cfg(not(madsim))]
use ringfence_proto::v1::{access_server::AccessServer, pipeline_server::PipelineServer, quota_server::QuotaServer};
use ringfence_proto::v1::{
    cluster_server::ClusterServer, election_server::ElectionServer, key_history_server::KeyHistoryServer,
    kv_server::KvServer, lock_history_server::LockHistoryServer, lock_server::LockServer,
    session_server::SessionServer, watch_server::WatchServer,
};
use ringfence_service::Service;
#[cfg(not(madsim))]
use tonic::service::Routes;
#[cfg(madsim)]
use tonic::transport::{Server, server::Router as Routes};

#[cfg(not(madsim))]
use super::per_caller::PerCaller;
use crate::{cluster::Cluster, frontend::Frontend, key_history::KeyHistory, lock_history::LockHistory};
#[cfg(not(madsim))]
use crate::{limits::PIPELINE_MESSAGE_BYTES_MAX, pipeline::Pipeline};

/// An empty router for a real port.
#[cfg(not(madsim))]
fn begin() -> Routes {
    Routes::default()
}

/// An empty router for a simulated server.
#[cfg(madsim)]
fn begin() -> Server {
    Server::builder()
}

/// Adds the services that don't run in simulation. Simulated connections carry messages instead of
/// bytes, so a pipeline would save nothing there.
#[cfg(not(madsim))]
pub fn add_real(routes: Routes, service: &Service, cluster: Cluster) -> Routes {
    let members = cluster.members.clone();
    let pipeline = move |Frontend { service }| {
        let cluster = cluster.clone().asked(service.clone());
        PipelineServer::new(Pipeline::new(&service, cluster)).max_decoding_message_size(PIPELINE_MESSAGE_BYTES_MAX)
    };
    let rules = move |Frontend { service }| crate::access::Access { service, members: members.clone() };
    let quota = {
        let rules = rules.clone();
        move |frontend| QuotaServer::new(rules(frontend)).max_decoding_message_size(MESSAGE_BYTES_MAX)
    };
    let access = move |frontend| AccessServer::new(rules(frontend)).max_decoding_message_size(MESSAGE_BYTES_MAX);
    routes
        .add_service(served(service, pipeline))
        .add_service(served(service, access))
        .add_service(served(service, quota))
}

/// Returns a router with the services that run both on a real port and in simulation.
pub fn routes(service: &Service, cluster: Cluster) -> Routes {
    let members = cluster.members.clone();
    let history = move |Frontend { service }| {
        LockHistoryServer::new(LockHistory { service, members: members.clone() })
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
    };
    let members = cluster.members.clone();
    let key_history = move |Frontend { service }| {
        KeyHistoryServer::new(KeyHistory { service, members: members.clone() })
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
    };
    let cluster = move |Frontend { service }| ClusterServer::new(cluster.clone().asked(service));
    begin()
        .add_service(served(service, history))
        .add_service(served(service, key_history))
        .add_service(served(service, |caller| KvServer::new(caller).max_decoding_message_size(MESSAGE_BYTES_MAX)))
        .add_service(served(service, |caller| SessionServer::new(caller).max_decoding_message_size(MESSAGE_BYTES_MAX)))
        .add_service(served(service, |caller| LockServer::new(caller).max_decoding_message_size(MESSAGE_BYTES_MAX)))
        .add_service(served(service, |caller| ElectionServer::new(caller).max_decoding_message_size(MESSAGE_BYTES_MAX)))
        .add_service(served(service, |caller| WatchServer::new(caller).max_decoding_message_size(MESSAGE_BYTES_MAX)))
        .add_service(served(service, move |caller| cluster(caller).max_decoding_message_size(MESSAGE_BYTES_MAX)))
}

/// Builds the service per caller. The transport cancels handlers whose caller has gone.
#[cfg(not(madsim))]
fn served<S, M: Fn(Frontend) -> S>(service: &Service, make: M) -> PerCaller<S, M> {
    PerCaller::new(service, make)
}

/// Builds the service once, for the anonymous user, because simulated gRPC callers have no
/// credentials.
#[cfg(madsim)]
fn served<S>(service: &Service, make: impl Fn(Frontend) -> S) -> Attended<S> {
    Attended { service: make(Frontend { service: service.clone() }), late: crate::errors::deadline_exceeded }
}
