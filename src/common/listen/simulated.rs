//! Simulated ports. They have no TLS and no HTTP, because simulated gRPC passes messages instead of
//! bytes. Protocols that use byte streams are served as on real ports.

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{StreamExt, stream::FuturesUnordered};
use ringfence_probes::tcp::{TcpListener, TcpStream};
use ringfence_stopping::Stopping;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A simulated listening port.
pub struct Incoming(TcpListener);

impl Incoming {
    /// Opens a port.
    ///
    /// # Errors
    /// Never fails.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        TcpListener::bind(address).await.map(Self)
    }

    /// Accepts and serves connections until `closing` is raised, and returns when the open
    /// connections have ended. Dropping the future closes them at once.
    pub async fn serve<F: Future<Output = ()>>(self, serve: impl Fn(Connection, Stopping) -> F, closing: Stopping) {
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                () = closing.wait() => break,
                Some(()) = connections.next() => {}
                Ok(stream) = self.0.accept() => connections.push(serve(Connection(stream), closing.clone())),
            }
        }
        drop(self);
        while connections.next().await.is_some() {}
    }
}

/// The name in a client's certificate. The simulation has no TLS, so no connection has one.
#[derive(Clone, Debug)]
pub struct CertificateName(pub Arc<str>);

/// An accepted connection in the simulation.
pub struct Connection(TcpStream);

impl Connection {
    /// Always `None`, because the simulation has no TLS.
    pub fn certificate_name(&self) -> Option<CertificateName> {
        None
    }

    /// The simulated socket.
    pub fn tcp(&self) -> &TcpStream {
        &self.0
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
