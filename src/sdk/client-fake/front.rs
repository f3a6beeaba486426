//! A proxy in front of a fake member. The proxy forwards HTTP connections to the member. When a
//! client opens a link, the proxy hands that connection to the test.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use bytes::Bytes;
use futures::StreamExt as _;
use ringfence_client::{Client, Error, PutResult};
use ringfence_link::{Frames, Kind, preface};
use ringfence_proto::v1::{
    KeyValue, PipelineAlone, PipelineRequest, PipelineResponse, PipelinedAnswer, PipelinedCall, PutRequest,
    PutResponse, RangeRequest, RangeResponse, pipelined_answer::Answer, pipelined_call::Call,
};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::mpsc::{self, UnboundedReceiver, UnboundedSender},
    task::JoinHandle,
};
use tokio_stream::wrappers::UnboundedReceiverStream;

use crate::{FakeCluster, Node, builder, header};

/// One member behind the proxy, and a client that has made no call yet.
pub struct Front {
    pub world: Arc<FakeCluster>,
    pub node: Node,
    pub client: Client,
    links: UnboundedReceiver<TcpStream>,
    accepted: Arc<AtomicUsize>,
}

impl Front {
    pub async fn new() -> Self {
        let cluster = Arc::new(FakeCluster::default());
        let mut node = Node::start(1, &cluster);
        cluster.lead(1);
        let behind = node.address;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        node.address = listener.local_addr().unwrap();
        cluster.joined(1, node.address);
        let (others, links) = mpsc::unbounded_channel();
        let accepted = Arc::<AtomicUsize>::default();
        let counter = accepted.clone();
        tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                counter.fetch_add(1, Ordering::Relaxed);
                tokio::spawn(pass_on(stream, behind, others.clone()));
            }
        });
        // Only a write without a number shows what the client knows about a lost call.
        let client = builder(std::slice::from_ref(&node)).numbered_writes(false).build().unwrap();
        Self { world: cluster, node, client, links, accepted }
    }

    /// The number of connections so far, of all kinds.
    pub fn accepted(&self) -> usize {
        self.accepted.load(Ordering::Relaxed)
    }

    /// Waits for the next connection that isn't HTTP.
    pub async fn connection(&mut self) -> TcpStream {
        self.links.recv().await.unwrap()
    }

    /// Whether another link connection has arrived.
    pub fn has_connection(&mut self) -> bool {
        self.links.try_recv().is_ok()
    }

    /// Accepts the next link that the client opens, which must be of the kind `Calls`, and
    /// completes the handshake.
    pub async fn calls(&mut self) -> CallLink {
        let mut stream = self.connection().await;
        assert_eq!(preface::agree(&mut stream, &[Kind::Calls]).await.unwrap(), Some(Kind::Calls));
        CallLink::new(stream)
    }

    pub fn put(&self, key: &'static str) -> JoinHandle<Result<PutResult, Error>> {
        let kv = self.client.kv();
        tokio::spawn(async move { kv.put(key, "").await })
    }

    pub fn get(&self, key: &'static str) -> JoinHandle<Result<Option<ringfence_client::KeyValue>, Error>> {
        let kv = self.client.kv();
        tokio::spawn(async move { kv.get(key).await })
    }

    /// Answers puts and gets, and returns their keys.
    pub fn answer(&self, link: &CallLink, calls: Vec<PipelinedCall>) -> Vec<Bytes> {
        let (answers, keys) = self.answers(calls);
        link.say(PipelineResponse { answers, ..Default::default() });
        keys
    }

    pub fn answers(&self, calls: Vec<PipelinedCall>) -> (Vec<PipelinedAnswer>, Vec<Bytes>) {
        let (mut answers, mut keys) = (Vec::new(), Vec::new());
        for PipelinedCall { id, call, .. } in calls {
            let header = header(&self.world, 1);
            let (key, answer) = match call.unwrap() {
                Call::Put(PutRequest { key, .. }) => {
                    (key.clone(), Answer::Put(PutResponse { header, key, prev_kv: None }))
                }
                Call::Range(RangeRequest { key, .. }) => {
                    let kvs = vec![KeyValue { key: key.clone(), ..Default::default() }];
                    (key, Answer::Range(RangeResponse { header, kvs, ..Default::default() }))
                }
                Call::Cancel(_) => continue,
                other => panic!("{other:?}"),
            };
            keys.push(key);
            answers.push(PipelinedAnswer { id, answer: Some(answer) });
        }
        (answers, keys)
    }

    /// Answers calls until the task `until` ends. Returns the task's result, and the keys of the
    /// answered calls.
    pub async fn serve<T>(&self, link: &mut CallLink, mut until: JoinHandle<T>) -> (T, Vec<Bytes>) {
        let mut keys = Vec::new();
        loop {
            tokio::select! {
                biased;
                done = &mut until => return (done.unwrap(), keys),
                calls = link.next() => keys.extend(self.answer(link, calls.unwrap())),
            }
        }
    }
}

async fn pass_on(mut stream: TcpStream, behind: std::net::SocketAddr, others: UnboundedSender<TcpStream>) {
    let mut first = [0];
    stream.peek(&mut first).await.unwrap();
    if first != *b"P" {
        drop(others.send(stream));
        return;
    }
    let mut node = TcpStream::connect(behind).await.unwrap();
    let _ = copy_bidirectional(&mut stream, &mut node).await;
}

/// The member's end of a link for calls, controlled by the test. Dropping this value closes the
/// link.
///
/// Clients send pings and member list requests without the test asking for them. So pings are
/// answered automatically, and member list requests are redirected to gRPC.
pub struct CallLink {
    calls: UnboundedReceiver<Vec<PipelinedCall>>,
    answers: UnboundedSender<PipelineResponse>,
}

impl CallLink {
    fn new(stream: TcpStream) -> Self {
        let (answers, said) = mpsc::unbounded_channel();
        let (heard, calls) = mpsc::unbounded_channel();
        let own = answers.downgrade();
        tokio::spawn(async move {
            let mut link = ringfence_link::carry(stream, Frames::new(1 << 20), UnboundedReceiverStream::new(said));
            while let Some(Ok(PipelineRequest { calls })) = link.next().await {
                let is_members = |call: &PipelinedCall| matches!(call.call, Some(Call::Members(_)));
                let (members, calls): (Vec<_>, Vec<_>) = calls.into_iter().partition(is_members);
                let own = own.upgrade();
                if let Some(own) = own.filter(|_| calls.is_empty() || !members.is_empty()) {
                    let _ = own.send(PipelineResponse { answers: over_grpc(members), ..Default::default() });
                }
                if !calls.is_empty() && heard.send(calls).is_err() {
                    return;
                }
            }
        });
        Self { calls, answers }
    }

    /// Returns the calls in the next message, or `None` if the client has closed the link.
    pub async fn next(&mut self) -> Option<Vec<PipelinedCall>> {
        self.calls.recv().await
    }

    /// Collects calls until there are at least `count`.
    pub async fn take(&mut self, count: usize) -> Vec<PipelinedCall> {
        let mut calls = Vec::new();
        while calls.len() < count {
            calls.extend(self.next().await.unwrap());
        }
        calls
    }

    pub fn say(&self, response: PipelineResponse) {
        self.answers.send(response).unwrap();
    }
}

/// Builds answers that tell the client to resend these calls over gRPC.
pub fn over_grpc(calls: Vec<PipelinedCall>) -> Vec<PipelinedAnswer> {
    let answer = |PipelinedCall { id, .. }| PipelinedAnswer { id, answer: Some(Answer::Alone(PipelineAlone {})) };
    calls.into_iter().map(answer).collect()
}
