//! Assembles, starts and stops a whole server.

mod closed_ports;
#[cfg(not(madsim))]
mod machine_token;
#[cfg(all(test, not(madsim)))]
mod tests;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use ringfence_consensus::Leadership;
use ringfence_raft::{BootstrapError, Ending, Node, NodeSettings};
use ringfence_replica::{Replica, Stopping, spawn};
use ringfence_service::{
    Callers, Member, Service,
    authorization::Audience,
    forwarded::Forwarded,
    history_files,
    hold_times::Holding,
    identity::Identities,
    levels::{self, Beginning},
    members::Members,
    proposer::Proposer,
    quotas::Bounds,
    reader::Reader,
    readiness::Readiness,
    state_bound::StateBound,
    status::{Account, AccountSlot},
    timeline::{self, History},
    watch::Hub,
};
#[cfg(not(madsim))]
use ringfence_service::{
    audit::{Claims, Trail},
    identity::Issuer,
};
use tokio::time::{Instant, timeout};

use self::closed_ports::ClosedPorts;
use crate::{
    client_port,
    config::Settings,
    port::{Backend, Monitoring, Port, Ports, Serves, Serving},
    redis_port, zookeeper_port,
};

/// How long a stopping server waits for calls in flight, after it has ended all streams. After this
/// time, the server closes the remaining connections. Together with `NODE_STOP_TIMEOUT`, this keeps
/// a stop within five seconds.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// How long raft may take to stop, which includes transferring leadership and a final sync.
const NODE_STOP_TIMEOUT: Duration = Duration::from_millis(2500);

/// Why a server doesn't start. The message says what to do.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A port can't be opened.
    #[error(
        "the {name} port {address} can't be opened: {error}; another process may have it: stop that process, or change {key}"
    )]
    Listen {
        /// The port's name.
        name: &'static str,
        /// The configuration key of its address.
        key: &'static str,
        address: SocketAddr,
        /// The system's error.
        error: std::io::Error,
    },
    /// The client port's TLS files can't be used.
    #[cfg(not(madsim))]
    #[error("can't set up TLS on the client port: {0}")]
    Tls(#[from] ringfence_tls::TlsError),
    /// The JWT keys or algorithms can't be used.
    #[cfg(not(madsim))]
    #[error("can't set up JWT authentication: {0}")]
    Jwt(#[from] ringfence_service::identity::JwtError),
    /// The audit trail can't be written.
    #[cfg(not(madsim))]
    #[error("the audit trail {0}; set audit_log to another file")]
    Audit(#[from] ringfence_service::audit::AuditError),
    /// A port would refuse callers that an earlier version has served.
    #[error(
        "an earlier version has served this cluster's clients without a login, and now {0}. Nothing was written, so the \
         earlier version can run again, as it must for `access on`"
    )]
    WasOpen(String),
    /// Raft can't start, because of the disk, the member's identity or the peer port.
    #[error(transparent)]
    Node(#[from] ringfence_raft::StartError),
    /// The new cluster can't be founded.
    #[error("the cluster can't be founded: {0}")]
    Bootstrap(#[from] BootstrapError),
}

impl StartError {
    /// Whether the start failed because the disk is full. No data is lost, and a later attempt may
    /// succeed.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Node(error) if error.is_full())
    }
}

/// A running server. Dropping it stops nothing: call [`Server::stop`].
pub struct Server {
    node: Node,
    callers: Callers,
    replica: Arc<Replica>,
    readiness: Readiness,
    proposer: Proposer,
    stopping: Stopping,
    address: SocketAddr,
    /// The ports that are being served. The first call to `stop` takes them, and leaves `None`.
    serving: Mutex<Option<Serving>>,
    _monitoring: Monitoring,
    keeper: Arc<timeline::Keeper>,
    closed_ports: ClosedPorts,
}

/// The server's ports, the client port first. If a new protocol needs its own port, add the port
/// here. Raft opens the peer port itself.
fn ports(settings: &Settings) -> Result<Vec<Port>, StartError> {
    #[cfg(not(madsim))]
    let tls = settings.client_tls.as_ref().map(|files| {
        let NodeSettings { client_address, peer_address, peer_tls, .. } = &settings.node;
        let peers = peer_tls.as_ref().map(|files| files.of_peer_port(peer_address));
        files.for_clients(client_address, peers, settings.requires_certificates())
    });
    #[cfg(not(madsim))]
    let protocol_tls = tls.transpose()?;
    #[cfg(not(madsim))]
    let tls = protocol_tls.clone().map(|tls| tls.also(ringfence_link::PROTOCOL).also(ringfence_tls::HTTP1));
    #[cfg(madsim)]
    let tls = None;
    Ok(vec![
        Port {
            name: "client",
            key: "client_listen",
            address: Some(settings.client_listen),
            serves: Serves::Protocol(client_port::serve, tls),
        },
        Port {
            name: "ZooKeeper",
            key: "zookeeper_listen",
            address: settings.zookeeper.listen,
            serves: Serves::Protocol(zookeeper_port::serve, None),
        },
        #[cfg(not(madsim))]
        Port {
            name: "ZooKeeper TLS",
            key: "zookeeper_tls_listen",
            // Without a certificate, keep the port closed instead of opening it without TLS.
            address: settings.zookeeper.tls_listen.filter(|_| protocol_tls.is_some()),
            serves: Serves::Protocol(zookeeper_port::serve, protocol_tls.clone()),
        },
        Port {
            name: "Redis",
            key: "redis_listen",
            address: settings.redis.listen,
            serves: Serves::Protocol(redis_port::serve::<false>, None),
        },
        #[cfg(not(madsim))]
        Port {
            name: "Redis TLS",
            key: "redis_tls_listen",
            address: settings.redis.tls_listen.filter(|_| protocol_tls.is_some()),
            serves: Serves::Protocol(redis_port::serve::<true>, protocol_tls),
        },
        #[cfg(not(madsim))]
        Port {
            name: "HTTP",
            key: "metrics_listen",
            address: settings.metrics_listen,
            serves: Serves::Monitoring(|at, account| {
                Box::pin(async move {
                    let incoming = ringfence_listen::Incoming::bind(at, ringfence_listen::PortKind::Monitoring).await?;
                    Ok(ringfence_http::monitoring::serve(incoming, account))
                })
            }),
        },
    ])
}

/// Opens all ports. Also returns the client port's address, and the ports that refuse callers.
async fn open_ports(
    settings: &Settings,
    account: &AccountSlot,
) -> Result<(Ports, SocketAddr, ClosedPorts), StartError> {
    let ports = ports(settings)?;
    let closed = closed_ports::find(&ports, settings);
    let (mut open, mut first) = (Ports::default(), None);
    for port in ports {
        let audience = port.audience(settings);
        let Port { name, key, address, serves } = port;
        let Some(address) = address else { continue };
        let opened = open.open(address, serves, audience, account).await;
        first.get_or_insert(opened.map_err(|error| StartError::Listen { name, key, address, error })?);
    }
    if let Some(why) = closed_ports::surprise(&closed, settings).await {
        return Err(StartError::WasOpen(why));
    }
    Ok((open, first.unwrap_or(settings.client_listen), closed))
}

#[cfg(not(madsim))]
fn begin_audit(settings: &Settings, replica: &Arc<Replica>) -> Result<Option<Trail>, StartError> {
    let Some(log) = &settings.audit_log else { return Ok(None) };
    let (trail, recorded) = Trail::begin(log, settings.node.id, settings.data_dir())?;
    Claims::follow(trail.clone(), settings.node.id, recorded, replica);
    Ok(Some(trail))
}

/// Creates the authenticator, and keeps the machine token in the data directory.
#[cfg(not(madsim))]
fn identities(jwt: Option<Issuer>, settings: &Settings, node: &Node, stopping: &Stopping) -> Identities {
    let identities = Identities::new(jwt);
    if let Some(directory) = settings.data_dir() {
        machine_token::keep(directory, &identities, node, stopping);
    }
    identities
}

/// Starts raft, which founds the cluster unless this member joins one.
async fn start_node(settings: &Settings, replica: &Arc<Replica>, forwarded: Forwarded) -> Result<Node, StartError> {
    let joins = settings.join || settings.members.is_empty();
    let peers_are_own_user = settings.peer_audience() != Audience::Everybody;
    let node_settings = NodeSettings { joins, peers_are_own_user, ..settings.node.clone() };
    let node =
        ringfence_raft::raft_thread::adopt(Node::start(node_settings, replica.clone(), Arc::new(forwarded))).await?;
    if !joins && let Err(error) = node.bootstrap(settings.members.clone()) {
        node.stop().await;
        return Err(error.into());
    }
    Ok(node)
}

fn beginning(settings: &Settings) -> Beginning {
    let never_ran = settings.node.found_without.clone();
    Beginning { never_ran, first_revision: settings.first_revision }
}

impl Server {
    /// Opens the ports and the data directory, replays the log, and starts serving. Returns as soon
    /// as clients can connect, even if there is no leader yet; see [`Server::ready`].
    ///
    /// # Errors
    /// See [`StartError`]. Nothing is left running then.
    pub fn start(settings: Settings) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::start_with(Replica::new(), settings)
    }

    /// Like [`Server::start`], but uses the given new replica. The caller can add
    /// [observers](Replica::observe) beforehand, so that they see every change.
    ///
    /// # Errors
    /// See [`StartError`]. Nothing is left running then.
    pub fn start_with(replica: Arc<Replica>, settings: Settings) -> BoxFuture<'static, Result<Self, StartError>> {
        // Box the future, so that the server's code is compiled once in this crate, and not again
        // in each crate that awaits the future. `stop` does the same.
        Box::pin(Self::assemble(replica, settings))
    }

    async fn assemble(replica: Arc<Replica>, settings: Settings) -> Result<Self, StartError> {
        let started = Instant::now();
        #[cfg(not(madsim))]
        ringfence_metrics::CERTIFICATES.ask(crate::measured::certificates);
        // The monitoring port and the peer port read this member's status from this slot, even
        // before raft has started.
        let slot = AccountSlot::new(started);
        // Open the ports first, so that the data stays untouched if a port is in use.
        let (ports, address, closed_ports) = open_ports(&settings, &slot).await?;

        #[cfg(not(madsim))]
        let jwt = settings.jwt.as_ref().map(Issuer::new).transpose()?;

        #[cfg(not(madsim))]
        let trail = begin_audit(&settings, &replica)?;
        #[cfg(madsim)]
        let trail = None;

        let hub = Hub::new(replica.clone());
        let stopping = Stopping::new();
        let bound = StateBound::new(settings.node.id, settings.state_bytes_max, settings.history_bytes);
        let proposer = Proposer::new(replica.clone(), stopping.clone(), settings.history_bytes, bound.clone());
        #[cfg(not(madsim))]
        proposer.log_slower_than_ms(settings.slow_request_ms);
        ringfence_service::trace::begin_each_second(settings.traces_per_second);
        Holding::follow(&replica, proposer.consensus());
        let (reader, history) = (Reader::new(&proposer), History::follow(&replica));
        history.limit_keys(settings.key_record_bytes);
        let jobs = ringfence_service::Monitors::of(&settings.monitored_jobs);
        let keeper = timeline::Keeper::open(&history, settings.node.id, settings.data_dir().cloned(), &jobs);
        let forwarded = Forwarded {
            proposer: proposer.clone(),
            reader: reader.clone(),
            account: slot.clone(),
            history: history.clone(),
        };
        let node = start_node(&settings, &replica, forwarded).await?;
        let shared = Arc::new(node.clone());
        let (directory, history_bytes) = (settings.data_dir().cloned(), settings.history_bytes);
        spawn(history_files::run(replica.clone(), shared.clone(), directory, history_bytes, stopping.clone()));
        proposer.start(shared.clone());
        let readiness = Readiness::begin(shared.clone(), replica.clone(), reader.clone(), stopping.clone());
        spawn(bound.clone().follow(shared.clone(), stopping.clone()));
        let bounds = Bounds::new(settings.most_each);
        let account = Account {
            cluster_name: settings.cluster.clone(),
            node: shared.clone(),
            replica: replica.clone(),
            readiness: readiness.clone(),
            bound,
            bounds: bounds.clone(),
            clocks: Default::default(),
            jobs,
            started,
            redis_addresses: redis_port::addresses(&settings),
        };
        slot.set(account.clone());
        if settings.node.level > 0 {
            let beginning = beginning(&settings);
            spawn(levels::run(shared.clone(), replica.clone(), proposer.clone(), beginning, stopping.clone()));
        }

        let ids = (settings.node.cluster, settings.node.id);
        let member = Member::new(ids, shared, proposer.clone(), reader, hub, history.clone());
        spawn(timeline::record(history, account.clone(), settings.data_dir().cloned(), stopping.clone()));
        spawn(keeper.clone().run(account.node.clone(), stopping.clone()));
        #[cfg(not(madsim))]
        let identities = identities(jwt, &settings, &node, &stopping);
        #[cfg(madsim)]
        let identities = Identities::default();
        let callers = Callers::new(member, bounds, trail, identities);
        let members = Members::new(account);
        let zookeeper = ringfence_zookeeper::Frontend::new(
            settings.zookeeper.clone(),
            replica.clone(),
            members.clone(),
            readiness.clone(),
        );
        let redis = redis_port::shared(&settings, &replica, &members);
        let backend = Backend { callers, members, zookeeper, redis, readiness, stopping, settings: &settings };
        let (serving, _monitoring) = ports.serve(&backend);
        let (Backend { callers, readiness, stopping, .. }, serving) = (backend, Mutex::new(Some(serving)));
        Ok(Self {
            node,
            callers,
            replica,
            readiness,
            proposer,
            stopping,
            address,
            serving,
            _monitoring,
            keeper,
            closed_ports,
        })
    }

    /// Returns the address of the client port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns this server's raft node.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// The service for callers without credentials.
    pub fn service(&self) -> &Service {
        self.callers.anonymous()
    }

    /// The applied state of this server.
    pub fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    /// Says why a port serves only the machine token now, if one does.
    pub fn closed_port(&self) -> Option<&str> {
        let (_, why) = self.closed_ports.iter().find(|(audience, _)| *audience == Audience::Machine)?;
        Some(why.as_str()).filter(|_| !self.replica.rules().enforced)
    }

    /// Waits until this server is [ready](Readiness): it has a leader and has caught up. Cancel
    /// safe.
    pub async fn ready(&self) -> Leadership {
        self.readiness.ready().await
    }

    /// Resolves when the server can't continue, because of a failed sync, damaged data or a full
    /// disk. Cancel safe.
    pub async fn failed(&self) -> Ending {
        self.node.failed().await
    }

    /// Stops gracefully, within about five seconds: ends all open streams and all waiting calls,
    /// lets other calls in flight finish, transfers leadership, and closes the storage. A second
    /// call returns at once.
    pub fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.end())
    }

    async fn end(&self) {
        let Some(serving) = self.serving.lock().take() else { return };
        if futures::FutureExt::now_or_never(self.node.failed()).is_none() {
            timeline::announce_stop(&self.callers, &self.node).await;
        }
        self.stopping.stop();
        if !serving.stop(DRAIN_TIMEOUT).await {
            tracing::warn!("aborting the calls that are still open after the shutdown grace period");
        }
        if timeout(NODE_STOP_TIMEOUT, self.node.stop()).await.is_err() {
            tracing::warn!("raft did not stop in time; all acknowledged writes are on disk");
        }
        self.proposer.consensus().clear();
        self.keeper.clone().close().await;
        self.callers.close().await;
    }
}
