//! Requests that arrive after their retries. The callers follow the rules of `docs/retries.md`.

use std::time::Duration;

use ringfence_cluster::Cluster;
use ringfence_etcd::proto::v3lockpb::{LockRequest, UnlockRequest, lock_client::LockClient};
use ringfence_harness::{
    TestCluster, http,
    raw::{Raw, acquire, bytes, campaign, put, release},
    wait::{until, within},
};
use ringfence_proto::v1::{
    ElectionProclaimOnceRequest, LockAcquireRequest, LockSetPermitsRequest, PutRequest, RequestId, SessionCloseRequest,
};
use tokio::{
    io::AsyncWriteExt,
    net::TcpStream,
    time::{sleep, timeout},
};

use crate::http::api::send;

const HOUR_MS: u64 = 3_600_000;
/// How long a caller waits for a paused member. The member counts twice this time as a pause.
const PATIENCE: Duration = Duration::from_millis(300);

#[tokio::test]
async fn a_paused_member_drops_the_writes_of_callers_that_have_left() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).redis()).await;
    let (node, mut raw) = (cluster.node(1), cluster.raw(1));
    let (mut etcd, lease) = (LockClient::new(raw.channel.clone()), raw.open(HOUR_MS).await.unwrap().cast_signed());
    let key = etcd.lock(LockRequest { name: bytes("l"), lease }).await.unwrap().into_inner().key;
    let before = raw.list("").await.unwrap().kvs;

    node.pause().await.unwrap();
    timeout(PATIENCE, etcd.unlock(UnlockRequest { key })).await.unwrap_err();
    timeout(PATIENCE, raw.put("grpc", "late")).await.unwrap_err();
    timeout(PATIENCE, http::ask(node.client_address(), "PUT", "/v1/kv/http")).await.unwrap_err();
    TcpStream::connect(node.redis_address().unwrap()).await.unwrap().write_all(b"SET k late\r\n").await.unwrap();
    node.resume().await.unwrap();

    sleep(3 * PATIENCE).await;
    assert_eq!(until("a read", async || raw.list("").await).await.kvs, before);
}

#[tokio::test]
async fn a_copy_that_times_out_leaves_the_claim_to_the_copy_that_waits() {
    let (_cluster, mut raw) = TestCluster::single().await;
    let [owner, waiter] = [raw.open(HOUR_MS).await.unwrap(), raw.open(HOUR_MS).await.unwrap()];
    for (name, attempt, queued) in [("unset", 0, false), ("reused", 1, false), ("queued", 1, true)] {
        let held = raw.try_lock(name, owner).await.unwrap();
        let request = LockAcquireRequest { attempt, queued, ..acquire(name, waiter) };
        let (mut other, copy) = (raw.clone(), LockAcquireRequest { wait_ms: 300, ..request.clone() });
        let waiting = tokio::spawn(async move { other.lock.acquire(request).await });
        until("a waiter", async || raw.queue(name).await.unwrap().waiters.pop().ok_or(())).await;
        raw.lock.acquire(copy).await.unwrap_err();
        raw.lock.release(release(name, owner, held.token)).await.unwrap();
        let granted = within("the grant", waiting).await.unwrap().unwrap().into_inner().claim.unwrap();
        assert!(raw.owns(name, granted.token).await.unwrap(), "{name}");
    }
}

#[tokio::test]
async fn late_claims_and_releases_spare_the_next_hold() {
    let (cluster, mut raw) = TestCluster::single().await;
    let session_id = raw.open(HOUR_MS).await.unwrap();

    let by_token = release("l", session_id, raw.try_lock("l", session_id).await.unwrap().token);
    raw.lock.release(by_token.clone()).await.unwrap();
    let next = raw.try_lock("l", session_id).await.unwrap();
    raw.lock.release(by_token).await.unwrap_err();
    assert!(raw.owns("l", next.token).await.unwrap());

    // A caller that gave up on this grant doesn't know its token.
    raw.lock.release(release("l", session_id, 0)).await.unwrap();
    let with_new_suffix = LockAcquireRequest { suffix: bytes("2"), ..acquire("l", session_id) };
    let next = raw.lock.acquire(with_new_suffix.clone()).await.unwrap().into_inner().claim.unwrap();
    raw.lock.release(release("l", session_id, 0)).await.unwrap_err();
    assert!(raw.owns("l", next.token).await.unwrap());

    raw.session.close(SessionCloseRequest { session_id, outcome: None }).await.unwrap();
    raw.lock.acquire(with_new_suffix).await.unwrap_err();
    let mut etcd = LockClient::new(raw.channel.clone());
    let with_new_lease =
        async || LockRequest { name: bytes("l"), lease: cluster.raw(1).open(HOUR_MS).await.unwrap().cast_signed() };
    let unlock =
        UnlockRequest { key: within("the lock", etcd.lock(with_new_lease().await)).await.unwrap().into_inner().key };
    etcd.unlock(unlock.clone()).await.unwrap();
    etcd.lock(with_new_lease().await).await.unwrap();
    etcd.unlock(unlock).await.unwrap();
    raw.session.close(SessionCloseRequest { session_id, outcome: None }).await.unwrap_err();
    assert_eq!(raw.queue("l").await.unwrap().owner_count, 1);
}

#[tokio::test]
async fn a_late_write_with_a_request_id_or_a_revision_undoes_nothing() {
    let cluster = TestCluster::start(1).await;
    let (mut raw, address) = (cluster.raw(1), cluster.node(1).client_address());
    let session_id = raw.open(HOUR_MS).await.unwrap();
    let token = raw.election.campaign(campaign("e", session_id)).await.unwrap().into_inner().claim.unwrap().token;
    let id = |sequence| Some(RequestId { session_id, sequence, write_id: 0 });
    for (sequence, value) in [(1, "old"), (3, "new"), (1, "old")] {
        raw.kv.put(PutRequest { request_id: id(sequence), ..put("numbered", value) }).await.unwrap();
        let proclaim =
            ElectionProclaimOnceRequest { name: bytes("e"), request_id: id(sequence + 1), token, value: bytes(value) };
        raw.election.proclaim_once(proclaim).await.unwrap();
    }
    assert_eq!(raw.get("numbered").await.unwrap().unwrap(), "new");
    assert_eq!(raw.queue("e").await.unwrap().owners[0].value, "new");

    let first = raw.put("compared", "").await.unwrap().header.unwrap().revision;
    for (revision, value) in [(first, "old"), (first + 1, "new"), (first, "old")] {
        send(address, &format!("PUT /v1/kv/compared\nIf-Match: \"{revision}\""), value).await;
    }
    assert_eq!(raw.get("compared").await.unwrap().unwrap(), "new");
}

#[tokio::test]
async fn an_operators_unanswered_change_ends_with_its_member() {
    let (cluster, mut raw) = TestCluster::single().await;
    let set = |permits| LockSetPermitsRequest { name: bytes("s"), permits };
    raw.lock.set_permits(set(1)).await.unwrap();
    cluster.node(1).pause().await.unwrap();
    let mut unanswered = Box::pin(raw.lock.set_permits(set(2)));
    timeout(PATIENCE, &mut unanswered).await.unwrap_err();
    cluster.node(1).kill().await.unwrap();
    cluster.revive(1).await;
    until("the later change", async || cluster.raw(1).lock.set_permits(set(3)).await).await;
    within("the first call's end", unanswered).await.unwrap_err();
    assert_eq!(cluster.raw(1).queue("s").await.unwrap().permits, 3);
}

#[tokio::test]
async fn a_retry_that_gives_up_ends_the_claim_of_a_call_whose_member_has_gone() {
    let cluster = TestCluster::start(1).await;
    let owner = cluster.raw(1).open(HOUR_MS).await.unwrap();
    let lease = cluster.raw(1).open(HOUR_MS).await.unwrap().cast_signed();
    cluster.raw(1).try_lock("l", owner).await.unwrap();
    for is_killed in [false, true] {
        let lock =
            |raw: Raw| async move { LockClient::new(raw.channel).lock(LockRequest { name: bytes("l"), lease }).await };
        let first = tokio::spawn(lock(cluster.raw(1)));
        cluster.raw(1).until_waiting("l", 1).await;
        if is_killed {
            cluster.node(1).kill().await.unwrap()
        } else {
            cluster.node(1).stop().await.unwrap()
        }
        within("the first call's end", first).await.unwrap().unwrap_err();
        cluster.revive(1).await;
        assert_eq!(until("a read", async || cluster.raw(1).queue("l").await).await.waiting, 1);
        // On a busy machine, a retry may give up before it has arrived.
        until("the claim's end", async || {
            timeout(PATIENCE, lock(cluster.raw(1))).await.unwrap_err();
            sleep(4 * PATIENCE).await;
            cluster.raw(1).queue("l").await.unwrap().waiters.pop().map_or(Ok(()), Err)
        })
        .await;
    }
}
