//! Clients that stop reading, while their large messages would exceed the member's budget.

use std::time::Duration;

use futures::{future::join_all, stream::FuturesUnordered};
use ringfence_etcd::proto::etcdserverpb::{self as etcd, watch_request::RequestUnion};
use ringfence_harness::{
    TestCluster, http,
    raw::{Raw, bytes},
    wait::{poll, within},
};
use ringfence_proto::v1::{watch_request::Request, watch_response::Response, *};
use tokio::time::timeout;
use tokio_stream::{Stream, StreamExt};
use tonic::{Streaming, transport::Channel};

/// Their messages take 200 MB, and the budget has 128 MiB.
const STALLED: usize = 140;
const VALUE_BYTES: usize = 1_400_000;

/// A connection on which the server can send only a little of each message ahead.
async fn narrow(cluster: &TestCluster) -> Channel {
    let endpoint = Channel::from_shared(cluster.node(1).endpoint()).unwrap();
    endpoint.initial_stream_window_size(64 << 10).initial_connection_window_size(64 << 20).connect().await.unwrap()
}

fn one_request<T>(request: T) -> impl Stream<Item = T> {
    tokio_stream::once(request).chain(tokio_stream::pending())
}

async fn native(channel: &Channel, key: &str) -> Streaming<WatchResponse> {
    let create = WatchCreate { watch_id: 1, key: bytes(key), progress_interval_ms: 3_600_000, ..Default::default() };
    let requests = one_request(WatchRequest { request: Some(Request::Create(create)) });
    let mut responses = Raw::on(channel.clone()).watch.watch(requests).await.unwrap().into_inner();
    assert!(matches!(responses.message().await.unwrap().unwrap().response, Some(Response::Created(_))));
    responses
}

async fn of_etcd(channel: &Channel, key: &str) -> Streaming<etcd::WatchResponse> {
    let create = etcd::WatchCreateRequest { key: bytes(key), ..Default::default() };
    let requests = one_request(etcd::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    let mut client = etcd::watch_client::WatchClient::new(channel.clone());
    let mut responses = client.watch(requests).await.unwrap().into_inner();
    assert!(responses.message().await.unwrap().unwrap().created);
    responses
}

/// The length of the value in the next event, or `None` if the stream fails.
async fn next_length(responses: &mut Streaming<WatchResponse>) -> Option<usize> {
    match responses.message().await.ok()?.unwrap().response {
        Some(Response::Events(batch)) => Some(batch.events[0].kv.as_ref().unwrap().value.len()),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn stalled_watchers_give_way_to_one_that_reads() {
    let cluster = TestCluster::of(TestCluster::steady(1).http()).await;
    cluster.level().await;
    let mut node = cluster.raw(1);
    let (mut natives, mut etcds) = (Vec::new(), Vec::new());
    for _ in 0..STALLED / 2 {
        let channel = narrow(&cluster).await;
        natives.push(native(&channel, "large").await);
        etcds.push(of_etcd(&channel, "large").await);
    }
    let mut reader = native(&node.channel, "other").await;
    node.put("large", &"v".repeat(VALUE_BYTES)).await.unwrap();
    for length in [1, VALUE_BYTES] {
        node.put("other", &"v".repeat(length)).await.unwrap();
        assert_eq!(within("the reader's event", next_length(&mut reader)).await, Some(length));
    }
    let address = cluster.node(1).http_address().unwrap();
    let metrics = async || http::ask(address, "GET", "/metrics").await.unwrap().body;
    let counter = "\nringfence_watch_streams_aborted_total ";
    poll("an aborted stream", metrics, |text| text.contains(counter) && !text.contains(&format!("{counter}0\n"))).await;

    // Each stream now gets the whole event or an error, but never an end that looks regular.
    let natives = join_all(natives.iter_mut().map(next_length));
    let etcds = join_all(etcds.iter_mut().map(async |responses: &mut Streaming<etcd::WatchResponse>| {
        Some(responses.message().await.ok()?.unwrap().events[0].kv.as_ref().unwrap().value.len())
    }));
    let (natives, etcds) = within("the stalled streams", async { tokio::join!(natives, etcds) }).await;
    let lengths = [natives, etcds].concat();
    assert!(lengths.contains(&None), "no stream was aborted");
    assert!(lengths.iter().flatten().all(|length| *length == VALUE_BYTES), "{lengths:?}");
}

#[tokio::test]
async fn a_client_with_many_unread_lists_leaves_memory_for_others_and_loses_none() {
    let (cluster, mut node) = TestCluster::single().await;
    cluster.level().await;
    node.put("large", &"v".repeat(VALUE_BYTES)).await.unwrap();
    let frozen = etcd::kv_client::KvClient::new(narrow(&cluster).await);
    let range = || etcd::RangeRequest { key: bytes("large"), ..Default::default() };
    let list = async |_| frozen.clone().range_stream(range()).await.unwrap().into_inner();
    // They would take 84 MB, and the budget has 64 MiB.
    let mut lists: FuturesUnordered<_> = (0..60).map(list).collect();
    let mut unread = vec![within("the first list", lists.next()).await.unwrap()];
    while let Ok(Some(list)) = timeout(Duration::from_secs(1), lists.next()).await {
        unread.push(list);
    }
    assert!(unread.len() * VALUE_BYTES <= 16 << 20, "one connection holds {} answers", unread.len());
    assert_eq!(node.get("large").await.unwrap().unwrap().len(), VALUE_BYTES);

    let mut lists = tokio_stream::iter(unread).chain(lists);
    while let Some(mut list) = within("a list", lists.next()).await {
        let part = within("its keys", list.message()).await.unwrap().unwrap();
        assert_eq!(part.range_response.unwrap().kvs[0].value.len(), VALUE_BYTES);
    }
}
