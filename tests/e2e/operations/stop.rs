//! On SIGTERM a server ends its clients' streams cleanly, exits with code 0, and loses nothing. A
//! second signal ends it at once.

use ringfence_client::{SessionOptions, WatchItem, WatchOptions};
use ringfence_harness::{
    TestCluster,
    raw::{bytes, text},
    wait::{PATIENCE, within},
};
use ringfence_proto::v1::{watch_response::Response, *};
use rustix::process::Signal;

use crate::faults::abuse::watch;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_with_open_streams_stops_and_keeps_its_data() {
    let (cluster, mut node) = TestCluster::single().await;
    node.put("k", "v").await.unwrap();
    let session_id = node.open(86_400_000).await.unwrap();
    let held = node.try_lock("l", session_id).await.unwrap();
    let other = node.open(86_400_000).await.unwrap();

    // Open one of each kind of long-running call: a watch, an election observer, a renewal stream
    // and a lock wait.
    let (_requests, mut responses) = watch(&mut cluster.raw(1), "").await;
    let observe = ElectionObserveRequest { name: bytes("e") };
    let mut observed = node.election.observe(observe).await.unwrap().into_inner();
    within("the first observation", observed.message()).await.unwrap().unwrap();
    let (renew, receiver) = tokio::sync::mpsc::channel(1);
    renew.send(SessionRenewRequest { session_ids: vec![session_id], request: 1 }).await.unwrap();
    let receiver = tokio_stream::wrappers::ReceiverStream::new(receiver);
    let mut renewed = node.session.renew(receiver).await.unwrap().into_inner();
    within("a renewal", renewed.message()).await.unwrap().unwrap();
    let mut lock = node.lock.clone();
    let acquire = LockAcquireRequest { name: bytes("l"), session_id: other, ..Default::default() };
    let waiting = tokio::spawn(async move { lock.acquire(acquire).await });

    // The product promises to stop within 5 s. The bound here only detects a hang.
    cluster.node(1).stop().await.unwrap();
    assert_eq!(cluster.node(1).exit_code(), Some(0), "{}", cluster.node(1).log_tail(20));
    let last = loop {
        match within("the watch's good-bye", responses.message()).await {
            Ok(Some(message)) => {
                if let Some(Response::Canceled(canceled)) = message.response {
                    break canceled;
                }
            }
            other => panic!("the watch ended without a good-bye: {other:?}"),
        }
    };
    assert_eq!(last.reason(), watch_canceled::Reason::Unavailable, "{last:?}");
    within("the observer's end", async { while let Ok(Some(_)) = observed.message().await {} }).await;
    within("the renewals' end", async { while let Ok(Some(_)) = renewed.message().await {} }).await;
    within("the wait's end", waiting).await.unwrap().unwrap_err();

    cluster.revive(1).await;
    let mut node = cluster.raw(1);
    assert_eq!(node.get("k").await.unwrap().as_deref(), Some("v"));
    assert!(node.owns("l", held.token).await.unwrap(), "a restart costs nobody his lock");
    assert_eq!(node.versions("k").await.unwrap()[0].revision, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_a_server_that_stops_go_on_elsewhere() {
    let (cluster, client) = TestCluster::with_client(3).await;
    let session = client.open_session(SessionOptions::new().ttl(std::time::Duration::from_secs(60))).await.unwrap();
    let guard = client.lock("l").session(&session).acquire().await.unwrap();
    let mut watcher = client.watch(WatchOptions::prefix("w/")).await.unwrap();
    for id in cluster.ids() {
        cluster.node(id).stop().await.unwrap();
        assert_eq!(cluster.node(id).exit_code(), Some(0), "{}", cluster.node(id).log_tail(20));
        session.kv().put("w/k", id.to_string()).await.unwrap();
        let item = within("the event", watcher.next()).await.unwrap().unwrap();
        let WatchItem::Events(events) = item else { panic!("{item:?}") };
        assert_eq!(text(&events[0].kv.value), id.to_string());
        assert!(guard.is_valid());
        cluster.revive(id).await;
    }
    guard.release().await.unwrap();
    session.close().await.unwrap();
    cluster.settle().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_signal_ends_a_server_at_once() {
    let cluster = TestCluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.raw(leader).put("k", "v").await.unwrap();
    // No member can take over the leadership, so a graceful stop takes a while.
    for id in cluster.others(leader) {
        cluster.node(id).pause().await.unwrap();
    }
    // Both signals are pending when the process resumes, so the graceful stop can't finish before
    // the second signal arrives.
    let node = cluster.node(leader);
    node.pause().await.unwrap();
    let process = node.process().unwrap();
    for signal in [Signal::TERM, Signal::INT] {
        assert!(process.signal(signal).unwrap());
    }
    node.resume().await.unwrap();
    node.ended(PATIENCE).await.unwrap();
    assert_eq!(node.exit_code(), Some(1), "{}", node.log_tail(20));
    for id in cluster.others(leader) {
        cluster.node(id).resume().await.unwrap();
    }
    cluster.revive(leader).await;
    assert_eq!(cluster.raw(leader).get("k").await.unwrap().as_deref(), Some("v"));
}

#[tokio::test]
async fn an_interrupt_is_a_stop() {
    let cluster = TestCluster::start(1).await;
    assert!(cluster.node(1).process().unwrap().signal(Signal::INT).unwrap());
    cluster.node(1).ended(PATIENCE).await.unwrap();
    assert_eq!(cluster.node(1).exit_code(), Some(0), "{}", cluster.node(1).log_tail(20));
}
