//! The generated gRPC clients, without the client library. Programs in other languages use the API
//! in this way.

use std::time::Duration;

use ringfence_proto::v1::{
    Claim, ClusterStatusRequest, DeleteRequest, ElectionCampaignRequest, HistoryRequest, LockAcquireRequest,
    LockDescribeRequest, LockDescribeResponse, LockReleaseRequest, LockTryAcquireRequest, LockValidateRequest,
    MemberStatus, PutRequest, PutResponse, RangeRequest, RangeResponse, SessionDescribeRequest, SessionOpenRequest,
    TxnOp, cluster_client::ClusterClient, election_client::ElectionClient, kv_client::KvClient,
    lock_client::LockClient, pipeline_client::PipelineClient, session_client::SessionClient, txn_op,
    watch_client::WatchClient,
};
use tonic::{
    Code, Status,
    transport::{Channel, Endpoint},
};
use tonic_types::StatusExt;

use super::wait::poll;

/// One change of a key.
#[derive(Debug)]
pub struct Version {
    /// The revision of the change.
    pub revision: u64,
    /// The new value, or `None` if the key was deleted.
    pub value: Option<String>,
}

/// Clients for all services of one node, on one connection.
#[derive(Clone, Debug)]
pub struct Raw {
    /// The connection.
    pub channel: Channel,
    /// The `Kv` client.
    pub kv: KvClient<Channel>,
    /// The `Session` client.
    pub session: SessionClient<Channel>,
    /// The `Lock` client.
    pub lock: LockClient<Channel>,
    /// The `Election` client.
    pub election: ElectionClient<Channel>,
    /// The `Watch` client.
    pub watch: WatchClient<Channel>,
    /// The `Cluster` client.
    pub cluster: ClusterClient<Channel>,
    /// The `Pipeline` client.
    pub pipeline: PipelineClient<Channel>,
}

impl Raw {
    /// Creates clients for a node's client address, `host:port`. They connect at the first call.
    ///
    /// # Panics
    /// If the address is invalid.
    #[must_use]
    pub fn at(address: &str) -> Self {
        let channel = Endpoint::from_shared(format!("http://{address}"))
            .expect("an address")
            .connect_timeout(Duration::from_secs(5))
            .timeout(Duration::from_secs(40))
            .connect_lazy();
        Self::on(channel)
    }

    /// Creates the clients of all services on one connection.
    #[must_use]
    pub fn on(channel: Channel) -> Self {
        // Keep gRPC's default limits: tests may send oversized requests, but responses must fit.
        Self {
            kv: KvClient::new(channel.clone()),
            session: SessionClient::new(channel.clone()),
            lock: LockClient::new(channel.clone()),
            election: ElectionClient::new(channel.clone()),
            watch: WatchClient::new(channel.clone()),
            cluster: ClusterClient::new(channel.clone()),
            pipeline: PipelineClient::new(channel.clone()),
            channel,
        }
    }

    /// Writes one key.
    ///
    /// # Errors
    /// The server's status.
    pub async fn put(&mut self, key: &str, value: &str) -> Result<PutResponse, Status> {
        Ok(self.kv.put(put(key, value)).await?.into_inner())
    }

    /// Reads one key, linearizably.
    ///
    /// # Errors
    /// The server's status.
    pub async fn get(&mut self, key: &str) -> Result<Option<String>, Status> {
        let mut kvs = self.kv.range(get(key)).await?.into_inner().kvs;
        Ok(kvs.pop().map(|kv| text(&kv.value)))
    }

    /// Reads all keys that begin with `prefix`, linearizably.
    ///
    /// # Errors
    /// The server's status.
    pub async fn list(&mut self, prefix: &str) -> Result<RangeResponse, Status> {
        let request = RangeRequest { key: bytes(prefix), prefix: true, ..Default::default() };
        Ok(self.kv.range(request).await?.into_inner())
    }

    /// All versions of a key, oldest first.
    ///
    /// # Errors
    /// The server's status.
    ///
    /// # Panics
    /// If the history doesn't fit into one response, or is compacted.
    pub async fn versions(&mut self, key: &str) -> Result<Vec<Version>, Status> {
        let request = HistoryRequest { key: bytes(key), ..Default::default() };
        let answer = self.kv.history(request).await?.into_inner();
        assert!(!answer.more && answer.compacted_revision == 0, "the history of {key} is not whole");
        let version = |version: ringfence_proto::v1::KeyVersion| {
            let kv = version.kv.unwrap_or_default();
            let value = (!version.deleted).then(|| text(&kv.value));
            Version { revision: kv.mod_revision, value }
        };
        Ok(answer.versions.into_iter().rev().map(version).collect())
    }

    /// The values that a key has had since the last compaction, newest first.
    ///
    /// # Panics
    /// If the node refuses.
    pub async fn versions_since_compaction(&mut self, key: &str) -> Vec<String> {
        let request = HistoryRequest { key: bytes(key), ..Default::default() };
        let answer = self.kv.history(request).await.expect("a history").into_inner();
        answer.versions.into_iter().map(|version| text(&version.kv.unwrap_or_default().value)).collect()
    }

    /// Opens a session.
    ///
    /// # Errors
    /// The server's status.
    pub async fn open(&mut self, ttl_ms: u64) -> Result<u64, Status> {
        let request = SessionOpenRequest { ttl_ms, owner: "a test".to_owned(), claim: None };
        Ok(self.session.open(request).await?.into_inner().session_id)
    }

    /// Takes a free exclusive lock.
    ///
    /// # Errors
    /// The server's status.
    ///
    /// # Panics
    /// If the answer has no claim.
    pub async fn try_lock(&mut self, name: &str, session_id: u64) -> Result<Claim, Status> {
        Ok(self.lock.try_acquire(try_acquire(name, session_id)).await?.into_inner().claim.expect("a grant has a claim"))
    }

    /// Owners and waiters of a lock.
    ///
    /// # Errors
    /// The server's status.
    pub async fn queue(&mut self, name: &str) -> Result<LockDescribeResponse, Status> {
        let request = LockDescribeRequest { name: bytes(name), ..Default::default() };
        Ok(self.lock.describe(request).await?.into_inner())
    }

    /// Whether the token belongs to a current owner of the lock.
    ///
    /// # Errors
    /// The server's status.
    pub async fn owns(&mut self, name: &str, token: u64) -> Result<bool, Status> {
        let request = LockValidateRequest { name: bytes(name), token, ..Default::default() };
        Ok(self.lock.validate(request).await?.into_inner().owner)
    }

    /// The node's own status.
    ///
    /// # Errors
    /// The server's status.
    pub async fn status(&mut self) -> Result<MemberStatus, Status> {
        let answer = self.cluster.status(ClusterStatusRequest { local: true }).await?.into_inner();
        answer.members.into_iter().next().ok_or_else(|| Status::internal("a local status without a member"))
    }

    /// Waits until this many claims wait for a lock, and returns its queue.
    pub async fn until_waiting(&mut self, name: &str, count: u64) -> LockDescribeResponse {
        poll("the queue's length", async || self.queue(name).await.unwrap(), |queue| queue.waiting == count).await
    }
}

/// A put of one key.
#[must_use]
pub fn put(key: &str, value: &str) -> PutRequest {
    PutRequest { key: bytes(key), value: bytes(value), ..Default::default() }
}

/// A read of all keys with this prefix.
#[must_use]
pub fn prefix(key: &str) -> RangeRequest {
    RangeRequest { key: bytes(key), prefix: true, ..Default::default() }
}

/// A read of one key.
#[must_use]
pub fn get(key: &str) -> RangeRequest {
    RangeRequest { key: bytes(key), ..Default::default() }
}

/// A deletion of one key.
#[must_use]
pub fn delete(key: &str) -> DeleteRequest {
    DeleteRequest { key: bytes(key), ..Default::default() }
}

/// A put as an operation of a transaction.
#[must_use]
pub fn then_put(put: PutRequest) -> TxnOp {
    TxnOp { op: Some(txn_op::Op::Put(put)) }
}

/// A request that waits for an exclusive lock.
#[must_use]
pub fn acquire(name: &str, session_id: u64) -> LockAcquireRequest {
    LockAcquireRequest { name: bytes(name), session_id, ..Default::default() }
}

/// A request that tries once to take an exclusive lock.
#[must_use]
pub fn try_acquire(name: &str, session_id: u64) -> LockTryAcquireRequest {
    LockTryAcquireRequest { name: bytes(name), session_id, ..Default::default() }
}

/// A release of a lock.
#[must_use]
pub fn release(name: &str, session_id: u64, token: u64) -> LockReleaseRequest {
    LockReleaseRequest { name: bytes(name), session_id, token, ..Default::default() }
}

/// A campaign in an election.
#[must_use]
pub fn campaign(name: &str, session_id: u64) -> ElectionCampaignRequest {
    ElectionCampaignRequest { name: bytes(name), session_id, ..Default::default() }
}

/// A request to describe a session.
#[must_use]
pub fn describe(session_id: u64) -> SessionDescribeRequest {
    SessionDescribeRequest { session_id, ..Default::default() }
}

/// Converts text to bytes.
#[must_use]
pub fn bytes(text: &str) -> bytes::Bytes {
    bytes::Bytes::copy_from_slice(text.as_bytes())
}

/// Converts bytes to text, replacing invalid UTF-8.
#[must_use]
pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Returns the status code and the reason of a refused call.
///
/// # Panics
/// If the call was not refused, or its status lacks an `ErrorInfo` of the service's domain.
pub fn refusal<T: std::fmt::Debug>(result: Result<T, Status>) -> (Code, String) {
    let status = result.expect_err("a refusal");
    let info = status.get_details_error_info().unwrap_or_else(|| panic!("no ErrorInfo with {status:?}"));
    assert_eq!(info.domain, ringfence_proto::ERROR_DOMAIN, "{status:?}");
    assert!(!status.message().is_empty(), "a refusal without a message: {status:?}");
    (status.code(), info.reason)
}
