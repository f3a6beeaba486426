//! Misbehaving clients: garbage bytes, watches that nobody reads, and thousands of connections
//! opened and dropped. The server refuses or drops them, and other clients notice nothing.

use std::fs;

use ringfence_harness::{
    TestCluster,
    raw::{Raw, bytes, put, text},
    wait::{poll, within},
};
use ringfence_proto::v1::{watch_request::Request, watch_response::Response, *};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::JoinSet,
};
use tonic::{Code, Status};

use crate::common::Verbatim;

/// The first bytes of every HTTP/2 connection.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

#[tokio::test]
async fn garbage_bytes_do_no_harm() {
    let (cluster, mut node) = TestCluster::single().await;
    node.put("k", "v").await.unwrap();
    let before = node.status().await.unwrap();
    let settings = b"\0\0\0\x04\0\0\0\0\0";
    let monster = b"\xff\xff\xff\x01\x05\0\0\0\x01";
    let junk = [
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(),
        (0..65_536_u32).map(|index| (index.wrapping_mul(2_654_435_761) >> 13) as u8).collect(),
        [PREFACE, settings, &[0xff; 4096]].concat(),
        [PREFACE, settings, monster].concat(),
        vec![],
    ];
    for address in [cluster.node(1).client_address(), cluster.node(1).peer_address()] {
        for bytes in &junk {
            let mut socket = TcpStream::connect(address).await.unwrap();
            // The server may close before it has read everything.
            let _ = socket.write_all(bytes).await;
            let _ = socket.shutdown().await;
            let mut answer = Vec::new();
            let _ = within("the server to hang up", socket.read_to_end(&mut answer)).await;
        }
    }
    let not_protobuf = bytes::Bytes::from_static(b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff");
    for path in ["/ringfence.v1.Kv/Put", "/ringfence.v1.Lock/Acquire", "/ringfence.v1.Session/Open"] {
        let status = call(&node, path, not_protobuf.clone()).await.unwrap_err();
        assert!(matches!(status.code(), Code::Internal | Code::InvalidArgument), "{path}: {status:?}");
    }
    let status = call(&node, "/ringfence.v1.Kv/Nonsense", bytes::Bytes::new()).await.unwrap_err();
    assert_eq!(status.code(), Code::Unimplemented);

    assert_eq!(node.get("k").await.unwrap().as_deref(), Some("v"));
    let after = node.status().await.unwrap();
    assert_eq!((after.revision, after.state_hash), (before.revision, before.state_hash));
}

/// Sends these raw bytes as a request.
async fn call(node: &Raw, path: &'static str, message: bytes::Bytes) -> Result<bytes::Bytes, Status> {
    let mut grpc = tonic::client::Grpc::new(node.channel.clone());
    grpc.ready().await.map_err(|error| Status::unknown(error.to_string()))?;
    let path = path.parse().map_err(|_| Status::internal("no path"))?;
    Ok(grpc.unary(tonic::Request::new(message), path, Verbatim).await?.into_inner())
}

/// The number of unread watches, the number of writes that they miss, and each write's size.
/// Buffering every event for every watch would take 1.6 GB.
const WATCHES: usize = 40;
const WRITES: usize = 640;
const VALUE_BYTES: usize = 64 * 1024;
/// The limit for the server's memory after those writes. It is far below the 1.6 GB that buffering
/// everything would take, because the server stores each version once and bounds each watch's
/// buffer.
const RESIDENT_BYTES_MAX: u64 = 600 << 20;

#[tokio::test]
async fn watches_that_nobody_reads() {
    let (cluster, mut node) = TestCluster::single().await;
    let mut unread = Vec::new();
    for _ in 0..WATCHES {
        // Give each watch its own connection, so that one watch's unread bytes don't block another
        // watch.
        unread.push(watch(&mut cluster.raw(1), "w/").await);
    }
    let (_reader_requests, mut reader) = watch(&mut cluster.raw(1), "w/").await;
    let value = "v".repeat(VALUE_BYTES);
    let mut read = 0;
    for index in 0..WRITES {
        let header = node.put(&format!("w/{}", index % 7), &value).await.unwrap().header.unwrap();
        assert_eq!(header.revision, index as u64 + 2);
        while read < index {
            read += count(&within("an event", reader.message()).await.unwrap().unwrap());
        }
    }
    let resident = resident_bytes(&cluster);
    assert!(resident < RESIDENT_BYTES_MAX, "the server takes {resident} bytes");
    // Compact the history that the slow watches still need. Those watches get their buffered events
    // in order, then learn of the compaction.
    node.kv.compact(CompactRequest { revision: WRITES as u64 }).await.unwrap();
    for (_requests, mut responses) in unread {
        let mut next = 2;
        loop {
            match within("the next message of a slow watch", responses.message()).await.unwrap().unwrap().response {
                Some(Response::Events(batch)) => {
                    for event in batch.events {
                        assert_eq!(event.kv.unwrap().mod_revision, next);
                        next += 1;
                    }
                }
                Some(Response::Canceled(canceled)) => {
                    let reason = canceled.reason();
                    let clear = [watch_canceled::Reason::Slow, watch_canceled::Reason::Compacted].contains(&reason);
                    assert!(clear && canceled.compacted_revision == WRITES as u64, "{canceled:?}");
                    assert_eq!(canceled.next_revision, next, "the cancellation names the next revision");
                    break;
                }
                Some(Response::Progress(_) | Response::Created(_)) => {}
                other => panic!("{other:?}"),
            }
        }
    }
    assert_eq!(text(&node.list("w/0").await.unwrap().kvs[0].key), "w/0");
}

type Watching = (tokio::sync::mpsc::Sender<WatchRequest>, tonic::Streaming<WatchResponse>);

/// Opens a watch on a prefix, and reads its first response.
pub async fn watch(node: &mut Raw, prefix: &str) -> Watching {
    let (requests, receiver) = tokio::sync::mpsc::channel(1);
    let create = WatchCreate { watch_id: 1, key: bytes(prefix), prefix: true, ..Default::default() };
    requests.send(WatchRequest { request: Some(Request::Create(create)) }).await.unwrap();
    let receiver = tokio_stream::wrappers::ReceiverStream::new(receiver);
    let mut responses = node.watch.watch(receiver).await.unwrap().into_inner();
    let first = within("the watch to be there", responses.message()).await.unwrap().unwrap();
    assert!(matches!(first.response, Some(Response::Created(_))), "{first:?}");
    (requests, responses)
}

fn count(message: &WatchResponse) -> usize {
    if let Some(Response::Events(batch)) = &message.response { batch.events.len() } else { 0 }
}

/// Returns the server's resident memory in bytes.
fn resident_bytes(cluster: &TestCluster) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", cluster.pid(1))).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() * 1024
}

/// Counts the files that the server's process has open, sockets included.
fn open_files(cluster: &TestCluster) -> usize {
    fs::read_dir(format!("/proc/{}/fd", cluster.pid(1))).unwrap().count()
}

#[tokio::test]
async fn ten_thousand_connections_opened_and_dropped() {
    const CONNECTIONS: usize = 10_000;
    const AT_ONCE: usize = 200;
    let (cluster, mut node) = TestCluster::single().await;
    node.put("k", "v").await.unwrap();
    let before = open_files(&cluster);
    let address = cluster.node(1).client_address().to_owned();
    let mut open = JoinSet::new();
    for index in 0..CONNECTIONS {
        if open.len() == AT_ONCE {
            open.join_next().await.unwrap().unwrap();
        }
        let address = address.clone();
        open.spawn(async move {
            let mut socket = within("a connection", TcpStream::connect(address)).await.unwrap();
            // Clients send all, part or none of the HTTP/2 preface.
            let _ = socket.write_all(&PREFACE[..index % (PREFACE.len() + 1)]).await;
        });
    }
    open.join_all().await;
    poll(&format!("about {before} open files again"), async || open_files(&cluster), |now| *now <= before + 10).await;
    assert_eq!(node.get("k").await.unwrap().as_deref(), Some("v"));
    let mut fresh = cluster.raw(1);
    fresh.put("k", "w").await.unwrap();
    let put = fresh.kv.put(put("k", "x")).await.unwrap().into_inner();
    assert_eq!(put.header.unwrap().revision, 4);
}
