//! Opens the real peer port. The simulation replaces this file with `simulated.rs`.

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, Once},
};

use futures::{Stream, StreamExt, future};
use ringfence_listen::{BetweenMembers, Connection, Incoming, PortKind};
use ringfence_proto::peer::peer_server::PeerServer;
use tokio::task::JoinSet;
use tonic::transport::{Error, Server};

use super::{links::serve, service::PeerService};
use crate::{
    NodeSettings, StartError,
    network::{MESSAGE_BYTES_MAX, sockets::Dialer},
};

/// Reads the TLS files, if the settings name any.
pub fn read_tls(settings: &NodeSettings) -> Result<Option<BetweenMembers>, StartError> {
    Ok(settings.peer_tls.as_ref().map(|files| BetweenMembers::read(files, &settings.peer_address)).transpose()?)
}

/// Opens the port. Also returns the dialer that calls other members with the same TLS settings.
pub async fn open(address: SocketAddr, tls: Option<BetweenMembers>) -> Result<(Listener, Dialer), StartError> {
    let incoming =
        Incoming::bind(address, PortKind::Peers).await.map_err(|error| StartError::Listen { address, error })?;
    let Some(BetweenMembers { acceptor, connector }) = tls else { return Ok((incoming, Dialer::default())) };
    Ok((incoming.with_tls(acceptor.also(ringfence_link::PROTOCOL)), Dialer { tls: Some(connector) }))
}

pub type Listener = Incoming;

/// Serves links and gRPC until `stop` resolves.
pub async fn run(listener: Listener, service: Arc<PeerService>, stop: impl Future<Output = ()>) -> Result<(), Error> {
    let grpc = PeerServer::from_arc(service.clone())
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    Server::builder()
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(8 << 20)
        .add_service(grpc)
        .serve_with_incoming_shutdown(Box::pin(beside_http(listener.sorted(), service)), stop)
        .await
}

/// Serves the incoming connections that are links, and returns the other connections for the gRPC
/// server. Dropping the returned stream closes the links.
fn beside_http(
    incoming: impl Stream<Item = io::Result<Connection>>,
    service: Arc<PeerService>,
) -> impl Stream<Item = io::Result<Connection>> {
    let mut links = JoinSet::new();
    incoming.filter_map(move |connection| {
        while links.try_join_next().is_some() {}
        future::ready(match connection {
            Ok(stranger) if service.parts.settings.peers_are_own_user && !is_member(&stranger) => None,
            Ok(link) if link.is_link() => {
                links.spawn(serve(link, service.clone()));
                None
            }
            other => Some(other),
        })
    })
}

/// Whether a caller on loopback runs as this member's user. Any other could pass as a member.
fn is_member(connection: &Connection) -> bool {
    static WARNING: Once = Once::new();
    let is_own_user = connection.is_own_user();
    if is_own_user == Some(false) {
        WARNING.call_once(|| {
            tracing::warn!(
                "the peer port has refused another user of this machine. If members run as several users, or behind a \
                 proxy, set peer_tls_cert, peer_tls_key and peer_tls_ca, or trusted_network = \"peers\""
            );
        });
    }
    is_own_user == Some(true)
}
