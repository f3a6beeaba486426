//! Tests the watch stream over raw gRPC. Covers watches that start now, in the past or with a
//! snapshot, several watches on one stream, filters, progress reports, and the errors that end a
//! watch.

use std::time::Duration;

use futures::future::join_all;
use ringfence_client::{Client, WatchItem, WatchOptions};
use ringfence_harness::{
    TestCluster,
    raw::{Raw, bytes, put, refusal, text, then_put},
    wait::within,
};
use ringfence_proto::v1::{watch_request::Request, watch_response::Response, *};
use tokio::{sync::mpsc::Sender, time::timeout};
use tonic::{Code, Streaming};

/// One stream of watches.
struct Stream {
    requests: Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl Stream {
    async fn open(node: &mut Raw) -> Self {
        let (requests, receiver) = tokio::sync::mpsc::channel(16);
        let receiver = tokio_stream::wrappers::ReceiverStream::new(receiver);
        let responses = node.watch.watch(receiver).await.unwrap().into_inner();
        Self { requests, responses }
    }

    /// Opens a stream with one watch, and waits until that is created.
    async fn with(node: &mut Raw, create: WatchCreate) -> Self {
        let (mut stream, watch_id) = (Self::open(node).await, create.watch_id);
        stream.send(Request::Create(create)).await;
        stream.created(watch_id).await;
        stream
    }

    async fn send(&self, request: Request) {
        self.requests.send(WatchRequest { request: Some(request) }).await.unwrap();
    }

    async fn create(&self, watch_id: u64, prefix: &str, start_revision: u64) {
        self.send(Request::Create(watch(watch_id, prefix, start_revision))).await;
    }

    /// Returns the next message that isn't a progress report.
    async fn next(&mut self) -> (u64, Response) {
        loop {
            let (id, response) = self.any().await;
            if !matches!(response, Response::Progress(_)) {
                return (id, response);
            }
        }
    }

    async fn any(&mut self) -> (u64, Response) {
        let message = within("a message of the watch", self.responses.message()).await.unwrap().unwrap();
        (message.watch_id, message.response.unwrap())
    }

    async fn created(&mut self, watch_id: u64) -> u64 {
        match self.next().await {
            (id, Response::Created(created)) if id == watch_id => created.start_revision,
            other => panic!("{other:?}"),
        }
    }

    /// Reads `count` events of one watch, each as revision, key and value (`None` for a deletion).
    async fn events(&mut self, watch_id: u64, count: usize) -> Vec<(u64, String, Option<String>)> {
        let mut events = Vec::new();
        while events.len() < count {
            match self.next().await {
                (id, Response::Events(batch)) if id == watch_id => events.extend(batch.events.iter().map(reported)),
                other => panic!("{other:?}"),
            }
        }
        events
    }

    async fn canceled(&mut self, watch_id: u64) -> WatchCanceled {
        match self.next().await {
            (id, Response::Canceled(canceled)) if id == watch_id => canceled,
            other => panic!("{other:?}"),
        }
    }
}

fn watch(watch_id: u64, prefix: &str, start_revision: u64) -> WatchCreate {
    WatchCreate { watch_id, key: bytes(prefix), prefix: true, start_revision, ..Default::default() }
}

fn reported(event: &Event) -> (u64, String, Option<String>) {
    let kv = event.kv.as_ref().unwrap();
    let value = (event.kind() == event::Kind::Put).then(|| text(&kv.value));
    (kv.mod_revision, text(&kv.key), value)
}

fn change(revision: u64, key: &str, value: &str) -> (u64, String, Option<String>) {
    (revision, key.to_owned(), Some(value.to_owned()))
}

async fn delete(node: &mut Raw, key: &str) {
    node.kv.delete(DeleteRequest { key: bytes(key), ..Default::default() }).await.unwrap();
}

#[tokio::test]
async fn from_now_and_from_the_past() {
    let (_cluster, mut node) = TestCluster::single().await;
    for (key, value) in [("w/a", "1"), ("other", "2"), ("w/b", "3")] {
        node.put(key, value).await.unwrap();
    }
    let mut stream = Stream::open(&mut node).await;
    stream.create(1, "w/", 0).await;
    assert_eq!(stream.created(1).await, 5);
    node.put("w/c", "4").await.unwrap();
    delete(&mut node, "w/a").await;
    assert_eq!(stream.events(1, 2).await, [change(5, "w/c", "4"), (6, "w/a".into(), None)]);

    stream.create(2, "w/", 1).await;
    stream.created(2).await;
    let all = stream.events(2, 4).await;
    assert_eq!(all, [change(2, "w/a", "1"), change(4, "w/b", "3"), change(5, "w/c", "4"), (6, "w/a".into(), None)]);

    // A watch may start at a future revision. It gets no events until that revision is reached.
    let mut later = Stream::with(&mut node, watch(7, "w/", 9)).await;
    for value in ["6", "7", "8"] {
        node.put("w/d", value).await.unwrap();
    }
    assert_eq!(later.events(7, 1).await, [change(9, "w/d", "8")]);
}

#[tokio::test]
async fn a_revision_is_never_split() {
    let (_cluster, mut node) = TestCluster::single().await;
    let mut stream = Stream::with(&mut node, watch(1, "w/", 0)).await;
    let op = |index: usize| TxnOp { op: Some(txn_op::Op::Put(put(&format!("w/{index:03}"), "x"))) };
    let then = (0..100).map(op).collect();
    node.kv.txn(TxnRequest { then, ..Default::default() }).await.unwrap();
    let (_, Response::Events(batch)) = stream.next().await else { panic!("no events") };
    assert_eq!(batch.events.len(), 100);
    assert!(batch.events.iter().all(|event| reported(event).0 == 2));
}

#[tokio::test]
async fn a_snapshot_and_what_follows_it() {
    let (_cluster, mut node) = TestCluster::single().await;
    for (key, value) in [("w/a", "1"), ("w/a", "2"), ("w/b", "3"), ("x", "4")] {
        node.put(key, value).await.unwrap();
    }
    node.kv.compact(CompactRequest { revision: 5 }).await.unwrap();
    let mut stream = Stream::with(&mut node, WatchCreate { snapshot: true, ..watch(1, "w/", 0) }).await;
    let mut kvs = Vec::new();
    let revision = loop {
        let (_, Response::Snapshot(part)) = stream.next().await else { panic!("no snapshot") };
        kvs.extend(part.kvs.iter().map(|kv| (text(&kv.key), text(&kv.value))));
        if part.complete {
            break part.revision;
        }
    };
    assert_eq!(revision, 5);
    assert_eq!(kvs, [("w/a".to_owned(), "2".to_owned()), ("w/b".into(), "3".into())]);
    node.put("w/c", "5").await.unwrap();
    assert_eq!(stream.events(1, 1).await, [change(6, "w/c", "5")]);
}

#[tokio::test]
async fn filters_and_previous_versions() {
    let (_cluster, mut node) = TestCluster::single().await;
    let mut stream = Stream::with(&mut node, WatchCreate { no_put: true, prev_kv: true, ..watch(1, "w/", 0) }).await;
    node.put("w/a", "1").await.unwrap();
    delete(&mut node, "w/a").await;
    let (1, Response::Events(batch)) = stream.next().await else { panic!("no events") };
    assert_eq!(reported(&batch.events[0]), (3, "w/a".into(), None));
    assert_eq!(text(&batch.events[0].prev_kv.as_ref().unwrap().value), "1");

    let mut puts = Stream::with(&mut node, WatchCreate { no_delete: true, ..watch(2, "w/", 1) }).await;
    node.put("w/a", "3").await.unwrap();
    assert_eq!(puts.events(2, 2).await, [change(2, "w/a", "1"), change(4, "w/a", "3")]);
}

#[tokio::test]
async fn progress_and_cancelling() {
    let (_cluster, mut node) = TestCluster::single().await;
    let mut stream = Stream::with(&mut node, watch(1, "w/", 0)).await;
    node.put("elsewhere", "x").await.unwrap();
    stream.send(Request::Progress(WatchProgressRequest {})).await;
    let (1, Response::Progress(progress)) = stream.any().await else { panic!("no progress") };
    assert_eq!(progress.revision, 2, "nothing happened up to here");

    // While nothing changes, the server also sends progress reports without being asked.
    stream.send(Request::Create(WatchCreate { progress_interval_ms: 100, ..watch(2, "w/", 0) })).await;
    stream.created(2).await;
    let (2, Response::Progress(progress)) = stream.any().await else { panic!("no progress") };
    assert_eq!(progress.revision, 2);

    stream.send(Request::Cancel(WatchCancel { watch_id: 1 })).await;
    assert_eq!(stream.canceled(1).await.reason(), watch_canceled::Reason::Requested);
    node.put("w/a", "2").await.unwrap();
    assert_eq!(stream.events(2, 1).await, [change(3, "w/a", "2")], "the other watch goes on");
}

#[tokio::test]
async fn a_watch_reports_why_it_cannot_run() {
    let (_cluster, mut node) = TestCluster::single().await;
    for value in ["1", "2", "3"] {
        node.put("w/a", value).await.unwrap();
    }
    node.kv.compact(CompactRequest { revision: 3 }).await.unwrap();
    let mut stream = Stream::open(&mut node).await;
    stream.create(1, "w/", 1).await;
    let canceled = loop {
        match stream.next().await {
            (1, Response::Canceled(canceled)) => break canceled,
            (1, Response::Created(_)) => {}
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(canceled.reason(), watch_canceled::Reason::Compacted);
    assert_eq!(canceled.compacted_revision, 3);
    // The stream stays open, and a watch from the oldest remaining revision works.
    stream.create(2, "w/", 4).await;
    stream.created(2).await;
    assert_eq!(stream.events(2, 1).await, [change(4, "w/a", "3")]);

    let invalid = [
        watch(0, "w/", 0),
        watch(2, "w/", 0),
        WatchCreate { range_end: bytes("a"), prefix: false, ..watch(3, "w/", 0) },
        WatchCreate { snapshot: true, ..watch(4, "w/", 1) },
        WatchCreate { progress_interval_ms: 1, ..watch(5, "w/", 0) },
    ];
    for create in invalid {
        let mut stream = Stream::with(&mut node, watch(2, "other/", 0)).await;
        let id = create.watch_id;
        stream.send(Request::Create(create)).await;
        let canceled = stream.canceled(id).await;
        assert_eq!(canceled.reason(), watch_canceled::Reason::Invalid, "{canceled:?}");
        assert!(!canceled.message.is_empty());
    }
    let mut stream = Stream::open(&mut node).await;
    stream.create(1, &"k".repeat(5 << 20), 0).await;
    let ended = within("the stream's end", stream.responses.message()).await;
    assert_eq!(refusal(ended), (Code::ResourceExhausted, "REQUEST_TOO_LARGE".into()));
}

#[tokio::test]
async fn every_member_sends_the_same_events() {
    let cluster = TestCluster::start(3).await;
    let mut expected = Vec::new();
    let mut streams = Vec::new();
    for id in cluster.ids() {
        streams.push(Stream::with(&mut cluster.raw(id), watch(1, "w/", 1)).await);
    }
    for (index, id) in cluster.ids().into_iter().cycle().take(9).enumerate() {
        let value = index.to_string();
        let header = cluster.raw(id).put("w/k", &value).await.unwrap().header.unwrap();
        expected.push(change(header.revision, "w/k", &value));
    }
    for mut stream in streams {
        assert_eq!(stream.events(1, 9).await, expected);
    }
}

/// Deletes 1500 keys of 3000 bytes in one revision and returns that revision. That revision's
/// events together exceed the 4 MiB that a client accepts in one message.
async fn delete_long_keys(node: &mut Raw) -> u64 {
    for first in (0..1500).step_by(100) {
        let key = |index: usize| format!("w/{index:0>2998}");
        let then = (first..first + 100).map(|index| then_put(put(&key(index), "x"))).collect();
        node.kv.txn(TxnRequest { then, ..Default::default() }).await.unwrap();
    }
    let all = DeleteRequest { key: bytes("w/"), prefix: true, ..Default::default() };
    let deleted = node.kv.delete(all).await.unwrap().into_inner();
    assert_eq!(deleted.deleted, 1500);
    deleted.header.unwrap().revision
}

#[tokio::test]
async fn a_large_revision_comes_in_parts_if_the_watch_accepts_parts() {
    let (_cluster, mut node) = TestCluster::single().await;
    let in_parts = WatchCreate { fragment: true, prev_kv: true, ..watch(1, "w/", 0) };
    let mut live = Stream::with(&mut node, WatchCreate { no_put: true, ..in_parts.clone() }).await;
    let revision = delete_long_keys(&mut node).await;
    let mut later = Stream::with(&mut node, WatchCreate { start_revision: revision, ..in_parts }).await;
    node.put("w/a", "after").await.unwrap();
    let mut reported = Vec::new();
    for stream in [&mut live, &mut later] {
        let mut events = Vec::new();
        loop {
            let (1, Response::Events(part)) = stream.any().await else { panic!("something else amid a revision") };
            assert!(part.events.iter().all(|event| event.kv.as_ref().unwrap().mod_revision == revision));
            events.extend(part.events);
            if !part.more {
                break;
            }
            // A progress report never names a revision whose events haven't all been delivered.
            stream.send(Request::Progress(WatchProgressRequest {})).await;
        }
        assert_eq!(events.len(), 1500);
        assert!(events.iter().all(|event| text(&event.prev_kv.as_ref().unwrap().value) == "x"));
        reported.push(events);
    }
    assert_eq!(reported[0], reported[1], "in the same order each time");
    assert_eq!(later.events(1, 1).await, [change(revision + 1, "w/a", "after")]);
}

#[tokio::test]
async fn a_watch_without_parts_learns_that_a_revision_is_too_large() {
    let (_cluster, mut node) = TestCluster::single().await;
    let deletions = WatchCreate { no_put: true, ..watch(1, "w/", 0) };
    let mut plain = Stream::with(&mut node, deletions.clone()).await;
    let mut with_snapshot = Stream::with(&mut node, WatchCreate { snapshot: true, ..deletions }).await;
    let empty =
        |response: Response| matches!(response, Response::Snapshot(part) if part.complete && part.kvs.is_empty());
    assert!(empty(with_snapshot.next().await.1));

    let revision = delete_long_keys(&mut node).await;
    let canceled = plain.canceled(1).await;
    assert_eq!(canceled.reason(), watch_canceled::Reason::Compacted);
    assert_eq!((canceled.next_revision, canceled.compacted_revision), (revision, revision));
    assert!(canceled.message.contains("fragment"), "{canceled:?}");
    assert!(empty(with_snapshot.next().await.1), "the snapshot shows the state after the deletion, not its events");

    // Both watches continue after that revision.
    plain.create(1, "w/", canceled.compacted_revision + 1).await;
    plain.created(1).await;
    node.put("w/a", "after").await.unwrap();
    delete(&mut node, "w/a").await;
    assert_eq!(plain.events(1, 1).await[0], change(revision + 1, "w/a", "after"));
    assert_eq!(with_snapshot.events(1, 1).await, [(revision + 2, "w/a".into(), None)]);
}

#[tokio::test]
async fn previous_versions_are_dropped_before_events_are() {
    let (_cluster, mut node) = TestCluster::single().await;
    let mut stream = Stream::with(&mut node, WatchCreate { prev_kv: true, ..watch(1, "w/", 3) }).await;
    let large = "x".repeat(1 << 20);
    for _ in 0..2 {
        let then = ["w/a", "w/b"].map(|key| then_put(put(key, &large))).into();
        node.kv.txn(TxnRequest { then, ..Default::default() }).await.unwrap();
    }
    let (1, Response::Events(whole)) = stream.next().await else { panic!("no events") };
    let former: Vec<_> = whole.events.iter().map(|event| event.prev_kv.is_some()).collect();
    assert_eq!(former, [true, false]);
}

/// Opens more watchers than the client has links for, so that some of them use gRPC.
#[tokio::test]
async fn our_client_delivers_large_revisions_whole() {
    let cluster = TestCluster::start(1).await;
    let client: Client = cluster.client().await;
    let mut watchers = Vec::new();
    for _ in 0..4 {
        watchers.push(client.watch(WatchOptions::prefix("w/").no_put().prev()).await.unwrap());
    }
    let revision = delete_long_keys(&mut cluster.raw(1)).await;
    for watcher in &mut watchers {
        let Some(Ok(WatchItem::Events(events))) = within("a revision", watcher.next()).await else {
            panic!("no events")
        };
        assert_eq!(events.len(), 1500);
        assert!(events.iter().all(|event| event.kv.mod_revision == revision && event.prev.is_some()));
        assert_eq!(watcher.next_revision(), revision + 1);
    }
}

#[tokio::test]
async fn many_calls_that_time_out_together_do_not_break_a_watch() {
    const CALLS: usize = 500;
    let (cluster, mut node) = TestCluster::single().await;
    let mut stream = Stream::with(&mut node, watch(1, "w/", 0)).await;
    cluster.node(1).pause().await.unwrap();
    let call = |mut node: Raw| async move { node.get("w/a").await };
    let calls = join_all((0..CALLS).map(|_| call(node.clone())));
    assert!(timeout(Duration::from_millis(200), calls).await.is_err(), "a paused member answers nothing");
    cluster.node(1).resume().await.unwrap();
    node.put("w/a", "1").await.unwrap();
    assert_eq!(stream.events(1, 1).await, [change(2, "w/a", "1")]);
}

#[tokio::test]
async fn a_watch_that_ends_inside_its_snapshot_names_no_revision_to_resume_from() {
    let (cluster, mut node) = TestCluster::single().await;
    // More than fits into the connection's windows while the client doesn't read.
    for number in 0..24 {
        node.put(&format!("w/{number}"), &"x".repeat(1 << 20)).await.unwrap();
    }
    let mut stream = Stream::with(&mut cluster.raw(1), WatchCreate { snapshot: true, ..watch(1, "w/", 0) }).await;
    stream.send(Request::Cancel(WatchCancel { watch_id: 1 })).await;
    node.put("other", "").await.unwrap();
    loop {
        match stream.next().await.1 {
            Response::Snapshot(part) => assert!(!part.complete),
            Response::Canceled(canceled) => break assert_eq!(canceled.next_revision, 0),
            other => panic!("{other:?}"),
        }
    }
}
