//! Every session has an owner, and a user who may only read can neither renew nor close it.

use std::time::Duration;

use ringfence_client::{Client, Credentials};
use ringfence_etcd::proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, lease_client::LeaseClient,
};
use ringfence_harness::{TestCluster, raw::try_acquire, wait::within};
use ringfence_proto::v1;
use serde_json::Value;
use tonic::{Code, Status};

use super::logins::by;
use crate::{common::roles_on, http::api::send};

const READER: &[&str] = &["--read", "*"];
const APP: &[&str] = &["--read", "app/*", "--write", "app/*", "--lock", "app/*"];

pub async fn token(cluster: &TestCluster, user: &str, password: &str) -> String {
    let client = Client::builder(cluster.endpoints()).build().unwrap();
    client.access().login(user, password, Duration::ZERO).await.unwrap()
}

pub async fn keep_alive(cluster: &TestCluster, token: &str, id: u64) -> Result<i64, Status> {
    let requests = tokio_stream::once(LeaseKeepAliveRequest { id: id.cast_signed() });
    let mut answers = LeaseClient::new(cluster.raw(1).channel).lease_keep_alive(by(token, requests)).await?;
    Ok(answers.get_mut().message().await?.unwrap().ttl)
}

pub async fn grant(cluster: &TestCluster, token: &str) -> u64 {
    let mut leases = LeaseClient::new(cluster.raw(1).channel);
    let granted = leases.lease_grant(by(token, LeaseGrantRequest { ttl: 600, id: 0 })).await;
    granted.unwrap().into_inner().id.cast_unsigned()
}

async fn open(cluster: &TestCluster, token: &str) -> u64 {
    let open = v1::SessionOpenRequest { ttl_ms: 600_000, ..Default::default() };
    cluster.raw(1).session.open(by(token, open)).await.unwrap().into_inner().session_id
}

async fn has_button(cluster: &TestCluster, token: &str, id: u64) -> bool {
    let request = format!("GET /v1/browse/sessions?session={id:016x}\nAuthorization: Bearer {token}");
    let answer = send(cluster.node(1).client_address(), &request, "").await;
    let page: Value = serde_json::from_str(&answer.body).unwrap();
    page["sessions"][0]["may_close"].as_bool().unwrap_or_else(|| panic!("{page}"))
}

async fn may_not_close(cluster: &TestCluster, token: &str, id: u64) {
    let close = v1::SessionCloseRequest { session_id: id, outcome: None };
    assert_eq!(cluster.raw(1).session.close(by(token, close)).await.unwrap_err().code(), Code::PermissionDenied);
    let revoke = by(token, LeaseRevokeRequest { id: id.cast_signed() });
    let revoked = LeaseClient::new(cluster.raw(1).channel).lease_revoke(revoke).await;
    assert_eq!(revoked.unwrap_err().code(), Code::PermissionDenied);
    let request = format!("DELETE /v1/sessions/{id:016x}\nAuthorization: Bearer {token}");
    assert_eq!(send(cluster.node(1).client_address(), &request, "").await.code, 403);
    assert!(!has_button(cluster, token, id).await);
}

#[tokio::test]
async fn a_reader_neither_renews_nor_closes_the_session_of_another() {
    let cluster = TestCluster::start(1).await;
    let from_before = [open(&cluster, "").await, grant(&cluster, "").await];
    let admin = roles_on(&cluster, &[("reader", READER), ("app", APP)]).await;
    admin.text(&["user", "add", "(anonymous)", "--role", "app", "--no-password"]).await;
    let machine = std::fs::read_to_string(cluster.node(1).data().join(".machine-token")).unwrap();
    let machine = machine.trim();
    let (reader, app) = (token(&cluster, "reader", "secret").await, token(&cluster, "app", "secret").await);
    let alice = token(&cluster, "alice", "secret").await;

    let holder = open(&cluster, machine).await;
    cluster.raw(1).lock.try_acquire(by(machine, try_acquire("app/job", holder))).await.unwrap();
    for other in [&app, ""] {
        assert_eq!(keep_alive(&cluster, other, holder).await.unwrap_err().code(), Code::PermissionDenied);
    }
    let mut owned = vec![(machine, holder)];
    for owner in [machine, &app, ""] {
        owned.extend([(owner, open(&cluster, owner).await), (owner, grant(&cluster, owner).await)]);
    }
    for (owner, id) in owned {
        assert_eq!(keep_alive(&cluster, &reader, id).await.unwrap_err().code(), Code::PermissionDenied);
        let request = format!("POST /v1/sessions/{id:016x}/renew\nAuthorization: Bearer {reader}");
        assert_eq!(send(cluster.node(1).client_address(), &request, "").await.code, 403);
        may_not_close(&cluster, &reader, id).await;
        for allowed in [owner, &alice] {
            assert_eq!(keep_alive(&cluster, allowed, id).await.unwrap(), 600);
        }
        assert!(has_button(&cluster, &alice, id).await);
        let close = v1::SessionCloseRequest { session_id: id, outcome: None };
        cluster.raw(1).session.close(by(owner, close)).await.unwrap();
    }

    // Their clients may have logged in since, and must not lose them.
    for id in from_before {
        assert_eq!(keep_alive(&cluster, &app, id).await.unwrap(), 600);
        may_not_close(&cluster, &reader, id).await;
        admin.text(&["session", "close", &format!("{id:016x}")]).await;
    }
}

#[tokio::test]
async fn a_holder_with_the_machine_token_outlasts_its_members_restart() {
    let cluster = TestCluster::start(1).await;
    roles_on(&cluster, &[]).await;
    let token = Credentials::token_file(cluster.node(1).data().join(".machine-token"));
    let client = Client::builder(cluster.endpoints()).credentials(token).build().unwrap();
    let held = client.lock("job").acquire().await.unwrap();
    cluster.restart(1).await.unwrap();
    within("the release", held.release()).await.unwrap();
}

#[tokio::test]
async fn an_imported_lease_can_be_renewed_by_its_real_client() {
    let (old, new) = (TestCluster::start(1).await, TestCluster::start(1).await);
    let (lease, admin) = (grant(&old, "").await, roles_on(&new, &[("app", APP)]).await);
    admin.objects(&["import", "etcd", "--from", &old.endpoints().join(","), "--switch"]).await;
    assert_eq!(keep_alive(&new, &token(&new, "app", "secret").await, lease).await.unwrap(), 600);
}
