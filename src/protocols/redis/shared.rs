//! The settings, and the state that all connections of a member share.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicUsize},
    },
};

use ringfence_replica::Replica;
use ringfence_service::members::Members;
use tokio::time::Instant;

use crate::{executor::Executor, scripts::Scripts, sentinel::Sentinel, waiters::Lines};

/// The configuration keys that begin with `redis_`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The port without TLS.
    pub listen: Option<SocketAddr>,
    /// The port with TLS.
    pub tls_listen: Option<SocketAddr>,
    /// Clients may use `FLUSHDB` and `FLUSHALL`.
    pub flush: bool,
    /// A connection closes after this time without a command; 0 for never. A connection that
    /// waits in a command or has subscriptions isn't idle.
    pub idle_ms: u64,
}

impl Default for Settings {
    fn default() -> Self {
        // Some libraries report an error for a closed connection, so this outlasts their pools'
        // own idle limits, of up to half an hour.
        Self { listen: None, tls_listen: None, flush: false, idle_ms: 3_600_000 }
    }
}

/// The state that all Redis connections of a member share.
pub struct Shared {
    pub(crate) settings: Settings,
    pub(crate) members: Members,
    pub(crate) executor: Executor,
    pub(crate) scripts: Scripts,
    pub(crate) lines: Lines,
    pub(crate) sentinel: Arc<Sentinel>,
    /// The total bytes that all connections buffer, not counting each connection's first
    /// `BUFFER_BYTES_FREE` bytes.
    pub(crate) buffered: Arc<AtomicUsize>,
    pub(crate) last_client_id: AtomicI64,
    pub(crate) started: Instant,
}

impl Shared {
    /// Creates the shared state, and observes the replica if a port is configured. Nothing is
    /// written to the cluster until a client writes.
    pub fn new(settings: Settings, cluster: &str, member: u64, replica: Arc<Replica>, members: Members) -> Arc<Self> {
        let executor = Executor::new(replica);
        if settings.listen.or(settings.tls_listen).is_some() {
            executor.observe();
        }
        let (sentinel, started) = (Arc::new(Sentinel::new(cluster, member, members.clone())), Instant::now());
        let (scripts, lines, buffered, last_client_id) = Default::default();
        Arc::new(Self { settings, members, executor, scripts, lines, sentinel, buffered, last_client_id, started })
    }
}
