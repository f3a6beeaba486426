//! Opens links.

use std::{io, sync::Arc, time::Duration};

#[cfg(not(madsim))]
use ringfence_tls::{ConnectFailure, Connector};
use tokio::time::timeout;
use tonic::Status;

use crate::{Kind, TcpStream, Wire, preface, watch_over};

/// The address and settings for connecting to a port that may support links.
#[derive(Clone, Debug)]
pub struct Port {
    /// `host:port`.
    pub address: String,
    /// The connector, if the port has TLS.
    #[cfg(not(madsim))]
    pub tls: Option<Connector>,
    /// The timeout for connecting.
    pub connect_timeout: Duration,
    /// The timeout for the peer's answer to the preface.
    pub answer_timeout: Duration,
    /// The time after which the kernel [drops a silent connection](watch_over).
    pub silence_max: Option<Duration>,
}

/// Why a dial couldn't find out whether the port supports links.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// Connecting failed.
    #[error("{address}: {error}")]
    Unreachable {
        /// The port's address.
        address: String,
        /// The system's error.
        #[source]
        error: io::Error,
    },
    /// The connection ended, or the peer didn't answer in time.
    #[error("{address}: {error}")]
    Broken {
        /// The port's address.
        address: String,
        /// The system's error.
        #[source]
        error: io::Error,
    },
}

impl From<DialError> for Status {
    fn from(error: DialError) -> Self {
        let mut status = Self::unavailable(error.to_string());
        status.set_source(Arc::new(error));
        status
    }
}

/// Connects to a port, and asks for a link. Returns `None` if the port doesn't support links.
/// Cancel safe.
///
/// # Errors
/// See [`DialError`]. The error converts to a [`Status`] with the code `Unavailable`, and remains
/// available as that status's source.
pub async fn dial(port: &Port, kind: Kind) -> Result<Option<Box<dyn Wire>>, DialError> {
    let unreachable = |error| DialError::Unreachable { address: port.address.clone(), error };
    let reached = within(port.connect_timeout, reach(port)).await.map_err(unreachable)?;
    let Some(wire) = reached else { return Ok(None) };
    let broken = |error| DialError::Broken { address: port.address.clone(), error };
    within(port.answer_timeout, preface::ask(wire, kind)).await.map_err(broken)
}

async fn within<T>(limit: Duration, done: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(limit, done).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Connects to the port. Returns `None` if the TLS handshake fails, or doesn't negotiate the link
/// protocol.
async fn reach(port: &Port) -> io::Result<Option<Box<dyn Wire>>> {
    #[cfg(not(madsim))]
    if let Some(tls) = &port.tls {
        return match tls.dial(&port.address, crate::PROTOCOL).await {
            Ok(stream) => {
                prepare(port, stream.get_ref().0)?;
                Ok(Some(Box::new(stream)))
            }
            Err(ConnectFailure::Unreachable(error)) => Err(error),
            // The handshake failed because the port doesn't support links, or because a certificate
            // is wrong. The caller falls back to gRPC, which will report the certificate problem if
            // there is one.
            Err(_) => Ok(None),
        };
    }
    // Some simulated machines are behind a proxy that passes only HTTP.
    #[cfg(madsim)]
    if !ringfence_probes::hooks::links() {
        return Ok(None);
    }
    #[cfg(madsim)]
    let stream = TcpStream::connect(&port.address).await?;
    #[cfg(not(madsim))]
    let stream = ringfence_tls::lookup::connect(&port.address).await?;
    prepare(port, &stream)?;
    Ok(Some(Box::new(stream)))
}

fn prepare(port: &Port, stream: &TcpStream) -> io::Result<()> {
    // Each message is one small write, which Nagle's algorithm would delay.
    stream.set_nodelay(true)?;
    port.silence_max.map_or(Ok(()), |silence| watch_over(stream, silence))
}
