//! Stands in for `sockets.rs` in the simulation, which binds the port only when serving starts.

use std::{net::SocketAddr, pin::pin, sync::Arc};

use futures::{Stream, StreamExt as _, stream::poll_fn};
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

/// Collects messages as they arrive, like a socket's buffer. madsim itself lets a reader wait a
/// millisecond for each message, however long ago it arrived.
pub fn buffered<T: Send + 'static>(messages: impl Stream<Item = T> + Send + 'static) -> impl Stream<Item = T> + Send {
    let (buffer, mut arrived) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut messages = pin!(messages.take_until(buffer.closed()));
        while let Some(message) = messages.next().await {
            drop(buffer.send(message));
        }
    });
    poll_fn(move |context| arrived.poll_recv(context))
}
