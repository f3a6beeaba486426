//! Lock sets: how they interact with single locks and with etcd's clients, and what happens when
//! members die.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use futures::future::join_all;
use ringfence_client::{Error, Loss, Op, SessionOptions, Txn};
use ringfence_cluster::Cluster;
use ringfence_etcd::proto::v3lockpb::{LockRequest, UnlockRequest, lock_client::LockClient};
use ringfence_harness::{
    TestCluster,
    raw::{bytes, refusal},
    wait::{until, within},
};
use ringfence_proto::v1::{LockAcquireAllRequest, LockSetMember};
use tonic::Code;

use crate::common::with_header;

/// A TTL so long that no lease expires, even on a busy machine.
pub const TTL: Duration = Duration::from_secs(3600);

/// Waits until a name has this many owners and waiters.
pub async fn queue_has(cluster: &TestCluster, name: &str, owners: u64, waiters: u64) {
    until(&format!("{owners} owners and {waiters} waiters of {name}"), async || {
        let queue = cluster.raw(cluster.leader().await).queue(name).await.map_err(|status| status.to_string())?;
        if (queue.owner_count, queue.waiting) == (owners, waiters) { Ok(()) } else { Err(format!("{queue:?}")) }
    })
    .await;
}

#[tokio::test]
async fn sets_in_any_order_share_their_names_with_single_locks_and_etcd_without_deadlock() {
    const TURNS: usize = 5;
    let cluster = TestCluster::of(TestCluster::steady(3)).await;
    let client = cluster.client().await;
    // For each name: whether it is in use, and its last token.
    let seen = Mutex::new(BTreeMap::<String, (bool, u64)>::new());
    let work = async |tokens: Vec<(String, u64)>| {
        for (name, token) in &tokens {
            let (is_used, last) = seen.lock().unwrap().insert(name.clone(), (true, *token)).unwrap_or_default();
            assert!(!is_used && last < *token, "{name}: token {token} after {last}, in use: {is_used}");
        }
        client.kv().put("work", "").await.ok();
        seen.lock().unwrap().extend(tokens.into_iter().map(|(name, token)| (name, (false, token))));
    };
    let native = async |names: &[&str]| {
        for _ in 0..TURNS {
            let locks = client.lock_all(names).ttl(TTL).acquire().await.unwrap();
            work(names.iter().map(|name| ((*name).to_owned(), locks.token_of(name).unwrap())).collect()).await;
            locks.release().await.unwrap();
        }
    };
    let etcd = async {
        let address = format!("http://{}", cluster.node(1).client_address());
        let mut etcd = LockClient::new(tonic::transport::Endpoint::from_shared(address).unwrap().connect_lazy());
        for _ in 0..TURNS {
            let key = etcd.lock(LockRequest { name: bytes("b"), lease: 0 }).await.unwrap().into_inner().key;
            let token = client.kv().get(&key).await.unwrap().unwrap().create_revision;
            work(vec![("b".to_owned(), token)]).await;
            etcd.unlock(UnlockRequest { key }).await.unwrap();
        }
    };
    let orders: [&[&str]; 5] = [&["a", "b"], &["b", "a"], &["c", "b", "a"], &["a", "c"], &["c"]];
    within("all turns", async { tokio::join!(join_all(orders.map(&native)), etcd) }).await;
}

#[tokio::test]
async fn a_waiting_set_keeps_its_places_when_its_member_is_killed() {
    let (cluster, client) = TestCluster::with_client(3).await;
    let owner = client.lock("b").ttl(TTL).acquire().await.unwrap();
    let session = client.open_session(SessionOptions::new().ttl(TTL)).await.unwrap();
    let set = tokio::spawn(client.lock_all(["a", "b"]).session(&session).acquire());
    queue_has(&cluster, "b", 1, 1).await;
    let later = tokio::spawn(client.lock_all(["b", "a"]).ttl(TTL).acquire());
    queue_has(&cluster, "b", 1, 2).await;

    cluster.node(cluster.leader().await).kill().await.unwrap();
    drop(owner);
    let first = within("the first set", set).await.unwrap().unwrap();
    assert_eq!(first.token_of("b"), Some(first.token() + 1));
    let token = first.token();
    drop(first);
    assert!(within("the later set", later).await.unwrap().unwrap().token() > token);
}

#[tokio::test]
async fn a_refused_set_leaves_no_claims_and_a_forced_release_keeps_the_rest() {
    let (cluster, client) = TestCluster::with_client(1).await;
    let owner = client.lock("b").ttl(TTL).acquire().await.unwrap();
    let session = client.open_session(SessionOptions::new().ttl(TTL)).await.unwrap();
    for set in [client.lock_all(["a", "b"]).ttl(TTL), client.lock_all(["a", "b"]).session(&session)] {
        assert!(matches!(set.clone().try_acquire().await, Err(Error::LockHeld { .. })));
        queue_has(&cluster, "a", 0, 0).await;
        set.clone().wait(Duration::from_millis(50)).acquire().await.unwrap_err();
        queue_has(&cluster, "a", 0, 0).await;
        let cancelled = tokio::spawn(set.acquire());
        queue_has(&cluster, "b", 1, 1).await;
        cancelled.abort();
        queue_has(&cluster, "a", 0, 0).await;
        queue_has(&cluster, "b", 1, 0).await;
    }
    owner.release().await.unwrap();

    let reader = client.lock("s").shared().ttl(TTL).acquire().await.unwrap();
    let locks = client.lock("a").and("b").and_shared("s").ttl(TTL).try_acquire().await.unwrap();
    client.locks().force_release("b", locks.token_of("b").unwrap()).await.unwrap();
    assert_eq!(within("the loss", locks.lost()).await, Loss::Revoked);
    let write = Txn::new().when_holds_all(&locks).then(Op::put("k", "v"));
    assert!(!client.kv().txn(write).await.unwrap().succeeded);
    assert_eq!(client.locks().owners("a").await.unwrap(), locks.claims()[..1]);
    drop((locks, reader));
    queue_has(&cluster, "a", 0, 0).await;
}

#[tokio::test]
async fn the_trail_has_each_claim_of_a_traced_set_and_a_set_needs_a_numbered_attempt() {
    let place = tempfile::tempdir().unwrap();
    let log = place.path().join("audit.log");
    let cluster = TestCluster::of(Cluster::builder().nodes(1).setting("audit_log", log.display().to_string())).await;
    let mut node = cluster.raw(cluster.leader().await);
    let locks = ["a", "b", "c"].map(|name| LockSetMember { name: bytes(name), ..Default::default() }).to_vec();
    let set = LockAcquireAllRequest { session_id: node.open(3_600_000).await.unwrap(), locks, ..Default::default() };
    assert_eq!(refusal(node.lock.acquire_all(set.clone()).await), (Code::InvalidArgument, "INVALID_ARGUMENT".into()));

    let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let traced = with_header("traceparent", trace, LockAcquireAllRequest { attempt: 1, ..set });
    let claims = node.lock.acquire_all(traced).await.unwrap().into_inner().claims;
    let tokens = Vec::from_iter(claims.iter().map(|claim| claim.token));
    for event in ["lock.asked", "lock.taken"] {
        until(event, async || {
            let text = std::fs::read_to_string(&log).unwrap_or_default();
            let lines = text.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
            let found = lines.filter(|line| line["event"] == event).filter_map(|line| line["token"].as_u64());
            if found.eq(tokens.iter().copied()) { Ok(()) } else { Err(text.clone()) }
        })
        .await;
    }
}
