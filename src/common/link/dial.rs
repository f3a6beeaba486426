//! Opens links.

use std::{error::Error, io, sync::Arc, time::Duration};

#[cfg(not(madsim))]
use ringfence_tls::{ConnectFailure, Connector};
use tokio::time::timeout;
use tonic::Status;

use crate::{Kind, TcpStream, Wire, preface, watch_over};

const NO_LINKS: &str = "it answers in another protocol: it is another service, a proxy that passes only HTTP, or a \
                        port that needs TLS";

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

/// Why a dial has opened no link.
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
    /// The port accepted the connection, but TLS failed, or it didn't agree to the link in time.
    #[error("{address}: {error}")]
    Declined {
        /// The port's address.
        address: String,
        /// The cause.
        #[source]
        error: Box<dyn Error + Send + Sync>,
    },
}

impl Port {
    fn unreachable(&self, error: io::Error) -> DialError {
        DialError::Unreachable { address: self.address.clone(), error }
    }

    fn declined(&self, error: impl Into<Box<dyn Error + Send + Sync>>) -> DialError {
        DialError::Declined { address: self.address.clone(), error: error.into() }
    }
}

impl From<DialError> for Status {
    fn from(error: DialError) -> Self {
        let mut status = Self::unavailable(error.to_string());
        status.set_source(Arc::new(error));
        status
    }
}

/// Connects to a port, and asks for a link. Cancel safe.
///
/// # Errors
/// See [`DialError`]. The error converts to a [`Status`] with the code `Unavailable`, and remains
/// available as that status's source.
pub async fn dial(port: &Port, kind: Kind) -> Result<Box<dyn Wire>, DialError> {
    let timed_out = |_| io::Error::from(io::ErrorKind::TimedOut);
    let reached = timeout(port.connect_timeout, reach(port)).await.map_err(timed_out);
    let wire = reached.map_err(|error| port.unreachable(error))??;
    let answer = timeout(port.answer_timeout, preface::ask(wire, kind)).await.map_err(timed_out);
    answer.flatten().map_err(|error| port.declined(error))?.ok_or_else(|| port.declined(NO_LINKS))
}

async fn reach(port: &Port) -> Result<Box<dyn Wire>, DialError> {
    let unreachable = |error| port.unreachable(error);
    #[cfg(not(madsim))]
    if let Some(tls) = &port.tls {
        let stream = tls.dial(&port.address, crate::PROTOCOL).await.map_err(|failure| match failure {
            ConnectFailure::Unreachable(error) => unreachable(error),
            failure => port.declined(failure),
        })?;
        prepare(port, stream.get_ref().0).map_err(unreachable)?;
        return Ok(Box::new(stream));
    }
    // Some simulated clients are behind a proxy that passes only HTTP.
    #[cfg(madsim)]
    if !ringfence_probes::hooks::links() {
        return Err(port.declined(NO_LINKS));
    }
    #[cfg(madsim)]
    let stream = TcpStream::connect(&port.address).await.map_err(unreachable)?;
    #[cfg(not(madsim))]
    let stream = ringfence_tls::lookup::connect(&port.address).await.map_err(unreachable)?;
    prepare(port, &stream).map_err(unreachable)?;
    Ok(Box::new(stream))
}

fn prepare(port: &Port, stream: &TcpStream) -> io::Result<()> {
    // Each message is one small write, which Nagle's algorithm would delay.
    stream.set_nodelay(true)?;
    port.silence_max.map_or(Ok(()), |silence| watch_over(stream, silence))
}
