//! Clients of etcd's API, generated from its `.proto` files.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use ringfence_etcd::proto::{
    etcdserverpb::{
        Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, PutRequest,
        RangeRequest, RequestOp, ResponseOp, TxnRequest, WatchCreateRequest, WatchRequest, WatchResponse,
        compare::{CompareResult, CompareTarget, TargetUnion},
        kv_client::KvClient,
        lease_client::LeaseClient,
        range_request::{SortOrder, SortTarget},
        request_op::Request as Op,
        response_op::Response as Done,
        watch_client::WatchClient,
        watch_request::RequestUnion,
    },
    mvccpb::{KeyValue, event::EventType},
    v3electionpb::{CampaignRequest, LeaderKey, ResignRequest, election_client::ElectionClient},
    v3lockpb::{LockRequest, UnlockRequest, lock_client::LockClient},
};
use tokio::{sync::watch, task::JoinHandle, time::timeout};
use tokio_stream::StreamExt as _;
use tonic::{
    Response, Status, Streaming,
    transport::{Channel, Endpoint},
};

use super::raw::bytes;

/// The timeout after which a call moves to another member.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a claim may wait.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// The TTL of leases, in seconds. It is short, so that a lost owner doesn't block the others for
/// long.
const TTL: i64 = 3;

/// A client that knows all members, and moves to the next one after a failure. Clones share the
/// current member.
#[derive(Clone, Debug)]
pub struct Etcd {
    members: Arc<[Channel]>,
    at: Arc<AtomicUsize>,
}

impl Etcd {
    /// Makes a client for these endpoints.
    ///
    /// # Panics
    /// If an endpoint is invalid.
    #[must_use]
    pub fn new(endpoints: &[String]) -> Self {
        let channel = |endpoint: &String| {
            let endpoint = Endpoint::from_shared(endpoint.clone()).expect("an endpoint");
            endpoint.connect_timeout(Duration::from_secs(1)).connect_lazy()
        };
        Self { members: endpoints.iter().map(channel).collect(), at: Arc::default() }
    }

    /// The member that gets the next call.
    fn member(&self) -> Channel {
        self.members[self.at.load(Ordering::Relaxed) % self.members.len()].clone()
    }

    /// Makes one call to the current member. After a failure, the next call goes to the next
    /// member.
    async fn call<T>(
        &self,
        patience: Duration,
        call: impl AsyncFnOnce(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, Status> {
        let answer = timeout(patience, call(self.member())).await;
        let answer = answer.unwrap_or_else(|_| Err(Status::unavailable("no answer")));
        if answer.is_err() {
            self.at.fetch_add(1, Ordering::Relaxed);
        }
        answer.map(Response::into_inner)
    }

    /// Writes a key, and returns the revision.
    ///
    /// # Errors
    /// The server's status.
    pub async fn put(&self, key: &str, value: &str) -> Result<u64, Status> {
        let put = put(key, value, 0);
        let done = self.call(CALL_TIMEOUT, async |member| KvClient::new(member).put(put).await).await?;
        Ok(revision(done.header.map(|header| header.revision)))
    }

    async fn txn(&self, if_created: (&str, i64), then: Vec<Op>, otherwise: Vec<Op>) -> Result<Outcome, Status> {
        let (key, created) = if_created;
        let compare = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Create.into(),
            key: bytes(key),
            range_end: Bytes::new(),
            target_union: Some(TargetUnion::CreateRevision(created)),
        };
        let ops = |ops: Vec<Op>| ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect();
        let txn = TxnRequest { compare: vec![compare], success: ops(then), failure: ops(otherwise) };
        let done = self.call(CALL_TIMEOUT, async |member| KvClient::new(member).txn(txn).await).await?;
        let revision = done.header.map_or(0, |header| header.revision);
        Ok(Outcome { succeeded: done.succeeded, revision, responses: done.responses })
    }

    /// Writes `key` only if the key of the lock `held` still has its token. Returns whether the
    /// write happened, and the revision.
    ///
    /// # Errors
    /// The server's status.
    pub async fn put_fenced(&self, held: &Held, key: &str, value: &str) -> Result<(bool, u64), Status> {
        let done = self.txn((&held.key, signed(held.token)), vec![Op::RequestPut(put(key, value, 0))], vec![]).await?;
        Ok((done.succeeded, revision(Some(done.revision))))
    }

    /// Opens a watch of all keys from a revision on.
    ///
    /// # Errors
    /// The server's status.
    pub async fn watch(&self, from: u64) -> Result<Streaming<WatchResponse>, Status> {
        let create = WatchCreateRequest {
            key: Bytes::from_static(&[0]),
            range_end: Bytes::from_static(&[0]),
            start_revision: signed(from),
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        self.open(create).await
    }

    async fn open(&self, create: WatchCreateRequest) -> Result<Streaming<WatchResponse>, Status> {
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        // Keep the request stream open, as etcd's libraries do.
        let requests = tokio_stream::once(create).chain(tokio_stream::pending());
        self.call(CALL_TIMEOUT, async |member| WatchClient::new(member).watch(requests).await).await
    }

    /// Waits until a key is deleted at revision `from` or later.
    async fn deleted(&self, key: &str, from: i64) -> Result<(), Status> {
        let create = WatchCreateRequest { key: bytes(key), start_revision: from, ..WatchCreateRequest::default() };
        let mut responses = self.open(create).await?;
        while let Some(response) = responses.message().await? {
            if response.canceled {
                return Err(Status::aborted(format!("the watch was canceled: {response:?}")));
            }
            if response.events.iter().any(|event| event.r#type() == EventType::Delete) {
                return Ok(());
            }
        }
        Err(Status::unavailable("the stream has ended"))
    }
}

struct Outcome {
    succeeded: bool,
    revision: i64,
    responses: Vec<ResponseOp>,
}

/// A lease that is kept alive until it is dropped.
#[derive(Debug)]
pub struct Lease {
    /// The lease's id.
    pub id: i64,
    until: watch::Receiver<Instant>,
    renewals: JoinHandle<()>,
}

impl Lease {
    /// Grants a lease, and starts renewing it.
    ///
    /// # Errors
    /// The server's status.
    pub async fn grant(etcd: &Etcd) -> Result<Self, Status> {
        let asked = Instant::now();
        let request = LeaseGrantRequest { ttl: TTL, id: 0 };
        let granted = etcd.call(CALL_TIMEOUT, async |member| LeaseClient::new(member).lease_grant(request).await);
        let id = granted.await?.id;
        let (sender, until) = watch::channel(end(asked));
        let renewals = tokio::spawn(renew(etcd.clone(), id, sender));
        Ok(Self { id, until, renewals })
    }

    /// Whether the lease is certainly still alive. The TTL is counted from the time at which the
    /// last acknowledged renewal was sent.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        Instant::now() < *self.until.borrow()
    }

    /// Revokes the lease, which deletes its keys.
    pub async fn revoke(self, etcd: &Etcd) {
        self.renewals.abort();
        let request = LeaseRevokeRequest { id: self.id };
        // If the call fails, the lease expires.
        let _ = etcd.call(CALL_TIMEOUT, async |member| LeaseClient::new(member).lease_revoke(request).await).await;
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.renewals.abort();
    }
}

/// Returns the time until which the lease is certainly alive after a renewal that was sent at
/// `asked`. The result includes a margin for clock drift.
fn end(asked: Instant) -> Instant {
    asked + Duration::from_secs(TTL.unsigned_abs()) * 9 / 10
}

async fn renew(etcd: Etcd, id: i64, until: watch::Sender<Instant>) {
    loop {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let asked = Instant::now();
        let request = tokio_stream::once(LeaseKeepAliveRequest { id });
        let renewal = async |member| LeaseClient::new(member).lease_keep_alive(request).await;
        let Ok(mut answers) = etcd.call(Duration::from_secs(1), renewal).await else { continue };
        match timeout(Duration::from_secs(1), answers.message()).await {
            Ok(Ok(Some(answer))) if answer.ttl > 0 => drop(until.send(end(asked))),
            // The lease has expired.
            Ok(Ok(Some(_))) => return,
            _ => drop(etcd.at.fetch_add(1, Ordering::Relaxed)),
        }
    }
}

/// How an etcd client takes a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// Through etcd's lock service.
    Lock,
    /// With transactions and watches, as Go's `concurrency` package and etcdctl do.
    Transactions,
    /// Through etcd's election service.
    Campaign,
}

/// A lock or a leadership that a client holds.
#[derive(Debug)]
pub struct Held {
    way: Way,
    name: String,
    lease: i64,
    /// The owner's key.
    pub key: String,
    /// The revision that created the key.
    pub token: u64,
}

impl Etcd {
    /// Takes a lock or leadership, and waits until it is granted.
    ///
    /// # Errors
    /// The server's status.
    pub async fn acquire(&self, way: Way, name: &str, lease: &Lease) -> Result<Held, Status> {
        let held = |key: Bytes, token: i64| Held {
            way,
            name: name.to_owned(),
            lease: lease.id,
            key: String::from_utf8_lossy(&key).into_owned(),
            token: revision(Some(token)),
        };
        match way {
            Way::Lock => {
                let request = LockRequest { name: bytes(name), lease: lease.id };
                let lock = async |member| LockClient::new(member).lock(request).await;
                let key = self.call(WAIT_TIMEOUT, lock).await?.key;
                let own = self.range(RangeRequest { key: key.clone(), ..RangeRequest::default() }).await?.0;
                let created = own.first().ok_or_else(|| Status::aborted("the lease is over"))?.create_revision;
                Ok(held(key, created))
            }
            Way::Campaign => {
                let request = CampaignRequest { name: bytes(name), lease: lease.id, value: bytes("etcd") };
                let campaign = async |member| ElectionClient::new(member).campaign(request).await;
                let leader = self.call(WAIT_TIMEOUT, campaign).await?.leader.unwrap_or_default();
                Ok(held(leader.key, leader.rev))
            }
            Way::Transactions => {
                let key = format!("{name}/{:x}", lease.id);
                let get = Op::RequestRange(RangeRequest { key: bytes(&key), ..RangeRequest::default() });
                let done = self.txn((&key, 0), vec![Op::RequestPut(put(&key, "", lease.id))], vec![get]).await?;
                let created = match &done.responses[..] {
                    [ResponseOp { response: Some(Done::ResponseRange(found)) }] => found.kvs[0].create_revision,
                    _ => done.revision,
                };
                timeout(WAIT_TIMEOUT, self.turn(name, &key, created))
                    .await
                    .unwrap_or_else(|_| Err(Status::unavailable("waited for long")))?;
                Ok(held(bytes(&key), created))
            }
        }
    }

    /// Waits until `key` is the oldest key under `name`, and so holds the lock.
    async fn turn(&self, name: &str, key: &str, created: i64) -> Result<(), Status> {
        loop {
            let older = RangeRequest {
                key: bytes(&format!("{name}/")),
                range_end: bytes(&format!("{name}0")),
                sort_order: SortOrder::Descend.into(),
                sort_target: SortTarget::Create.into(),
                max_create_revision: created - 1,
                limit: 1,
                ..RangeRequest::default()
            };
            let (found, revision) = self.range(older).await?;
            let Some(before) = found.first() else { break };
            self.deleted(&String::from_utf8_lossy(&before.key), revision).await?;
        }
        let own = self.range(RangeRequest { key: bytes(key), ..RangeRequest::default() }).await?.0;
        let is_there = own.first().is_some_and(|own| own.create_revision == created);
        if is_there { Ok(()) } else { Err(Status::aborted("the lease is over")) }
    }

    async fn range(&self, range: RangeRequest) -> Result<(Vec<KeyValue>, i64), Status> {
        let found = self.call(CALL_TIMEOUT, async |member| KvClient::new(member).range(range).await).await?;
        Ok((found.kvs, found.header.map_or(0, |header| header.revision)))
    }

    /// Releases the lock, or resigns.
    ///
    /// # Errors
    /// The server's status.
    pub async fn release(&self, held: Held) -> Result<(), Status> {
        let Held { way, name, lease, key, token } = held;
        match way {
            Way::Lock => {
                let request = UnlockRequest { key: bytes(&key) };
                self.call(CALL_TIMEOUT, async |member| LockClient::new(member).unlock(request).await).await?;
            }
            Way::Transactions => {
                let request = DeleteRangeRequest { key: bytes(&key), ..DeleteRangeRequest::default() };
                self.call(CALL_TIMEOUT, async |member| KvClient::new(member).delete_range(request).await).await?;
            }
            Way::Campaign => {
                let leader = LeaderKey { name: bytes(&name), key: bytes(&key), rev: signed(token), lease };
                let request = ResignRequest { leader: Some(leader) };
                self.call(CALL_TIMEOUT, async |member| ElectionClient::new(member).resign(request).await).await?;
            }
        }
        Ok(())
    }
}

fn put(key: &str, value: &str, lease: i64) -> PutRequest {
    PutRequest { key: bytes(key), value: bytes(value), lease, ..PutRequest::default() }
}

fn signed(revision: u64) -> i64 {
    i64::try_from(revision).expect("a revision")
}

fn revision(revision: Option<i64>) -> u64 {
    revision.and_then(|revision| u64::try_from(revision).ok()).expect("a header with a revision")
}
