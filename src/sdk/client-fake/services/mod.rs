//! The gRPC services of a fake member.

mod cluster;
mod election;
mod kv;
mod lock;
mod member;
mod session;
mod watch;

use std::sync::Arc;

use ringfence_proto::v1::cluster_server::ClusterServer;
use ringfence_proto::v1::election_server::ElectionServer;
use ringfence_proto::v1::kv_server::KvServer;
use ringfence_proto::v1::lock_server::LockServer;
use ringfence_proto::v1::session_server::SessionServer;
use ringfence_proto::v1::watch_server::WatchServer;
use tonic::transport::Server;
use tonic::transport::server::Router;

use self::member::{Boxed, Member, Reply, not_implemented};
use super::{FakeCluster, Script};

pub fn server(id: u64, cluster: Arc<FakeCluster>, script: Arc<Script>) -> Router {
    let member = Member { id, cluster, script };
    Server::builder()
        .add_service(KvServer::new(member.clone()))
        .add_service(SessionServer::new(member.clone()))
        .add_service(LockServer::new(member.clone()))
        .add_service(ElectionServer::new(member.clone()))
        .add_service(WatchServer::new(member.clone()))
        .add_service(ClusterServer::new(member))
}
