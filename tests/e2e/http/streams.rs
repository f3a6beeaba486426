//! Watches over HTTP/1.1, for clients that parse each chunk, that are busy, or that never read.

use futures::future::join_all;
use ringfence_harness::{
    TestCluster, http,
    wait::{poll, within},
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
};

const VALUE_BYTES: usize = 1_000_000;

/// A watch on the key `k`, whose first message has arrived.
struct Watch(BufReader<TcpStream>);

impl Watch {
    async fn of_etcd(cluster: &TestCluster) -> Self {
        Self::open(cluster, "POST /v3/watch", r#"{"create_request": {"key": "aw=="}}"#).await
    }

    async fn native(cluster: &TestCluster) -> Self {
        Self::open(cluster, "GET /v1/kv/k?watch", "").await
    }

    async fn open(cluster: &TestCluster, call: &str, body: &str) -> Self {
        let address = cluster.node(1).client_address();
        let mut watch = Self(BufReader::new(TcpStream::connect(address).await.unwrap()));
        let request = format!("{call} HTTP/1.1\r\nHost: {address}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        watch.0.write_all(request.as_bytes()).await.unwrap();
        assert_eq!(watch.line().await, "HTTP/1.1 200 OK");
        while !watch.line().await.is_empty() {}
        watch.chunk().await.unwrap();
        watch
    }

    async fn line(&mut self) -> String {
        let mut line = String::new();
        within("a line", self.0.read_line(&mut line)).await.unwrap();
        line.trim_end().to_owned()
    }

    /// The next chunk that isn't a progress report; `None` if the connection ends within it.
    async fn chunk(&mut self) -> Option<String> {
        loop {
            let length = usize::from_str_radix(&self.line().await, 16).unwrap();
            let mut chunk = vec![0; length + 2];
            within("a chunk", self.0.read_exact(&mut chunk)).await.ok()?;
            chunk.truncate(length);
            let chunk = String::from_utf8(chunk).unwrap();
            if length > 200 || !chunk.contains("progress") {
                return Some(chunk);
            }
        }
    }
}

#[tokio::test]
async fn each_message_is_one_chunk() {
    let (cluster, mut node) = TestCluster::single().await;
    let mut etcd = Watch::of_etcd(&cluster).await;
    let mut native = Watch::native(&cluster).await;
    for length in [13_000, VALUE_BYTES, 1, 70_000] {
        node.put("k", &"v".repeat(length)).await.unwrap();
        let message: serde_json::Value = serde_json::from_str(&etcd.chunk().await.unwrap()).unwrap();
        assert_eq!(message["result"]["events"][0]["kv"]["value"].as_str().unwrap().len(), length.div_ceil(3) * 4);
        let message = native.chunk().await.unwrap();
        assert!(message.len() > length && message.ends_with("}\n\n"));
    }
}

#[tokio::test]
async fn an_unread_chunk_counts_in_the_budget_until_its_connection_is_closed() {
    let cluster = TestCluster::of(TestCluster::steady(1).http()).await;
    // The budget has room for 134 of their messages.
    let mut stalled = join_all((0..140).map(|_| Watch::native(&cluster))).await;
    cluster.raw(1).put("k", &"v".repeat(VALUE_BYTES)).await.unwrap();
    let address = cluster.node(1).http_address().unwrap();
    let metrics = async || http::ask(address, "GET", "/metrics").await.unwrap().body;
    poll("an aborted stream", metrics, |text| !text.contains("\nringfence_watch_streams_aborted_total 0\n")).await;

    let lengths = join_all(stalled.iter_mut().map(async |watch| Some(watch.chunk().await?.len()))).await;
    let whole = lengths.iter().flatten().filter(|length| **length > VALUE_BYTES).count();
    assert!((134..140).contains(&whole), "{lengths:?}");
}

#[cfg(feature = "slow")]
#[tokio::test]
async fn a_busy_client_keeps_its_watches_over_both_versions_of_http() {
    use ringfence_proto::v1::watch_response::Response;

    let (cluster, mut node) = TestCluster::single().await;
    let mut plain = Watch::of_etcd(&cluster).await;
    let (_requests, mut grpc) = crate::faults::abuse::watch(&mut cluster.raw(1), "other").await;
    node.put("k", &"v".repeat(VALUE_BYTES)).await.unwrap();
    // This blocks the runtime's only thread, so no ping gets an answer.
    std::thread::sleep(std::time::Duration::from_secs(20));
    cluster.raw(1).put("other", "v").await.unwrap();
    while !matches!(within("the event", grpc.message()).await.unwrap().unwrap().response, Some(Response::Events(_))) {}
    assert!(plain.chunk().await.unwrap().len() > VALUE_BYTES);
}
