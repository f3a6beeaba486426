//! Tests in which another cluster answers at the client's addresses: because a member wrongly
//! started a new cluster, because of a restore, or because an endpoint is wrong.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use ringfence_client::{Client, Error, Loss, RetryPolicy, WatchItem, WatchOptions};
use ringfence_client_fake::{FakeCluster, Node, builder, client, cluster, no_leader};

use crate::patience::until;

/// Longer than any test, so that a regular renewal or expiry can't be mistaken for the client's
/// reaction.
const TTL: Duration = Duration::from_secs(36_000);

fn first_cluster() -> (Arc<FakeCluster>, Vec<Node>) {
    let (first, nodes) = cluster();
    first.identify(1, 1);
    (first, nodes)
}

/// Another cluster, led by member 1.
fn other_cluster(name: u64) -> Arc<FakeCluster> {
    let other = Arc::new(FakeCluster::default());
    other.identify(name, 2);
    other.lead(1);
    other
}

fn replace_all(nodes: &mut [Node], other: &Arc<FakeCluster>) {
    nodes.iter_mut().for_each(Node::kill);
    nodes[0].replace(other);
}

#[tokio::test]
async fn a_wrongly_founded_cluster_neither_ends_a_lock_nor_acknowledges_a_write() {
    for first_call in ["renew", "write", "release", "claim"] {
        let (own, mut nodes) = first_cluster();
        let client = client(&nodes).await;
        let session = client.open_session(Default::default()).await.unwrap();
        let guard = client.lock("l").session(&session).acquire().await.unwrap();
        // Member 1 now belongs to a new cluster, but the client still believes that its leader is
        // at that address.
        nodes[0].replace(&other_cluster(1));
        // The other members refuse at first, so the client also tries member 1 over a new
        // connection.
        for (node, call) in
            nodes[1..].iter().flat_map(|node| ["renew", "put", "release", "acquire"].map(|call| (node, call)))
        {
            node.faults(call, [no_leader(), no_leader()]);
        }
        match first_call {
            "renew" => session.renew().await.unwrap(),
            "write" => {
                session.kv().put("k", "v").await.unwrap();
                assert!(own.get(b"k").is_some());
            }
            "release" => {
                guard.release().await.unwrap();
                assert!(own.queue(b"l").is_empty());
            }
            _ => {
                let second = client.lock("m").session(&session).acquire().await.unwrap();
                assert_eq!(own.queue(b"m")[0].token, second.token());
            }
        }
        session.renew().await.unwrap();
        assert_eq!(client.cluster_changes(), 0, "{first_call}");
    }
}

#[tokio::test]
async fn a_client_stays_with_members_that_have_no_leader() {
    let (_own, mut nodes) = first_cluster();
    let client = builder(&nodes).retry(RetryPolicy { attempts_max: 9, ..Default::default() }).build().unwrap();
    client.cluster().members().await.unwrap();
    nodes[0].replace(&other_cluster(1));
    nodes[1].faults("range", std::iter::repeat_n(no_leader(), 100));
    nodes[2].kill();
    assert!(client.kv().get("k").await.is_err_and(|error| error.is_transient()));
    assert_eq!(client.cluster_changes(), 0);
}

#[tokio::test]
async fn a_holder_keeps_the_locks_that_a_restore_has_kept_and_loses_the_others_at_once() {
    for name in [1, 2] {
        let (_own, mut nodes) = first_cluster();
        let client = client(&nodes).await;
        let kept = client.lock("kept").ttl(TTL).acquire().await.unwrap();
        let restored = other_cluster(name);
        restored.open_as(kept.session().id(), 1);
        restored.claim(&Bytes::from("kept"), kept.session().id(), &Bytes::new(), &Bytes::new()).unwrap();
        let later = client.lock("later").ttl(TTL).acquire().await.unwrap();
        replace_all(&mut nodes, &restored);
        assert!(matches!(later.lost().await, Loss::Expired | Loss::Revoked));
        kept.session().renew().await.unwrap();
        assert_eq!(client.cluster_changes(), 1);
        kept.release().await.unwrap();
    }
}

#[tokio::test]
async fn waiters_and_watches_continue_in_a_new_cluster() {
    let (own, mut nodes) = first_cluster();
    let client = client(&nodes).await;
    client.kv().put("k", "old").await.unwrap();
    let mut state = client.watch(WatchOptions::key("k").snapshot()).await.unwrap();
    state.next().await.unwrap().unwrap();
    let mut changes = client.watch(WatchOptions::key("k")).await.unwrap();
    let _holder = client.lock("l").ttl(TTL).acquire().await.unwrap();
    let waiter = tokio::spawn(client.lock("l").ttl(TTL).acquire());
    until(&own, |own| own.queue(b"l").len() >= 2).await;
    let wiped = other_cluster(1);
    wiped.put(&Bytes::from("k"), &Bytes::from("new"), None);
    // Use up the first session ids, so that the fake clusters don't pick the same ids. Two real
    // clusters never would.
    (0..9).for_each(|_| drop(wiped.close(wiped.open(1))));
    replace_all(&mut nodes, &wiped);
    let guard = waiter.await.unwrap().unwrap();
    assert_eq!(wiped.queue(b"l")[0].token, guard.token());
    let item = state.next().await.unwrap().unwrap();
    assert!(matches!(&item, WatchItem::Snapshot { first: true, kvs, .. } if kvs[0].value == "new"), "{item:?}");
    assert!(matches!(changes.next().await, Some(Err(Error::Compacted { .. }))));
    client.kv().put("k", "newer").await.unwrap();
}

#[tokio::test]
async fn a_stray_endpoint_never_takes_over() {
    let (_own, mut nodes) = first_cluster();
    let mut stray = Node::start(1, &other_cluster(2));
    stray.kill();
    let endpoints = [nodes[0].address, stray.address].map(|address| address.to_string());
    let client = Client::builder(endpoints).retry(RetryPolicy { attempts_max: 9, ..Default::default() });
    let client = client.build().unwrap();
    client.cluster().members().await.unwrap();
    stray.restart();
    nodes.iter_mut().for_each(Node::kill);
    assert!(client.kv().get("k").await.is_err_and(|error| error.is_transient()));
    assert!(client.kv().put("k", "v").await.is_err());
    assert_eq!((client.cluster_changes(), stray.calls("put")), (0, 0));
}

#[tokio::test]
async fn a_new_client_leaves_a_leftover_member_for_the_cluster_that_has_a_leader() {
    for name in [1, 2] {
        let old = Arc::new(FakeCluster::default());
        old.identify(1, 1);
        let new = other_cluster(name);
        let mut nodes = [Node::start(3, &old), Node::start(1, &new)];
        nodes[0].faults("open", std::iter::repeat_n(no_leader(), 1000));
        nodes[1].kill();
        let endpoints = nodes.each_ref().map(|node| node.address.to_string());
        let client = Client::builder(endpoints).retry(RetryPolicy { attempts_max: 9, ..Default::default() });
        let client = client.build().unwrap();
        assert!(client.kv().put("k", "v").await.is_err() && nodes[0].calls("open") > 0);
        nodes[1].restart();
        client.kv().put("k", "v").await.unwrap();
        assert!(new.get(b"k").is_some());
        assert_eq!(client.cluster_changes(), 0);
    }
}
