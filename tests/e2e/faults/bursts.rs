//! One connection sends more than the member can take at once. Every call is answered or refused,
//! and the connection's renewals pass meanwhile.

use bytes::Bytes;
use futures::{StreamExt, stream};
use ringfence_etcd::proto::etcdserverpb::{LeaseKeepAliveRequest, lease_client::LeaseClient};
use ringfence_harness::{
    TestCluster,
    raw::{self, Raw},
    wait::within,
};
use ringfence_proto::v1::{RangeRequest, SessionRenewRequest};
use tokio::{sync::watch, task::JoinSet};
use tonic::{Code, Request, transport::Channel};

use crate::common::Verbatim;

/// The number of calls that a connection runs at once.
const SLOTS: usize = 2048;

/// A connection whose slots are all taken by calls that haven't finished their requests.
struct Busy {
    node: Raw,
    session: u64,
    /// Dropping this sender lets the calls finish.
    hold: watch::Sender<()>,
    calls: JoinSet<()>,
}

impl Busy {
    async fn new(cluster: &TestCluster) -> Self {
        // The harness's channel has a timeout, which would end the calls on a busy machine.
        let mut node = Raw::on(Channel::from_shared(cluster.endpoints().remove(0)).unwrap().connect_lazy());
        let session = node.open(600_000).await.unwrap();
        let ((hold, held), mut calls) = (watch::channel(()), JoinSet::new());
        let (begin, mut begun) = tokio::sync::mpsc::unbounded_channel();
        for _ in 0..SLOTS {
            let (mut grpc, mut held, begin) =
                (tonic::client::Grpc::new(node.channel.clone()), held.clone(), begin.clone());
            let message = stream::once(async move {
                begin.send(()).unwrap();
                let _ = held.changed().await;
                Bytes::new()
            });
            calls.spawn(async move {
                grpc.ready().await.unwrap();
                let path = "/ringfence.v1.Session/Describe".parse().unwrap();
                let _ = grpc.client_streaming(Request::new(message), path, Verbatim).await;
            });
        }
        for _ in 0..SLOTS {
            within("a call to begin", begun.recv()).await;
        }
        Self { node, session, hold, calls }
    }

    /// Renews the session in each of the three ways.
    async fn renews(&mut self) {
        let request = SessionRenewRequest { session_ids: vec![self.session], request: 0 };
        within("a single renewal", self.node.session.renew_once(request.clone())).await.unwrap();
        let mut answers =
            within("a stream", self.node.session.renew(stream::iter([request]))).await.unwrap().into_inner();
        within("its renewal", answers.next()).await.unwrap().unwrap();
        let requests = stream::iter([LeaseKeepAliveRequest { id: self.session as i64 }]);
        let mut leases = LeaseClient::new(self.node.channel.clone());
        let mut answers = within("etcd's stream", leases.lease_keep_alive(requests)).await.unwrap().into_inner();
        within("its renewal", answers.next()).await.unwrap().unwrap();
    }

    async fn finish(self) {
        drop(self.hold);
        within("the slow calls", self.calls.join_all()).await;
    }
}

#[tokio::test]
async fn queued_writes_larger_than_the_window_are_answered_and_let_renewals_pass() {
    let (cluster, _) = TestCluster::single().await;
    let mut busy = Busy::new(&cluster).await;
    let (mut writes, value) = (JoinSet::new(), "v".repeat(1 << 20));
    for _ in 0..12 {
        let (mut kv, put) = (busy.node.kv.clone(), raw::put("k", &value));
        writes.spawn(async move { kv.put(put).await });
    }
    busy.renews().await;
    busy.finish().await;
    for written in within("the writes", writes.join_all()).await {
        written.unwrap();
    }
}

#[tokio::test]
async fn requests_beyond_the_memory_for_them_are_refused() {
    let (cluster, mut other) = TestCluster::single().await;
    let mut busy = Busy::new(&cluster).await;
    // Together they exceed the 96 MiB of a connection.
    let (mut reads, key) = (JoinSet::new(), Bytes::from(vec![b'k'; 3 << 20]));
    for _ in 0..34 {
        let (mut kv, key) = (busy.node.kv.clone(), key.clone());
        reads.spawn(async move { kv.range(RangeRequest { key, ..Default::default() }).await });
    }
    let first = within("a refusal", reads.join_next()).await.unwrap().unwrap();
    assert_eq!(raw::refusal(first), (Code::ResourceExhausted, "OVERLOADED".to_owned()));
    busy.renews().await;
    other.put("k", &"v".repeat(1 << 20)).await.unwrap();
    busy.finish().await;
    within("the other reads", reads.join_all()).await;
}
