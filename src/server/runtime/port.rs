//! Opens, serves and closes a list of ports. The list itself is in [`crate::server`].

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use futures::future::{BoxFuture, join_all};
use ringfence_listen::Incoming;
use ringfence_replica::Stopping;
use ringfence_service::{
    Callers, authorization::Audience, members::Members, readiness::Readiness, status::AccountSlot,
};
use tokio::{task::JoinHandle, time::timeout};

use crate::config::Settings;

/// A port in the server's list.
pub struct Port {
    /// The port's name in messages.
    pub name: &'static str,
    /// The configuration key of its address.
    pub key: &'static str,
    /// `None` if the port is turned off.
    pub address: Option<SocketAddr>,
    /// The port's kind, with the function that serves it.
    pub serves: Serves,
}

impl Port {
    /// Returns the callers that this port serves while roles are off.
    pub fn audience(&self, settings: &Settings) -> Audience {
        match (&self.serves, self.address) {
            (Serves::Protocol(_, tls), Some(address)) => settings.client_audience(address, tls.is_some()),
            _ => Audience::Everybody,
        }
    }
}

/// The two kinds of ports.
pub enum Serves {
    /// A port for a client protocol, with optional TLS. The port is served once the member has
    /// started.
    Protocol(Serve, Option<Tls>),
    /// A port for health checks and metrics. The port is served even while the member is starting
    /// or stopping.
    Monitoring(fn(SocketAddr, AccountSlot) -> BoxFuture<'static, io::Result<JoinHandle<()>>>),
}

/// A function that serves a port's connections until the `Stopping` signal, and then lets the calls
/// in progress finish.
pub type Serve = fn(Incoming, &Backend<'_>, Stopping) -> BoxFuture<'static, ()>;

/// A port's TLS.
#[cfg(not(madsim))]
pub type Tls = ringfence_tls::Acceptor;
/// The simulation has no TLS.
#[cfg(madsim)]
pub type Tls = std::convert::Infallible;

/// The parts of a started member that are needed to serve a port.
#[derive(Clone)]
pub struct Backend<'a> {
    /// Authenticates the port's callers, and gives each one a `Service` that acts for that caller.
    pub callers: Callers,
    /// The cluster's members.
    pub members: Members,
    /// The state that ZooKeeper's ports share.
    pub zookeeper: Arc<ringfence_zookeeper::Frontend>,
    /// The state that Redis' ports share.
    pub redis: Arc<ringfence_redis::Shared>,
    /// Whether this member is ready.
    pub readiness: Readiness,
    /// Signals that the server is stopping.
    pub stopping: Stopping,
    /// The server's configuration.
    pub settings: &'a Settings,
}

/// The open ports of a server that is starting.
#[derive(Default)]
pub struct Ports {
    unserved: Vec<(Incoming, Serve, Audience)>,
    monitoring: Monitoring,
}

impl Ports {
    /// Opens a port, and returns its address. For a protocol's port, port 0 lets the system choose.
    ///
    /// # Errors
    /// The address is in use, forbidden, or not this machine's.
    pub async fn open(
        &mut self,
        address: SocketAddr,
        serves: Serves,
        audience: Audience,
        account: &AccountSlot,
    ) -> io::Result<SocketAddr> {
        match serves {
            Serves::Monitoring(serve) => self.monitoring.0.push(serve(address, account.clone()).await?),
            #[cfg(madsim)]
            Serves::Protocol(serve, _) => self.unserved.push((Incoming::bind(address).await?, serve, audience)),
            #[cfg(not(madsim))]
            Serves::Protocol(serve, tls) => {
                let mut incoming = Incoming::bind(address, ringfence_listen::PortKind::Clients).await?;
                if let Some((first, ..)) = self.unserved.first() {
                    incoming.share_limit(first);
                }
                let chosen = incoming.address()?;
                self.unserved.push((
                    if let Some(tls) = tls { incoming.with_tls(tls) } else { incoming },
                    serve,
                    audience,
                ));
                return Ok(chosen);
            }
        }
        Ok(address)
    }

    /// Starts serving each protocol's port.
    pub fn serve(mut self, backend: &Backend<'_>) -> (Serving, Monitoring) {
        let closing = Stopping::new();
        let tasks = self.unserved.drain(..).map(|(port, serve, audience)| {
            let backend = Backend { callers: backend.callers.of_port(audience), ..backend.clone() };
            tokio::spawn(serve(port, &backend, closing.clone()))
        });
        (Serving { tasks: tasks.collect(), closing }, self.monitoring)
    }
}

/// The ports for health and metrics. Dropping this value closes the ports.
#[derive(Default)]
pub struct Monitoring(Vec<JoinHandle<()>>);

impl Drop for Monitoring {
    fn drop(&mut self) {
        self.0.iter().for_each(JoinHandle::abort);
    }
}

/// The protocols' ports while they are served.
pub struct Serving {
    tasks: Vec<JoinHandle<()>>,
    closing: Stopping,
}

impl Serving {
    /// Stops accepting connections and calls, and waits up to `patience` for the open connections
    /// to end. Returns whether they all ended in time. Any remaining connections are closed when
    /// the process exits.
    pub async fn stop(mut self, patience: Duration) -> bool {
        self.closing.stop();
        let all_ended = timeout(patience, join_all(&mut self.tasks)).await.is_ok();
        self.tasks.iter().filter(|_| !all_ended).for_each(JoinHandle::abort);
        all_ended
    }
}
