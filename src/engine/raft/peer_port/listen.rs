//! The peer port.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use ringfence_proto::peer::peer_server::PeerServer;
use ringfence_replica::Stopping;
use tonic::transport::Server;

use super::service::PeerService;
use crate::StartError;
use crate::network::MESSAGE_BYTES_MAX;

/// How long the port's connections may take to close at shutdown.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The open port, before it is served.
pub struct Listener {
    #[cfg(not(madsim))]
    incoming: ringfence_listen::Incoming,
    #[cfg(madsim)]
    address: SocketAddr,
}

impl Listener {
    /// Opens the port.
    ///
    /// # Errors
    /// [`StartError::Listen`].
    #[cfg(not(madsim))]
    pub async fn open(address: SocketAddr) -> Result<Self, StartError> {
        let incoming = ringfence_listen::Incoming::bind(address).await;
        Ok(Self { incoming: incoming.map_err(|error| StartError::Listen { address, error })? })
    }

    /// Requires TLS on this port.
    #[cfg(not(madsim))]
    #[must_use]
    pub fn with_tls(self, acceptor: ringfence_tls::Acceptor) -> Self {
        Self { incoming: self.incoming.with_tls(acceptor.also(ringfence_link::PROTOCOL)) }
    }

    /// Only stores the address: the simulation binds the port when serving starts.
    ///
    /// # Errors
    /// None.
    #[cfg(madsim)]
    #[allow(clippy::unused_async, reason = "the same signature as the real one")]
    pub async fn open(address: SocketAddr) -> Result<Self, StartError> {
        Ok(Self { address })
    }

    /// Serves the port until the stop signal.
    pub fn serve(self, service: PeerService, stopping: Stopping) -> Serving {
        let service = Arc::new(service);
        #[cfg(not(madsim))]
        let incoming = Box::pin(crate::peer_port::links::beside_http(self.incoming.sorted(), service.clone()));
        let service = PeerServer::from_arc(service)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let signal = async move { stopping.wait().await };
        #[cfg(not(madsim))]
        let serving = Server::builder()
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(8 << 20)
            .add_service(service)
            .serve_with_incoming_shutdown(incoming, signal);
        #[cfg(madsim)]
        let serving = Server::builder().add_service(service).serve_with_shutdown(self.address, signal);
        let task = tokio::task::spawn(async move {
            if let Err(error) = serving.await {
                tracing::error!(%error, "the peer port is closed");
            }
        });
        Serving { task: Some(task) }
    }
}

/// The task that serves the peer port.
pub struct Serving {
    task: Option<tokio::task::JoinHandle<()>>,
}

impl Serving {
    /// After the stop signal, waits briefly for the server task to finish.
    pub async fn end(mut self) {
        if let Some(mut task) = self.task.take()
            && tokio::time::timeout(CLOSE_TIMEOUT, &mut task).await.is_err()
        {
            task.abort();
        }
    }
}

#[cfg(test)]
impl Serving {
    /// Closes the port at once. The port is closed by the time this returns.
    pub async fn cut(mut self) {
        if let Some(task) = self.task.take() {
            task.abort();
            let _ = task.await;
        }
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}
