//! The task that serves the peer port.

use std::{sync::Arc, time::Duration};

use super::{
    service::PeerService,
    sockets::{self, Listener},
};

/// How long the port's connections may take to close at shutdown.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Dropping this closes the port.
pub struct Serving(tokio::task::JoinHandle<()>);

impl Serving {
    /// Serves the port until the stop signal.
    pub fn start(listener: Listener, service: PeerService) -> Self {
        let stopping = service.parts.stopping.clone();
        Self(tokio::task::spawn(async move {
            if let Err(error) = sockets::run(listener, Arc::new(service), stopping.wait()).await {
                tracing::error!(%error, "the peer port is closed");
            }
        }))
    }

    /// After the stop signal, waits briefly for the server task to finish.
    pub async fn end(mut self) {
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, &mut self.0).await;
    }

    /// Closes the port at once. The port is closed by the time this returns.
    #[cfg(test)]
    pub async fn cut(mut self) {
        self.0.abort();
        let _ = (&mut self.0).await;
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        self.0.abort();
    }
}
