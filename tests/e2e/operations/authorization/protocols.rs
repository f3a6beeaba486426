//! The APIs under test, and how each expresses a request.

use std::{fmt, future::poll_fn};

use bytes::Bytes;
use ringfence_client::{
    Client, DeleteOptions, Error, GetOptions, Keys, Op, PutOptions, SessionOptions, Txn, WatchOptions,
};
use ringfence_etcd::proto::{
    etcdserverpb::{
        self as etcd, auth_client::AuthClient, compare::TargetUnion, kv_client::KvClient, lease_client::LeaseClient,
        request_op, watch_client::WatchClient, watch_request::RequestUnion,
    },
    v3electionpb::{CampaignRequest, election_client::ElectionClient},
    v3lockpb::{LockRequest, lock_client::LockClient},
};
use ringfence_harness::{
    raw::{Raw, bytes, campaign, delete, put, refusal, then_put, try_acquire},
    wait::within,
};
use ringfence_proto::v1::{self, access_client::AccessClient, compare::Target, watch_request, watch_response};
use tokio_stream::StreamExt as _;
use tonic::{
    Code, Request, Status,
    codegen::{Service, http},
    transport::Channel,
};

use super::operation::Operation;
use crate::operations::logins::by;

/// The TTL of sessions that nobody renews.
const TTL_MS: u64 = 60_000;

/// An API, and the credentials by which it identifies the caller.
pub struct Caller {
    protocol: Protocol,
    /// Sent with each request. It takes precedence over the connection's certificate.
    token: Option<String>,
}

enum Protocol {
    Grpc(Channel, Client),
    Links(Client),
    Http(Channel),
    Etcd(Channel, Client),
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let protocol = match self.protocol {
            Protocol::Grpc(..) => "gRPC",
            Protocol::Links(_) => "a link",
            Protocol::Http(_) => "HTTP",
            Protocol::Etcd(..) => "etcd's API",
        };
        write!(f, "through {protocol}, {}:", if self.token.is_some() { "by a token" } else { "by the connection" })
    }
}

impl Caller {
    /// Returns one caller for each API, all using the same connection. `admin` is used to close the
    /// sessions that these callers open.
    pub fn all(channel: &Channel, token: Option<&str>, admin: &Client) -> Vec<Self> {
        let channel = || channel.clone();
        let protocols = [
            Protocol::Grpc(channel(), admin.clone()),
            Protocol::Http(channel()),
            Protocol::Etcd(channel(), admin.clone()),
        ];
        protocols.into_iter().map(|protocol| Self { protocol, token: token.map(str::to_owned) }).collect()
    }

    /// Returns a caller that uses links, the transport that the Rust client uses unless it has a
    /// token.
    pub fn links(client: Client) -> Self {
        Self { protocol: Protocol::Links(client), token: None }
    }

    /// Returns whether the request is allowed, or `None` if this API can't express it.
    pub async fn ask(&self, ask: &Operation) -> Option<bool> {
        let verdict = async {
            match &self.protocol {
                Protocol::Grpc(channel, admin) => Some(self.by_grpc(Raw::on(channel.clone()), admin, ask).await),
                Protocol::Links(client) => by_client(client, ask).await,
                Protocol::Http(channel) => self.by_http(channel.clone(), ask).await,
                Protocol::Etcd(channel, admin) => self.by_etcd(channel, admin, ask).await,
            }
        };
        within("a verdict", verdict).await
    }

    fn show<T>(&self, message: T) -> Request<T> {
        by(self.token.as_deref().unwrap_or_default(), message)
    }

    async fn by_grpc(&self, mut raw: Raw, admin: &Client, ask: &Operation) -> bool {
        let done = match ask {
            Operation::Read(keys) => {
                let (key, range_end, prefix) = native(keys);
                let range = v1::RangeRequest { key, range_end, prefix, ..Default::default() };
                raw.kv.range(self.show(range)).await.map(drop)
            }
            Operation::History(key) => {
                let history = v1::HistoryRequest { key: bytes(key), ..Default::default() };
                raw.kv.history(self.show(history)).await.map(drop)
            }
            Operation::Watch(keys) => return self.watch(raw, keys).await,
            Operation::Put(key) => raw.kv.put(self.show(put(key, "v"))).await.map(drop),
            Operation::Replace(key) => {
                raw.kv.put(self.show(v1::PutRequest { prev_kv: true, ..put(key, "v") })).await.map(drop)
            }
            Operation::Create(key) => {
                let compare =
                    vec![v1::Compare { key: bytes(key), target: Some(Target::Version(0)), ..Default::default() }];
                let txn = v1::TxnRequest { compare, then: vec![then_put(put(key, "v"))], ..Default::default() };
                raw.kv.txn(self.show(txn)).await.map(drop)
            }
            Operation::Delete(keys) => {
                let (key, range_end, prefix) = native(keys);
                let delete = v1::DeleteRequest { key, range_end, prefix, ..Default::default() };
                raw.kv.delete(self.show(delete)).await.map(drop)
            }
            Operation::Txn([compared, written, deleted]) => {
                let exists = v1::Compare {
                    op: v1::compare::Op::Greater.into(),
                    key: bytes(compared),
                    target: Some(Target::Version(0)),
                    ..Default::default()
                };
                let delete = v1::TxnOp { op: Some(v1::txn_op::Op::Delete(delete(deleted))) };
                let then = vec![then_put(put(written, "v"))];
                let txn = v1::TxnRequest { compare: vec![exists], then, r#else: vec![delete], request_id: None };
                raw.kv.txn(self.show(txn)).await.map(drop)
            }
            Operation::OpenSession => self.open(&mut raw).await.map(drop),
            Operation::CloseSession(id) => {
                raw.session.close(self.show(v1::SessionCloseRequest { session_id: *id, outcome: None })).await.map(drop)
            }
            Operation::Sessions => raw.session.list(self.show(v1::SessionListRequest::default())).await.map(drop),
            Operation::Lock(_) | Operation::Campaign(_) => match self.open(&mut raw).await {
                Ok(id) => {
                    let claimed = match ask {
                        Operation::Lock(name) => raw.lock.try_acquire(self.show(try_acquire(name, id))).await.map(drop),
                        Operation::Campaign(name) => {
                            raw.election.campaign(self.show(campaign(name, id))).await.map(drop)
                        }
                        _ => unreachable!("as above"),
                    };
                    admin.sessions().close(id).await.expect("an end of the session");
                    claimed
                }
                Err(status) => Err(status),
            },
            Operation::Holder(lock) => {
                let describe = v1::LockDescribeRequest { name: bytes(lock), ..Default::default() };
                raw.lock.describe(self.show(describe)).await.map(drop)
            }
            Operation::ForceRelease(lock) => {
                let release = v1::LockForceReleaseRequest { name: bytes(lock), token: 1, reason: String::new() };
                raw.lock.force_release(self.show(release)).await.map(drop)
            }
            Operation::Compact => raw.kv.compact(self.show(v1::CompactRequest { revision: 1 })).await.map(drop),
            Operation::Users => {
                AccessClient::new(raw.channel).show(self.show(v1::AccessShowRequest {})).await.map(drop)
            }
        };
        let Err(status) = done else { return true };
        match refusal(Err::<(), _>(status)) {
            (Code::PermissionDenied, reason) if reason == "FORBIDDEN" || reason == "SESSION_FOREIGN" => false,
            // The request passed authorization and failed for another reason.
            (Code::FailedPrecondition | Code::OutOfRange, _) => true,
            other => panic!("{ask:?}: {other:?}"),
        }
    }

    async fn open(&self, raw: &mut Raw) -> Result<u64, Status> {
        let open = v1::SessionOpenRequest { ttl_ms: TTL_MS, owner: String::new(), claim: None };
        Ok(raw.session.open(self.show(open)).await?.into_inner().session_id)
    }

    async fn watch(&self, mut raw: Raw, keys: &Keys) -> bool {
        let (key, range_end, prefix) = native(keys);
        let create = v1::WatchCreate { watch_id: 1, key, range_end, prefix, ..Default::default() };
        let create = v1::WatchRequest { request: Some(watch_request::Request::Create(create)) };
        let requests = tokio_stream::once(create).chain(tokio_stream::pending());
        let mut reported = raw.watch.watch(self.show(requests)).await.expect("a stream").into_inner();
        match reported.message().await.expect("an answer").and_then(|reported| reported.response) {
            Some(watch_response::Response::Created(_)) => true,
            Some(watch_response::Response::Canceled(why)) if why.message.contains("may not read") => false,
            other => panic!("{other:?}"),
        }
    }

    async fn by_http(&self, mut channel: Channel, ask: &Operation) -> Option<bool> {
        let below = |keys: &Keys| match keys {
            Keys::One(key) => Some(format!("/v1/kv/{}?", key.escape_ascii())),
            Keys::Prefix(prefix) => Some(format!("/v1/kv?prefix={}&", prefix.escape_ascii())),
            Keys::Range(..) => None,
        };
        let (method, path) = match ask {
            Operation::Read(keys) => ("GET", below(keys)?),
            Operation::History(key) => ("GET", format!("/v1/kv/{key}?history")),
            Operation::Watch(keys) => ("GET", format!("{}watch", below(keys)?)),
            Operation::Put(key) | Operation::Create(key) => ("PUT", format!("/v1/kv/{key}")),
            Operation::Delete(Keys::One(key)) => ("DELETE", format!("/v1/kv/{}", key.escape_ascii())),
            Operation::Delete(Keys::Prefix(prefix)) if prefix.ends_with(b"/") => {
                ("DELETE", format!("/v1/kv/{}?all", prefix.escape_ascii()))
            }
            Operation::OpenSession => ("POST", "/v1/sessions".to_owned()),
            Operation::CloseSession(id) => ("DELETE", format!("/v1/sessions/{id:016x}")),
            Operation::Sessions => ("GET", "/v1/sessions".to_owned()),
            Operation::Lock(name) => ("POST", format!("/v1/locks/{name}/hold")),
            Operation::Campaign(name) => ("POST", format!("/v1/elections/{name}/hold")),
            Operation::Holder(name) => ("GET", format!("/v1/locks/{name}")),
            Operation::ForceRelease(name) => ("DELETE", format!("/v1/locks/{name}?token=1")),
            Operation::Replace(_)
            | Operation::Delete(_)
            | Operation::Txn(_)
            | Operation::Compact
            | Operation::Users => return None,
        };
        let mut request = http::Request::builder().method(method).uri(&path);
        if let Some(token) = &self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        if matches!(ask, Operation::Create(_)) {
            request = request.header("if-none-match", "*");
        }
        let request = request.body(tonic::body::Body::empty()).expect("a request");
        poll_fn(|context| channel.poll_ready(context)).await.expect("a connection");
        // If the request takes a lock, dropping the response releases that lock.
        let answer = channel.call(request).await.expect("an answer");
        match answer.status().as_u16() {
            403 => Some(false),
            200 | 404 | 409 | 412 => Some(true),
            _ => panic!("{method} {path}: {answer:?}"),
        }
    }

    async fn by_etcd(&self, channel: &Channel, admin: &Client, ask: &Operation) -> Option<bool> {
        let put = |key: &str| etcd::PutRequest { key: bytes(key), value: "v".into(), ..Default::default() };
        let op = |request| etcd::RequestOp { request: Some(request) };
        let mut kv = KvClient::new(channel.clone());
        let done = match ask {
            Operation::Read(keys) => {
                let (key, range_end) = of_etcd(keys);
                kv.range(self.show(etcd::RangeRequest { key, range_end, ..Default::default() })).await.map(drop)
            }
            Operation::Watch(keys) => return Some(self.watch_etcd(channel, keys).await),
            Operation::Put(key) => kv.put(self.show(put(key))).await.map(drop),
            Operation::Replace(key) => {
                kv.put(self.show(etcd::PutRequest { prev_kv: true, ..put(key) })).await.map(drop)
            }
            Operation::Create(key) => {
                let absent = etcd::Compare { key: bytes(key), ..Default::default() };
                let success = vec![op(request_op::Request::RequestPut(put(key)))];
                let txn = etcd::TxnRequest { compare: vec![absent], success, failure: Vec::new() };
                kv.txn(self.show(txn)).await.map(drop)
            }
            Operation::Delete(keys) => {
                let (key, range_end) = of_etcd(keys);
                kv.delete_range(self.show(etcd::DeleteRangeRequest { key, range_end, prev_kv: false })).await.map(drop)
            }
            Operation::Txn([compared, written, deleted]) => {
                let exists = etcd::Compare {
                    result: etcd::compare::CompareResult::Greater.into(),
                    key: bytes(compared),
                    target_union: Some(TargetUnion::Version(0)),
                    ..Default::default()
                };
                let delete = etcd::DeleteRangeRequest { key: bytes(deleted), ..Default::default() };
                let success = vec![op(request_op::Request::RequestPut(put(written)))];
                let failure = vec![op(request_op::Request::RequestDeleteRange(delete))];
                kv.txn(self.show(etcd::TxnRequest { compare: vec![exists], success, failure })).await.map(drop)
            }
            Operation::OpenSession => self.grant(channel).await.map(drop),
            Operation::CloseSession(id) => {
                let revoke = etcd::LeaseRevokeRequest { id: id.cast_signed() };
                LeaseClient::new(channel.clone()).lease_revoke(self.show(revoke)).await.map(drop)
            }
            Operation::Lock(_) | Operation::Campaign(_) => match self.grant(channel).await {
                Ok(lease) => {
                    let claimed = match ask {
                        Operation::Lock(lock) => {
                            let lock = LockRequest { name: bytes(lock), lease };
                            LockClient::new(channel.clone()).lock(self.show(lock)).await.map(drop)
                        }
                        Operation::Campaign(election) => {
                            let campaign = CampaignRequest { name: bytes(election), lease, value: Bytes::new() };
                            ElectionClient::new(channel.clone()).campaign(self.show(campaign)).await.map(drop)
                        }
                        _ => unreachable!("as above"),
                    };
                    admin.sessions().close(lease.unsigned_abs()).await.expect("an end of the lease");
                    claimed
                }
                Err(status) => Err(status),
            },
            Operation::Compact => {
                kv.compact(self.show(etcd::CompactionRequest { revision: 1, physical: false })).await.map(drop)
            }
            Operation::Users => {
                AuthClient::new(channel.clone()).user_list(self.show(etcd::AuthUserListRequest {})).await.map(drop)
            }
            // etcd's lease list returns only ids, and any logged-in user may read it.
            Operation::Sessions | Operation::History(_) | Operation::Holder(_) | Operation::ForceRelease(_) => {
                return None;
            }
        };
        let Err(status) = done else { return Some(true) };
        match status.code() {
            _ if is_forbidden(status.message()) => Some(false),
            Code::OutOfRange | Code::FailedPrecondition => Some(true),
            _ => panic!("{ask:?}: {status:?}"),
        }
    }

    async fn grant(&self, channel: &Channel) -> Result<i64, Status> {
        let grant = etcd::LeaseGrantRequest { ttl: 60, id: 0 };
        Ok(LeaseClient::new(channel.clone()).lease_grant(self.show(grant)).await?.into_inner().id)
    }

    async fn watch_etcd(&self, channel: &Channel, keys: &Keys) -> bool {
        let (key, range_end) = of_etcd(keys);
        let create = etcd::WatchCreateRequest { key, range_end, ..Default::default() };
        let create = etcd::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let requests = tokio_stream::once(create).chain(tokio_stream::pending());
        let reported = WatchClient::new(channel.clone()).watch(self.show(requests)).await;
        let reported = reported.expect("a stream").into_inner().message().await.expect("an answer").expect("an answer");
        assert_eq!(reported.canceled, is_forbidden(&reported.cancel_reason), "{reported:?}");
        !reported.canceled
    }
}

/// Recognizes etcd's two authorization errors. The error "user name is empty" goes to clients that
/// haven't logged in.
fn is_forbidden(message: &str) -> bool {
    ["permission denied", "user name is empty"].iter().any(|words| message.ends_with(words))
}

fn native(keys: &Keys) -> (Bytes, Bytes, bool) {
    match keys.clone() {
        Keys::One(key) => (key, Bytes::new(), false),
        Keys::Prefix(prefix) => (prefix, Bytes::new(), true),
        Keys::Range(start, end) => (start, end, false),
    }
}

fn of_etcd(keys: &Keys) -> (Bytes, Bytes) {
    match keys.clone() {
        Keys::One(key) => (key, Bytes::new()),
        Keys::Prefix(prefix) if prefix.is_empty() => ("\0".into(), "\0".into()),
        Keys::Prefix(prefix) => {
            let mut end = prefix.to_vec();
            *end.last_mut().expect("a letter") += 1;
            (prefix, end.into())
        }
        Keys::Range(start, end) => (start, end),
    }
}

async fn by_client(client: &Client, ask: &Operation) -> Option<bool> {
    let kv = client.kv();
    let done = match ask {
        Operation::Read(keys) => {
            kv.get_with(selected(keys, GetOptions::key, GetOptions::prefix, GetOptions::range)).await.map(drop)
        }
        Operation::History(key) => kv.history(key, 1).await.map(drop),
        Operation::Watch(keys) => {
            let options = selected(keys, WatchOptions::key, WatchOptions::prefix, WatchOptions::range);
            client.watch(options).await.map(drop)
        }
        Operation::Put(key) => kv.put(key, "v").await.map(drop),
        Operation::Replace(key) => kv.put_with(key, "v", PutOptions::new().prev()).await.map(drop),
        Operation::Create(key) => {
            let txn = Txn::new().when(ringfence_client::Compare::absent(key)).then(Op::put(key, "v"));
            kv.txn(txn).await.map(drop)
        }
        Operation::Delete(keys) => {
            let options = selected(keys, DeleteOptions::key, DeleteOptions::prefix, DeleteOptions::range);
            kv.delete_with(options).await.map(drop)
        }
        Operation::Txn([compared, written, deleted]) => {
            let txn = Txn::new().when(ringfence_client::Compare::exists(compared));
            kv.txn(txn.then(Op::put(written, "v")).otherwise(Op::delete(deleted))).await.map(drop)
        }
        Operation::OpenSession => client.open_session(SessionOptions::default()).await.map(drop),
        Operation::Sessions => client.sessions().list(0, 1).await.map(drop),
        Operation::Lock(name) => match client.lock(name).acquire().await {
            Ok(guard) => guard.release().await,
            Err(error) => Err(error),
        },
        Operation::Campaign(name) => {
            let latch = client.latch(name).start();
            match latch.wait_for_leadership().await {
                Ok(_) => latch.close().await,
                Err(error) => Err(error),
            }
        }
        Operation::Holder(name) => client.locks().describe(name, 1).await.map(drop),
        Operation::ForceRelease(name) => client.locks().force_release(name, 1).await.map(drop),
        Operation::CloseSession(id) => client.sessions().close(*id).await.map(drop),
        Operation::Compact => kv.compact(1).await.map(drop),
        Operation::Users => client.access().show().await.map(drop),
    };
    Some(match done {
        Ok(()) | Err(Error::NotHeld { .. } | Error::Compacted { .. }) => true,
        // A refused watch has only a message, no reason code.
        Err(Error::Refused { reason, message, .. }) => {
            let is_forbidden =
                ["FORBIDDEN", "SESSION_FOREIGN"].contains(&reason.as_str()) || message.contains("may not read");
            assert!(is_forbidden || reason == "KEY_IS_CLAIM", "{ask:?}: {reason}: {message}");
            !is_forbidden
        }
        Err(error) => panic!("{ask:?}: {error:?}"),
    })
}

/// Converts the keys into the client's options.
fn selected<T>(
    keys: &Keys,
    one: impl FnOnce(Bytes) -> T,
    prefix: impl FnOnce(Bytes) -> T,
    range: impl FnOnce(Bytes, Bytes) -> T,
) -> T {
    match keys.clone() {
        Keys::One(key) => one(key),
        Keys::Prefix(start) => prefix(start),
        Keys::Range(start, end) => range(start, end),
    }
}
