//! Stands in for `sockets.rs` in the simulation. It has no TLS, and no links, because gRPC's CPU
//! cost doesn't matter there.

use std::{convert::Infallible, error::Error, io, pin::pin};

use futures::{Stream, StreamExt as _, stream::poll_fn};
use ringfence_proto::peer::{AppendResponse, peer_client::PeerClient};
use tonic::{Status, transport::Channel};

use super::lane::{CONNECT_TIMEOUT, Lane, endpoint};

pub type CallClient = PeerClient<Channel>;
pub type LogLink = Infallible;

pub struct Dialer;

impl Dialer {
    pub fn connect(&self, address: &str, _lane: Lane) -> Result<Channel, Status> {
        Ok(endpoint(address)?.connect_timeout(CONNECT_TIMEOUT).connect_lazy())
    }

    pub fn with_link(&self, _address: &str, client: CallClient) -> CallClient {
        client
    }

    pub async fn log_link(&self, _address: &str) -> Result<Option<LogLink>, Status> {
        Ok(None)
    }
}

pub fn without_link(client: CallClient) -> CallClient {
    client
}

pub async fn open_link(_client: &CallClient) {}

pub fn carry<S>(link: LogLink, _requests: S) -> futures::stream::Empty<Result<AppendResponse, Status>> {
    match link {}
}

pub async fn knock(address: &str) -> Option<tonic::transport::Error> {
    let endpoint = endpoint(address).ok().filter(|_| ringfence_probes::messages::reaches("knock", address))?;
    endpoint.connect().await.err()
}

pub fn is_tls_mismatch(_error: &(dyn Error + 'static)) -> bool {
    false
}

pub fn tls_failure(_sources: &[&(dyn Error + 'static)], _explain: fn(&io::Error) -> String) -> Option<String> {
    None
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
