//! Stands in for `sockets.rs` in the simulation, which binds the port only when serving starts.

use std::{net::SocketAddr, sync::Arc};

use ringfence_proto::peer::peer_server::PeerServer;
use tonic::transport::{Error, Server};

use super::service::PeerService;
use crate::{NodeSettings, StartError, network::sockets::Dialer};

pub type Listener = SocketAddr;
pub struct NoTls;

pub fn read_tls(_settings: &NodeSettings) -> Result<NoTls, StartError> {
    Ok(NoTls)
}

pub async fn open(address: SocketAddr, _tls: NoTls) -> Result<(Listener, Dialer), StartError> {
    Ok((address, Dialer))
}

pub async fn run(address: Listener, service: Arc<PeerService>, stop: impl Future<Output = ()>) -> Result<(), Error> {
    Server::builder().add_service(PeerServer::from_arc(service)).serve_with_shutdown(address, stop).await
}
