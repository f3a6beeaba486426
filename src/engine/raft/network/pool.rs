//! Connections to other members, opened on first use and then kept.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;
#[cfg(not(madsim))]
use ringfence_link::{Kind, Port};
use ringfence_proto::peer::{Sender, peer_client::PeerClient};
#[cfg(not(madsim))]
use ringfence_tls::lookup;
use tonic::{
    Status,
    transport::{Channel, Endpoint},
};

#[cfg(not(madsim))]
use super::link;
use super::{MESSAGE_BYTES_MAX, append::Transport, retry_limiter::RetryLimiter, traffic::Traffic, trouble::Troubles};
use crate::{
    runtime::Runtime,
    storage::{disk_records::DiskRecords, identity::InstanceId},
};

/// The timeout for opening a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for opening a TLS connection, which needs two more round trips and signatures.
#[cfg(not(madsim))]
const TLS_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for probing a port. A live machine refuses a connection to a closed port within one
/// round trip.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// The keepalive interval of a connection in use.
#[cfg(not(madsim))]
const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// The timeout for a keepalive beside a snapshot. The keepalive may wait behind a whole window of
/// data, which takes 17 s at 2 Mbit/s.
#[cfg(not(madsim))]
const BULK_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// The client for frequent calls.
#[cfg(not(madsim))]
pub use link::asks::CallClient;
/// The client for frequent calls. The simulation has no links, because gRPC's CPU cost doesn't
/// matter there.
#[cfg(madsim)]
pub type CallClient = PeerClient<Channel>;

/// The kind of traffic on a connection. Each lane has its own connection, so that snapshots don't
/// delay replication, and replication doesn't delay heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Carries heartbeats, vote requests and leadership transfers.
    Urgent,
    /// Carries log replication.
    Log,
    /// Carries snapshots.
    Bulk,
    /// Carries forwarded requests and status calls.
    Forward,
    /// Carries large pings, which block their connection if the network drops them.
    Survey,
}

/// All connections of this node. Clones share one pool.
#[derive(Clone)]
pub struct Pool {
    inner: Arc<Inner>,
    instance: InstanceId,
    disks: Option<DiskRecords>,
    traffic: Traffic,
}

struct Inner {
    cluster: u64,
    node: u64,
    reached: Mutex<HashMap<(String, Lane), CallClient>>,
    limiter: RetryLimiter,
    troubles: Troubles,
    #[cfg(not(madsim))]
    tls: Option<ringfence_tls::Connector>,
}

impl Pool {
    /// Creates a node's pool. `pause` is the time between attempts to contact an unreachable
    /// member.
    pub fn new(cluster: u64, node: u64, pause: Duration) -> Self {
        let inner = Inner {
            cluster,
            node,
            reached: Mutex::default(),
            limiter: RetryLimiter::new(pause),
            troubles: Troubles::default(),
            #[cfg(not(madsim))]
            tls: None,
        };
        Self { inner: Arc::new(inner), instance: InstanceId::default(), disks: None, traffic: Traffic::default() }
    }

    /// Like [`Pool::new`], but all connections use TLS.
    #[cfg(not(madsim))]
    pub fn with_tls(cluster: u64, node: u64, pause: Duration, connector: ringfence_tls::Connector) -> Self {
        let (reached, limiter, troubles) = (Mutex::default(), RetryLimiter::new(pause), Troubles::default());
        let inner = Inner { cluster, node, reached, limiter, troubles, tls: Some(connector) };
        Self { inner: Arc::new(inner), instance: InstanceId::default(), disks: None, traffic: Traffic::default() }
    }

    /// Returns a pool that sends the ids of the instance and the disks with every message.
    #[must_use]
    pub fn with_ids(self, instance: InstanceId, disks: DiskRecords) -> Self {
        Self { instance, disks: Some(disks), ..self }
    }

    /// Returns the rate limiter for attempts to reach members.
    pub fn limiter(&self) -> &RetryLimiter {
        &self.inner.limiter
    }

    /// Reports an attempt's result to the retry limiter, and logs a lasting failure and its end.
    ///
    /// # Errors
    /// Passes `result` on.
    pub fn record_attempt<T>(&self, member: u64, address: &str, result: Result<T, Status>) -> Result<T, Status> {
        let Inner { limiter, troubles, .. } = &*self.inner;
        if let Err(status) = &result {
            limiter.failed(address, status, Instant::now());
            if let Some(why) = troubles.failed(address, status, Instant::now()) {
                tracing::warn!(member, address, why, "a member can't be reached");
            }
        } else {
            limiter.reached(address);
            if troubles.over(address) {
                tracing::info!(member, address, "the member is reachable again");
            }
        }
        result
    }

    /// Returns the state of this member's requests as a leader.
    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    /// Builds the header that names the sender and the receiver of a message.
    pub fn sender(&self, to: u64) -> Sender {
        Sender {
            cluster: self.inner.cluster,
            node: self.inner.node,
            to,
            readmits: true,
            instance: self.instance.get(),
            disk: self.disks.as_ref().map_or(0, DiskRecords::own_id),
            to_disk: self.disks.as_ref().and_then(|disks| disks.of(to)),
            founding: self.instance.founding(),
        }
    }

    /// Whether the port is certainly closed: its machine refuses the connection.
    pub async fn is_closed(&self, address: &str) -> bool {
        #[cfg(not(madsim))]
        let probe = lookup::connect(address);
        #[cfg(madsim)]
        let probe = match endpoint(address) {
            Ok(endpoint) if ringfence_probes::messages::reaches("knock", address) => {
                async move { endpoint.connect().await }
            }
            _ => return false,
        };
        matches!(Runtime::timeout(PROBE_TIMEOUT, probe).await, Ok(Err(error)) if is_refused(&error))
    }

    /// Returns a gRPC client for this address. It connects at the first request.
    ///
    /// # Errors
    /// If the address is invalid.
    pub fn client(&self, address: &str, lane: Lane) -> Result<PeerClient<Channel>, Status> {
        let call_client = self.call_client(address, lane)?;
        #[cfg(not(madsim))]
        let call_client = call_client.client;
        Ok(call_client)
    }

    /// Returns a client that uses a link if the member supports links. It connects at the first
    /// request.
    ///
    /// # Errors
    /// If the address is invalid.
    pub fn call_client(&self, address: &str, lane: Lane) -> Result<CallClient, Status> {
        let mut reached = self.inner.reached.lock();
        let key = (address.to_owned(), lane);
        if let Some(call_client) = reached.get(&key) {
            return Ok(call_client.clone());
        }
        let call_client = PeerClient::new(self.connect(address, lane)?)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        #[cfg(not(madsim))]
        let call_client = CallClient { call_link: link::asks::CallLink::new(self.port(address)), client: call_client };
        reached.insert(key, call_client.clone());
        Ok(call_client)
    }

    /// Opens the transport for a replication stream: a link if the member supports links, or else
    /// gRPC.
    ///
    /// # Errors
    /// If the member isn't reached in time, or the address is invalid.
    #[cfg_attr(madsim, expect(clippy::unused_async, reason = "as on real sockets"))]
    pub async fn log_transport(&self, address: &str) -> Result<Transport, Status> {
        #[cfg(not(madsim))]
        if let Some(wire) = ringfence_link::dial(&self.port(address), Kind::Log).await? {
            return Ok(Transport::Link(wire));
        }
        Ok(Transport::Grpc(self.client(address, Lane::Log)?))
    }

    #[cfg(not(madsim))]
    fn port(&self, address: &str) -> Port {
        Port {
            address: address.to_owned(),
            tls: self.inner.tls.clone(),
            connect_timeout: self.connect_timeout(),
            answer_timeout: self.connect_timeout(),
            silence_max: Some(link::SILENCE_MAX),
        }
    }

    #[cfg(not(madsim))]
    fn connect_timeout(&self) -> Duration {
        if self.inner.tls.is_some() { TLS_CONNECT_TIMEOUT } else { CONNECT_TIMEOUT }
    }

    #[cfg(not(madsim))]
    fn connect(&self, address: &str, lane: Lane) -> Result<Channel, Status> {
        let endpoint = endpoint(address)?
            .connect_timeout(self.connect_timeout())
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(if lane == Lane::Bulk { BULK_KEEP_ALIVE_TIMEOUT } else { KEEP_ALIVE })
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(8 << 20);
        Ok(match &self.inner.tls {
            Some(connector) => endpoint.connect_with_connector_lazy(connector.clone()),
            None => endpoint.connect_with_connector_lazy(lookup::plain_connector(CONNECT_TIMEOUT)),
        })
    }

    #[cfg(madsim)]
    fn connect(&self, address: &str, _lane: Lane) -> Result<Channel, Status> {
        Ok(endpoint(address)?.connect_timeout(CONNECT_TIMEOUT).connect_lazy())
    }
}

fn endpoint(address: &str) -> Result<Endpoint, Status> {
    Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| Status::unavailable(format!("{address} is not an address: {error}")))
}

/// Whether the request certainly never left this node, because the other member's port is closed.
pub fn surely_not_sent(status: &Status) -> bool {
    std::error::Error::source(status).is_some_and(is_refused)
}

fn is_refused(error: &(dyn std::error::Error + 'static)) -> bool {
    let io = error.downcast_ref::<std::io::Error>();
    io.is_some_and(|io| io.kind() == std::io::ErrorKind::ConnectionRefused) || error.source().is_some_and(is_refused)
}
