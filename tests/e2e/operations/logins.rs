//! Password logins, and what a user may do with another user's leases, in each protocol.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::future::try_join_all;
use ringfence_client::{Keys, Rights, Role, Rule};
use ringfence_etcd::proto::{
    etcdserverpb::{
        self as etcd, AuthenticateRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest,
        LeaseRevokeRequest, LeaseTimeToLiveRequest, auth_client::AuthClient, kv_client::KvClient,
        lease_client::LeaseClient,
    },
    v3lockpb::{LockRequest, lock_client::LockClient},
};
use ringfence_harness::{
    TestCluster,
    cli::Cli,
    http,
    raw::{Raw, describe, put, refusal, try_acquire},
};
use ringfence_proto::v1::{self, access_client::AccessClient};
use tonic::{Code, Request, Status, transport::Channel};

use crate::common::with_header;

/// The password of every user in these tests.
pub const PASSWORD: &str = "secret";
const LEASE: i64 = 0x77;

/// Turns on access rules. Each user may do everything with the keys under `USERNAME/`, and `root`
/// may do everything with all keys.
pub async fn enforce(cluster: &TestCluster, users: &[&str]) {
    let access = cluster.client().await.access();
    for name in [&["root"], users].concat() {
        let prefix = if name == "root" { String::new() } else { format!("{name}/") };
        let rights = Rights { admin: name == "root", ..Rights::ALL };
        let rule = Rule { keys: Keys::Prefix(prefix.into()), rights };
        access.put_role(Role { name: name.to_owned(), rules: vec![rule] }).await.unwrap();
        access.add_user(name, Some(PASSWORD), &[name.to_owned()]).await.unwrap();
    }
    let mut auth = AuthClient::new(cluster.raw(1).channel);
    auth.auth_enable(etcd::AuthEnableRequest {}).await.unwrap();
}

async fn login(channel: &Channel, name: &str) -> Result<String, Status> {
    let request = AuthenticateRequest { name: name.to_owned(), password: PASSWORD.to_owned() };
    Ok(AuthClient::new(channel.clone()).authenticate(request).await?.into_inner().token)
}

/// Sends the token with the message, unless the token is empty.
pub fn by<T>(token: &str, message: T) -> Request<T> {
    if token.is_empty() {
        Request::new(message)
    } else {
        with_header("authorization", &format!("Bearer {token}"), message)
    }
}

/// Renews the lease and returns its TTL.
async fn renew(channel: &Channel, token: &str) -> Result<i64, Status> {
    let requests = tokio_stream::once(LeaseKeepAliveRequest { id: LEASE });
    let mut answers = LeaseClient::new(channel.clone()).lease_keep_alive(by(token, requests)).await?.into_inner();
    Ok(answers.message().await?.unwrap().ttl)
}

fn is_denied<T: std::fmt::Debug>(answer: Result<T, Status>) {
    let status = answer.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::PermissionDenied, "etcdserver: permission denied"));
}

#[tokio::test]
async fn no_protocol_binds_anything_to_the_lease_of_another_user() {
    let cluster = TestCluster::start(1).await;
    enforce(&cluster, &["alice", "bob"]).await;
    let (address, Raw { channel, mut kv, mut session, mut lock, .. }) =
        (cluster.node(1).client_address(), cluster.raw(1));
    let (alice, bob) = (login(&channel, "alice").await.unwrap(), login(&channel, "bob").await.unwrap());
    let mut leases = LeaseClient::new(channel.clone());
    let mut etcd_kv = KvClient::new(channel.clone());
    let bound = |key: &str| etcd::PutRequest { key: key.to_owned().into(), lease: LEASE, ..Default::default() };
    leases.lease_grant(by(&alice, LeaseGrantRequest { ttl: 60, id: LEASE })).await.unwrap();

    // Run the checks twice: before and after alice has bound a key to the lease.
    for _ in 0..2 {
        is_denied(etcd_kv.put(by(&bob, bound("bob/x"))).await);
        let success = vec![etcd::RequestOp { request: Some(etcd::request_op::Request::RequestPut(bound("bob/x"))) }];
        is_denied(etcd_kv.txn(by(&bob, etcd::TxnRequest { success, ..Default::default() })).await);
        let claim = LockRequest { name: "bob/l".into(), lease: LEASE };
        is_denied(LockClient::new(channel.clone()).lock(by(&bob, claim)).await);
        let foreign = (Code::PermissionDenied, "SESSION_FOREIGN".to_owned());
        let id = LEASE.unsigned_abs();
        let native = v1::PutRequest { session_id: id, ..put("bob/x", "") };
        assert_eq!(refusal(kv.put(by(&bob, native)).await), foreign);
        assert_eq!(refusal(lock.try_acquire(by(&bob, try_acquire("bob/l", id))).await), foreign);
        let head = format!("Host: {address}\r\nConnection: close\r\nContent-Length: 0\r\nAuthorization: Bearer {bob}");
        let acquire = format!("POST /v1/locks/bob%2Fl/acquire?session={id:016x} HTTP/1.1\r\n{head}\r\n\r\n");
        let refused = http::exchange(address, acquire.as_bytes()).await.unwrap();
        assert!(refused.code == 403 && refused.body.contains("SESSION_FOREIGN"), "{refused:?}");
        assert_eq!(renew(&channel, &alice).await.unwrap(), 60);
        etcd_kv.put(by(&alice, bound("alice/service"))).await.unwrap();
    }

    // Any logged-in user may read a lease's TTL, but listing its keys needs the right to read them.
    let term = |keys| LeaseTimeToLiveRequest { id: LEASE, keys };
    let seen = leases.lease_time_to_live(by(&bob, term(false))).await.unwrap().into_inner();
    assert!(seen.granted_ttl == 60 && seen.ttl > 0 && seen.keys.is_empty(), "{seen:?}");
    is_denied(leases.lease_time_to_live(by(&bob, term(true))).await);
    assert_eq!(leases.lease_time_to_live(by(&alice, term(true))).await.unwrap().into_inner().keys, ["alice/service"]);
    assert_eq!(session.describe(by(&alice, describe(0x77))).await.unwrap().into_inner().keys, ["alice/service"]);
    assert_eq!(leases.lease_leases(by(&bob, LeaseLeasesRequest {})).await.unwrap().into_inner().leases.len(), 1);

    // Without a login every lease call fails, even for a lease without keys. The error makes etcd's
    // clients log in.
    leases.lease_revoke(by(&alice, LeaseRevokeRequest { id: LEASE })).await.unwrap();
    leases.lease_grant(by(&alice, LeaseGrantRequest { ttl: 60, id: LEASE })).await.unwrap();
    let revoked = leases.lease_revoke(LeaseRevokeRequest { id: LEASE }).await.map(drop);
    let reported = leases.lease_time_to_live(term(false)).await.map(drop);
    let listed = leases.lease_leases(LeaseLeasesRequest {}).await.map(drop);
    for answer in [renew(&channel, "").await.map(drop), revoked, reported, listed] {
        assert_eq!(answer.unwrap_err().message(), "etcdserver: user name is empty");
    }
    assert_eq!(renew(&channel, &alice).await.unwrap(), 60);
}

/// After a server restart, each etcd client logs in once per stream. A client whose login is
/// refused might abandon its watches, so no login may be refused.
#[tokio::test]
async fn clients_that_log_in_together_all_get_a_token() {
    let cluster = TestCluster::start(1).await;
    enforce(&cluster, &["alice", "bob"]).await;
    let connections: Vec<Channel> = (0..10).map(|_| cluster.raw(1).channel).collect();
    let names = ["alice", "bob"].into_iter().cycle();
    let logins = connections.iter().cycle().zip(names).take(1000).map(|(channel, name)| login(channel, name));
    let tokens = try_join_all(logins).await.unwrap();
    for token in [&tokens[0], &tokens[999]] {
        let mut kv = KvClient::new(connections[0].clone());
        let own = ["alice/a", "bob/a"].map(|key| etcd::PutRequest { key: key.into(), ..Default::default() });
        let [of_alice, of_bob] = own.map(|put| by(token, put));
        let done = [kv.put(of_alice).await.is_ok(), kv.put(of_bob).await.is_ok()];
        assert_eq!(done, [token == &tokens[0], token == &tokens[999]]);
    }
}

#[tokio::test]
async fn a_user_is_told_when_its_token_ends() {
    let cluster = TestCluster::start(1).await;
    enforce(&cluster, &["alice"]).await;
    let mut access = AccessClient::new(cluster.raw(1).channel);
    let now_ms = || u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap();
    let hour = Duration::from_secs(3600);
    for (life_ms, life) in [(0, hour * 24 * 30), (3_600_000, hour), (u64::MAX, hour * 24 * 366)] {
        let (before, user, password) = (now_ms(), "alice".to_owned(), PASSWORD.to_owned());
        let request = v1::AccessLoginRequest { user, password, life_ms };
        let token = access.login(request).await.unwrap().into_inner().token;
        let me = access.who_am_i(by(&token, v1::AccessWhoAmIRequest {})).await.unwrap().into_inner();
        assert_eq!(me.principal, "alice");
        let life = u64::try_from(life.as_millis()).unwrap();
        // A token's expiry is rounded down to a whole second.
        let expected = before + life - 1000..=now_ms() + life;
        let reported = me.until_wall_ms.unwrap();
        assert!(expected.contains(&reported), "a life of {life_ms} ms: {reported}, not in {expected:?}");
    }
    let nobody = access.who_am_i(v1::AccessWhoAmIRequest {}).await.unwrap().into_inner();
    assert_eq!(nobody.until_wall_ms, None);
}

#[tokio::test]
async fn a_password_change_that_cannot_connect_says_so() {
    let cluster = TestCluster::prepare(TestCluster::steady(1));
    let file = crate::common::write_file(cluster.directory(), "password", "secret");
    Cli::of(&cluster).fails(69, &["--timeout", "1s", "user", "password", "alice", "--password-file", &file]).await;
}
