//! The settings, and the state that all connections of a member share.

use std::{
    fmt::Display,
    net::SocketAddr,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use parking_lot::Mutex;
use ringfence_replica::Replica;
use ringfence_service::members::Members;
use tokio::time::Instant;

use crate::{quotas, watches::Watches};

/// Clients reconnect many times a second, and would fill the log with warnings.
const WARNING_PAUSE: Duration = Duration::from_secs(10);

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
    /// The longest one.
    pub timeout_ms_max: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self { listen: None, tls_listen: None, linearizable_reads: false, timeout_ms_min: 4000, timeout_ms_max: 40_000 }
    }
}

/// The state that all ZooKeeper connections of a member share.
pub struct Door {
    pub(crate) settings: Settings,
    pub(crate) replica: Arc<Replica>,
    pub(crate) members: Members,
    pub(crate) watches: Arc<Watches>,
    pub(crate) quotas: Arc<quotas::Warnings>,
    /// The bytes that connections buffer beyond their free share.
    pub(crate) buffered: AtomicUsize,
    closing_warned: Mutex<Option<Instant>>,
    refusal_warned: Mutex<Option<Instant>>,
}

impl Door {
    /// Observes the replica if a port is configured. Nothing is written until a client connects.
    pub fn new(settings: Settings, replica: Arc<Replica>, members: Members) -> Arc<Self> {
        let watches = Arc::new(Watches::default());
        if settings.listen.or(settings.tls_listen).is_some() {
            replica.observe(watches.clone());
        }
        let (quotas, buffered, closing_warned, refusal_warned) = Default::default();
        Arc::new(Self { settings, replica, members, watches, quotas, buffered, closing_warned, refusal_warned })
    }

    /// Tells the operator why a connection closes, since the protocol can't tell the client.
    pub(crate) fn warn(&self, client: SocketAddr, why: impl Display) {
        if is_due(&self.closing_warned) {
            tracing::warn!(%client, "closing a ZooKeeper connection: {why}");
        }
    }

    /// Tells the operator why a write was refused, since its client gets only a code.
    pub(crate) fn warn_refused(&self, client: SocketAddr, why: impl Display) {
        if is_due(&self.refusal_warned) {
            tracing::warn!(%client, "refused a ZooKeeper client's write: {why}");
        }
    }
}

fn is_due(last_warning: &Mutex<Option<Instant>>) -> bool {
    let mut last = last_warning.lock();
    let is_due = last.is_none_or(|last| last.elapsed() >= WARNING_PAUSE);
    if is_due {
        *last = Some(Instant::now());
    }
    is_due
}
