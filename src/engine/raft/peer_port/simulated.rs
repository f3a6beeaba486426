//! Stands in for `sockets.rs` in the simulation, which binds the port only when serving starts.

use std::{net::SocketAddr, sync::Arc};

use ringfence_listen::Incoming;
use ringfence_proto::peer::peer_server::PeerServer;
use ringfence_replica::Stopping;
use tonic::transport::{Error, Server};

use super::{links, service::PeerService};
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
    let grpc = Server::builder().add_service(PeerServer::from_arc(service.clone()));
    let incoming = Incoming::bind(address).await.expect("a simulated port always opens");
    tokio::select! {
        biased;
        served = grpc.serve_with_shutdown(address, stop) => served,
        () = incoming.serve(|link, _| links::serve(link, service.clone()), Stopping::new()) => Ok(()),
    }
}
