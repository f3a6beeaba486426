//! Connections to other members, opened on first use and then kept.

use std::{collections::HashMap, sync::Arc, time::Instant};

use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;
use ringfence_link::{Kind, Wire, dial};
use ringfence_proto::peer::{Sender, peer_client::PeerClient};
use tonic::{Status, transport::Channel};

pub use super::lane::Lane;
use super::{
    MESSAGE_BYTES_MAX,
    link::asks::CallLink,
    resignation::Resignation,
    sockets::{self, Dialer},
    timeouts::PROBE_TIMEOUT,
    traffic::Traffic,
    trouble::Troubles,
};
use crate::{
    runtime::Runtime,
    storage::{disk_records::DiskRecords, identity::InstanceId},
};

/// This build's [`Sender::version`].
const VERSION: u32 = number(env!("CARGO_PKG_VERSION_MAJOR")) * 1000 + number(env!("CARGO_PKG_VERSION_MINOR"));

const fn number(digits: &str) -> u32 {
    let Ok(number) = u32::from_str_radix(digits, 10) else { panic!("cargo gives a version's parts as numbers") };
    number
}

/// All connections of this node. Clones share one pool.
#[derive(Clone)]
pub struct Pool {
    inner: Arc<Inner>,
    instance: InstanceId,
    disks: Option<Arc<DiskRecords>>,
}

struct Inner {
    cluster: u64,
    node: u64,
    clients: Mutex<HashMap<(String, Lane), PeerClient<Channel>>>,
    links: Mutex<HashMap<(String, Lane), CallLink>>,
    troubles: Troubles,
    traffic: Traffic,
    resignation: Resignation,
    dialer: Dialer,
}

impl Pool {
    pub fn new(cluster: u64, node: u64, dialer: Dialer) -> Self {
        let (clients, links, troubles, traffic, resignation) = Default::default();
        let inner = Inner { cluster, node, clients, links, troubles, traffic, resignation, dialer };
        Self { inner: Arc::new(inner), instance: InstanceId::default(), disks: None }
    }

    /// Returns a pool that sends the ids of the instance and the disks with every message.
    #[must_use]
    pub fn with_ids(self, instance: InstanceId, disks: Arc<DiskRecords>) -> Self {
        Self { instance, disks: Some(disks), ..self }
    }

    /// Whether a connection to this address has failed, and no call has succeeded since.
    pub fn is_disconnected(&self, address: &str) -> bool {
        self.inner.troubles.is_disconnected(address)
    }

    /// Records an attempt's result, and logs a lasting failure and its end.
    pub fn record_attempt<T>(&self, member: u64, address: &str, result: Result<T, Status>) -> Result<T, Status> {
        let troubles = &self.inner.troubles;
        if let Err(status) = &result {
            if let Some(why) = troubles.failed(address, status, Instant::now()) {
                tracing::warn!(member, address, why, "a member can't be reached");
            }
        } else if troubles.over(address) {
            tracing::info!(member, address, "the member is reachable again");
        }
        result
    }

    /// Returns the state of this member's requests as a leader.
    pub fn traffic(&self) -> &Traffic {
        &self.inner.traffic
    }

    pub fn resignation(&self) -> &Resignation {
        &self.inner.resignation
    }

    /// Builds the header that names the sender and the receiver of a message.
    pub fn sender(&self, to: u64) -> Sender {
        Sender {
            cluster: self.inner.cluster,
            node: self.inner.node,
            to,
            readmits: true,
            instance: self.instance.get(),
            disk: self.disks.as_deref().map_or(0, DiskRecords::own_id),
            to_disk: self.disks.as_ref().and_then(|disks| disks.of(to)),
            founding: self.instance.founding(),
            version: VERSION,
        }
    }

    /// Whether the port is certainly closed: its machine refuses the connection.
    pub async fn is_closed(&self, address: &str) -> bool {
        let probed = Runtime::timeout(PROBE_TIMEOUT, sockets::knock(address)).await;
        matches!(probed, Ok(Some(error)) if is_refused(&error))
    }

    /// Returns a gRPC client for this address. It connects at the first request.
    pub fn client(&self, address: &str, lane: Lane) -> Result<PeerClient<Channel>, Status> {
        let mut clients = self.inner.clients.lock();
        let key = (address.to_owned(), lane);
        if let Some(client) = clients.get(&key) {
            return Ok(client.clone());
        }
        let client = PeerClient::new(self.inner.dialer.connect(address, lane)?)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        clients.insert(key, client.clone());
        Ok(client)
    }

    /// Returns the link for the frequent calls to this address. It connects at the first request.
    pub fn link(&self, address: &str, lane: Lane) -> CallLink {
        let new = || CallLink::new(self.inner.dialer.port(address));
        self.inner.links.lock().entry((address.to_owned(), lane)).or_insert_with(new).clone()
    }

    /// Opens the link for a replication stream.
    pub async fn dial_log(&self, address: &str) -> Result<Box<dyn Wire>, Status> {
        Ok(dial(&self.inner.dialer.port(address), Kind::Log).await?)
    }
}

/// Whether the request certainly never left this node, because the other member's port is closed.
pub fn surely_not_sent(status: &Status) -> bool {
    std::error::Error::source(status).is_some_and(is_refused)
}

fn is_refused(error: &(dyn std::error::Error + 'static)) -> bool {
    let io = error.downcast_ref::<std::io::Error>();
    io.is_some_and(|io| io.kind() == std::io::ErrorKind::ConnectionRefused) || error.source().is_some_and(is_refused)
}
