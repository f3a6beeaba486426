//! Watches through etcd's API, checking each field of the responses that etcd's clients use.

use std::collections::VecDeque;

use ringfence_etcd::proto::{
    etcdserverpb::{
        CompactionRequest, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest, WatchCancelRequest,
        WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse, kv_client::KvClient,
        request_op::Request as Op, watch_client::WatchClient, watch_create_request::FilterType,
        watch_request::RequestUnion,
    },
    mvccpb::event::EventType,
};
use ringfence_harness::{
    TestCluster,
    raw::{bytes, text},
    wait::{until, within},
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Streaming, transport::Channel};

use crate::common::with_header;

/// A cluster, and one stream of watches.
struct Stream {
    cluster: TestCluster,
    kv: KvClient<Channel>,
    requests: mpsc::UnboundedSender<WatchRequest>,
    responses: Streaming<WatchResponse>,
    /// Responses for other watches that arrived while a watch was being created.
    early: VecDeque<WatchResponse>,
}

impl Stream {
    async fn open() -> Self {
        Self::on(TestCluster::start(1).await, 1).await
    }

    async fn on(cluster: TestCluster, member: u64) -> Self {
        let channel = cluster.raw(member).channel;
        let (requests, receiver) = mpsc::unbounded_channel();
        // Accept messages of any size, as etcd's own clients do.
        let mut client = WatchClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
        let opened = client.watch(UnboundedReceiverStream::new(receiver));
        let responses = within("a stream", opened).await.unwrap().into_inner();
        Self { cluster, kv: KvClient::new(channel), requests, responses, early: VecDeque::new() }
    }

    fn ask(&self, request: RequestUnion) {
        self.requests.send(WatchRequest { request_union: Some(request) }).unwrap();
    }

    async fn next(&mut self) -> WatchResponse {
        match self.early.pop_front() {
            Some(early) => early,
            None => self.receive().await,
        }
    }

    async fn receive(&mut self) -> WatchResponse {
        let response = within("an answer", self.responses.message()).await.unwrap().unwrap();
        assert!(response.header.is_some_and(|header| header.revision > 0), "{response:?}");
        response
    }

    async fn create(&mut self, create: WatchCreateRequest) -> WatchResponse {
        self.ask(RequestUnion::CreateRequest(create));
        loop {
            let response = self.receive().await;
            if response.created {
                assert!(response.events.is_empty(), "{response:?}");
                return response;
            }
            self.early.push_back(response);
        }
    }

    async fn put(&mut self, key: &str, value: Vec<u8>) -> i64 {
        let put = PutRequest { key: bytes(key), value: value.into(), ..PutRequest::default() };
        self.kv.put(put).await.unwrap().into_inner().header.unwrap().revision
    }
}

/// Builds a request to watch all keys that begin with `w/`, from `start_revision` on.
fn all(start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest { key: bytes("w/"), range_end: bytes("w0"), start_revision, ..WatchCreateRequest::default() }
}

/// Returns each event's type and key, and the length of its previous value.
fn reported(response: &WatchResponse) -> Vec<(EventType, String, Option<usize>)> {
    let events = response.events.iter().map(|event| {
        let before = event.prev_kv.as_ref().map(|prev| prev.value.len());
        (event.r#type(), text(&event.kv.as_ref().unwrap().key), before)
    });
    events.collect()
}

#[tokio::test]
async fn watches_have_ids_and_are_refused_and_cancelled_with_reasons() {
    let mut stream = Stream::open().await;
    assert_eq!(stream.create(all(0)).await.watch_id, 0);
    assert_eq!(stream.create(all(0)).await.watch_id, 1);
    assert_eq!(stream.create(WatchCreateRequest { watch_id: 2, ..all(0) }).await.watch_id, 2);
    assert_eq!(stream.create(all(0)).await.watch_id, 3, "the server picks the next free id");
    let refusals = [
        (WatchCreateRequest { watch_id: 2, ..all(0) }, "mvcc: duplicate watch ID provided on the WatchStream"),
        (WatchCreateRequest { range_end: bytes("a"), ..all(0) }, "mvcc: watcher range is empty"),
        (all(-1), "etcdserver: mvcc: required revision has been compacted"),
    ];
    for (create, reason) in refusals {
        let refused = stream.create(create).await;
        assert_eq!((refused.watch_id, refused.canceled, &refused.cancel_reason[..]), (-1, true, reason));
    }
    // Cancelling an unknown watch gets no response.
    for watch_id in [7, 2] {
        stream.ask(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }));
    }
    let canceled = stream.next().await;
    assert_eq!((canceled.watch_id, canceled.canceled, canceled.created), (2, true, false));
}

#[tokio::test]
async fn events_carry_previous_values_and_progress_follows_all_events() {
    let mut stream = Stream::open().await;
    let first = stream.put("w/a", vec![0; 3]).await;
    stream.create(WatchCreateRequest { prev_kv: true, ..all(first) }).await;
    let filters = vec![FilterType::Noput.into()];
    stream.create(WatchCreateRequest { filters, ..all(first) }).await;
    stream.create(all(first + 2)).await;
    assert_eq!(reported(&stream.next().await), [(EventType::Put, "w/a".into(), None)]);
    stream.ask(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    // The third watch starts at a future revision, so the progress request can't be answered before
    // more is written.
    let delete = DeleteRangeRequest { key: bytes("w/a"), ..DeleteRangeRequest::default() };
    stream.kv.delete_range(delete).await.unwrap();
    let deletion = (EventType::Delete, "w/a".to_owned());
    let mut seen = Vec::new();
    let progress = loop {
        let response = stream.next().await;
        if response.events.is_empty() {
            break response;
        }
        assert_eq!(response.header.unwrap().revision, first + 1, "all events up to this revision were delivered");
        seen.extend(
            reported(&response).into_iter().map(|(kind, key, before)| (response.watch_id, (kind, key), before)),
        );
    };
    seen.sort_by_key(|(id, ..)| *id);
    assert_eq!(seen, [(0, deletion.clone(), Some(3)), (1, deletion, None)]);
    assert_eq!((progress.watch_id, progress.header.unwrap().revision), (-1, first + 1));
}

#[tokio::test]
async fn a_watch_from_the_compacted_revision_gets_all_its_events() {
    let mut stream = Stream::open().await;
    let first = stream.put("w/gone", vec![1]).await;
    let delete = DeleteRangeRequest { key: bytes("w/gone"), ..DeleteRangeRequest::default() };
    let put = PutRequest { key: bytes("w/new"), ..PutRequest::default() };
    let ops = [Op::RequestDeleteRange(delete), Op::RequestPut(put)];
    let success = ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect();
    let txn = TxnRequest { success, ..TxnRequest::default() };
    let compacted = stream.kv.txn(txn).await.unwrap().into_inner().header.unwrap().revision;
    stream.put("w/new", vec![2]).await;
    let compact = CompactionRequest { revision: compacted, physical: false };
    stream.kv.compact(compact).await.unwrap();

    stream.create(all(compacted)).await;
    let (put, gone) = ((EventType::Put, "w/new".to_owned(), None), (EventType::Delete, "w/gone".to_owned(), None));
    assert_eq!(reported(&stream.next().await), [put.clone(), gone]);
    assert_eq!(reported(&stream.next().await), [put]);
    stream.create(all(first)).await;
    let canceled = stream.next().await;
    assert_eq!((canceled.watch_id, canceled.canceled, canceled.compact_revision), (1, true, compacted));
}

#[tokio::test]
async fn a_large_revision_comes_whole_unless_fragments_are_wanted() {
    let mut stream = Stream::open().await;
    for key in 0..6 {
        stream.put(&format!("w/{key}"), vec![0; 1 << 20]).await;
    }
    let delete = DeleteRangeRequest { key: bytes("w/"), range_end: bytes("w0"), ..DeleteRangeRequest::default() };
    let deleted = stream.kv.delete_range(delete).await.unwrap().into_inner().header.unwrap().revision;
    for fragment in [false, true] {
        stream.create(WatchCreateRequest { prev_kv: true, fragment, ..all(deleted) }).await;
        let mut events = Vec::new();
        let mut messages = 0;
        loop {
            let response = stream.next().await;
            messages += 1;
            events.extend(reported(&response));
            if !response.fragment {
                break;
            }
        }
        let expected = (0..6).map(|key| (EventType::Delete, format!("w/{key}"), Some(1 << 20)));
        assert_eq!(events, expected.collect::<Vec<_>>());
        assert_eq!(messages, if fragment { 6 } else { 1 });
    }
}

#[tokio::test]
async fn a_client_that_needs_a_leader_is_told_when_there_is_none() {
    let cluster = TestCluster::start(3).await;
    // A leader that loses its followers is the last member to notice that the cluster has no
    // leader.
    let leader = cluster.leader().await;
    let mut client = WatchClient::new(cluster.raw(leader).channel);
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(all(0))) };
    let (requests, receiver) = mpsc::unbounded_channel();
    requests.send(create).unwrap();
    let request = with_header("hasleader", "true", UnboundedReceiverStream::new(receiver));
    let mut responses = within("a stream", client.watch(request)).await.unwrap().into_inner();
    assert!(within("the watch", responses.message()).await.unwrap().unwrap().created);
    cluster.kill(cluster.others(leader)).await;
    let reported = within("the end of the watch", responses.message()).await.unwrap_err();
    assert_eq!((reported.code(), reported.message()), (tonic::Code::Unavailable, "etcdserver: no leader"));
}

#[tokio::test]
async fn a_member_with_an_empty_disk_cancels_no_watch() {
    let cluster = TestCluster::prepare(ringfence_cluster::Cluster::builder().nodes(3));
    cluster.node(1).spawn().unwrap();
    until("the member to answer", async || cluster.raw(1).status().await).await;
    let mut client = WatchClient::new(cluster.raw(1).channel);
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(all(5))) };
    let mut responses = within("a stream", client.watch(tokio_stream::iter([create]))).await.unwrap().into_inner();
    let reported = within("the end of the stream", responses.message()).await.unwrap_err();
    assert_eq!(reported.code(), tonic::Code::Unavailable);
    assert_ne!(reported.message(), "etcdserver: no leader", "Go's client would give the watch up");
}

#[tokio::test]
async fn a_standbys_watch_resumes_across_a_compaction_unless_it_has_missed_a_change() {
    let mut stream = Stream::open().await;
    let lease = stream.cluster.raw(1).open(3_600_000).await.unwrap().cast_signed();
    let leased = |key| PutRequest { key: bytes(key), lease, ..PutRequest::default() };
    stream.kv.put(leased("owner")).await.unwrap();
    stream.kv.put(leased("changed")).await.unwrap();
    let start_revision = stream.put("other", vec![1]).await;
    stream.kv.put(leased("changed")).await.unwrap();
    let revision = stream.put("other", vec![2]).await;
    stream.kv.compact(CompactionRequest { revision, physical: false }).await.unwrap();
    stream.kv.delete_range(DeleteRangeRequest { key: bytes("owner"), ..Default::default() }).await.unwrap();

    let one = |key| WatchCreateRequest { key: bytes(key), start_revision, ..WatchCreateRequest::default() };
    stream.create(one("owner")).await;
    assert_eq!(reported(&stream.next().await), [(EventType::Delete, "owner".to_owned(), None)]);
    for key in ["changed", "absent"] {
        stream.create(one(key)).await;
        assert_eq!(stream.next().await.compact_revision, revision, "{key}");
    }
}

#[tokio::test]
async fn a_watch_outlasts_an_outage_that_sends_the_go_client_to_another_member() {
    let mut stream = Stream::on(TestCluster::start(3).await, 1).await;
    until("a write", async || stream.cluster.raw(1).put("k", "v").await).await;
    stream.create(all(0)).await;
    let endpoint = Channel::from_shared(stream.cluster.node(1).endpoint()).unwrap();
    let mut go = WatchClient::new(endpoint.user_agent("grpc-go/1.71.1").unwrap().connect_lazy());
    let request = with_header("client-api-version", "3.6", tokio_stream::pending::<WatchRequest>());
    let mut responses = within("a stream", go.watch(request)).await.unwrap().into_inner();

    for id in [2, 3] {
        stream.cluster.node(id).pause().await.unwrap();
    }
    let ended = within("the end of Go's stream", responses.message()).await.unwrap_err();
    assert_eq!(ended.message(), "etcdserver: unhealthy cluster");
    assert!(!stream.create(WatchCreateRequest { key: bytes("k"), ..Default::default() }).await.canceled);
    for id in [2, 3] {
        stream.cluster.node(id).resume().await.unwrap();
    }
    until("a write", async || stream.cluster.raw(1).put("w/a", "v").await).await;
    assert_eq!(reported(&stream.next().await)[0], (EventType::Put, "w/a".into(), None));
}
