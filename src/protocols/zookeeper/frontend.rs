//! The settings, and the state that all connections of a member share.

use std::{
    net::SocketAddr,
    sync::{Arc, atomic::AtomicUsize},
};

use ringfence_core::limits::CONTAINER_END_MS;
use ringfence_replica::Replica;
use ringfence_service::{members::Members, readiness::Readiness};

use crate::{limits::REQUEST_BYTES_DEFAULT, log::Log, login::Logins, quotas::Quotas, watches::Watches};

/// The configuration keys that begin with `zookeeper_`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The port without TLS.
    pub listen: Option<SocketAddr>,
    /// The port with TLS.
    pub tls_listen: Option<SocketAddr>,
    /// Every read behaves as if a `sync` preceded it.
    pub linearizable_reads: bool,
    /// The shortest session timeout that a client gets.
    pub timeout_ms_min: u64,
    /// The longest session timeout that a client gets.
    pub timeout_ms_max: u64,
    /// The maximum size of a request in bytes, like ZooKeeper's `jute.maxbuffer`.
    pub request_bytes_max: u64,
    /// How long a container node is kept after its last child is deleted. Applies to containers
    /// that are created through this member.
    pub container_ms: u64,
    /// Whether hard quotas refuse writes. If false, they only log a warning.
    pub hard_quotas: bool,
    /// The users and superusers.
    pub logins: Logins,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            listen: None,
            tls_listen: None,
            linearizable_reads: false,
            timeout_ms_min: 4000,
            timeout_ms_max: 40_000,
            request_bytes_max: REQUEST_BYTES_DEFAULT,
            container_ms: CONTAINER_END_MS,
            hard_quotas: true,
            logins: Logins::default(),
        }
    }
}

/// The state that all ZooKeeper connections of a member share.
pub struct Frontend {
    pub(crate) settings: Settings,
    pub(crate) replica: Arc<Replica>,
    pub(crate) members: Members,
    pub(crate) readiness: Readiness,
    pub(crate) watches: Arc<Watches>,
    pub(crate) quotas: Arc<Quotas>,
    /// The total bytes that all connections buffer, not counting each connection's first
    /// `BUFFER_BYTES_FREE` bytes.
    pub(crate) buffered: AtomicUsize,
    pub(crate) log: Log,
}

impl Frontend {
    /// Creates the shared state, and observes the replica if a port is configured. Nothing is
    /// written to the cluster until a client connects.
    pub fn new(settings: Settings, replica: Arc<Replica>, members: Members, readiness: Readiness) -> Arc<Self> {
        let (watches, quotas) = (Arc::new(Watches::default()), Arc::new(Quotas::default()));
        if settings.listen.or(settings.tls_listen).is_some() {
            replica.observe(watches.clone());
            replica.observe(quotas.clone());
            replica.between_entries(|state, _| quotas.load(&state));
        }
        let (buffered, log) = Default::default();
        Arc::new(Self { settings, replica, members, readiness, watches, quotas, buffered, log })
    }
}
