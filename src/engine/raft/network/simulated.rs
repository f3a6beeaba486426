//! Stands in for `sockets.rs` in the simulation, which has no TLS.

use std::{error::Error, io, pin::pin};

use futures::{Stream, StreamExt as _, stream::poll_fn};
use ringfence_link::Port;
use tonic::{Status, transport::Channel};

use super::{
    lane::{Lane, endpoint},
    timeouts::{CONNECT_TIMEOUT, SILENCE_MAX},
};

pub struct Dialer;

impl Dialer {
    pub fn connect(&self, address: &str, _lane: Lane) -> Result<Channel, Status> {
        Ok(endpoint(address)?.connect_timeout(CONNECT_TIMEOUT).connect_lazy())
    }

    pub fn port(&self, address: &str) -> Port {
        Port {
            address: address.to_owned(),
            connect_timeout: CONNECT_TIMEOUT,
            answer_timeout: CONNECT_TIMEOUT,
            silence_max: Some(SILENCE_MAX),
        }
    }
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
