//! A minimal ZooKeeper client. It sends no pings and doesn't reconnect, so that each test controls
//! when those happen. Its functions panic on answers that a test doesn't expect.

use std::{collections::VecDeque, sync::Arc};

use bytes::BytesMut;
use ringfence_cluster::{Builder, certs};
use ringfence_zookeeper_wire::{ConnectRequest, ConnectResponse, Create, Reply, Request, Response, Stat, take_frame};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
};
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig, RootCertStore,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    },
};

use super::{
    TestCluster,
    raw::{bytes, text},
    wait::{until, within},
};

/// A connection with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Connects to a node's ZooKeeper port, with the client's certificate if the cluster has TLS.
pub async fn dial(test_cluster: &TestCluster, node: u64) -> Box<dyn Stream> {
    dial_address(test_cluster, test_cluster.node(node).zookeeper_address().unwrap()).await
}

/// Connects like [`dial`], but to any of the cluster's ports.
pub async fn dial_address(test_cluster: &TestCluster, address: &str) -> Box<dyn Stream> {
    let stream = TcpStream::connect(address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    if !test_cluster.has_tls() {
        return Box::new(stream);
    }
    let (own, mut roots) = (certs::of_name(&test_cluster.certs(), "client"), RootCertStore::empty());
    roots.add(CertificateDer::from_pem_file(test_cluster.certs().join("ca.pem")).unwrap()).unwrap();
    let (cert, key) =
        (CertificateDer::from_pem_file(own.cert).unwrap(), PrivateKeyDer::from_pem_file(own.key).unwrap());
    #[allow(deprecated, reason = "rustls deprecates ring, on which the product's TLS is built")]
    let config = ClientConfig::builder().with_root_certificates(roots).with_client_auth_cert(vec![cert], key).unwrap();
    Box::new(TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), stream).await.unwrap())
}

/// Returns a node's answer to a four-letter word.
pub async fn word(test_cluster: &TestCluster, node: u64, word: &str) -> String {
    let (mut stream, mut answer) = (dial(test_cluster, node).await, String::new());
    stream.write_all(word.as_bytes()).await.unwrap();
    within("the answer", stream.read_to_string(&mut answer)).await.unwrap();
    answer
}

/// Builds the handshake for a new session with the longest timeout that the server grants.
pub fn new_session() -> ConnectRequest {
    ConnectRequest { timeout_ms: i32::MAX, read_only: Some(false), ..ConnectRequest::default() }
}

/// Builds a request that creates a node with the open ACL.
pub fn create(path: &str, data: &str, flags: i32) -> Request {
    Request::Create(Create::new(path, bytes(data), flags))
}

/// Builds a request that sets a node's data, whatever its version.
pub fn set(path: &str, data: &str) -> Request {
    Request::SetData { path: path.into(), data: Some(bytes(data)), version: -1 }
}

/// Builds a request that deletes a node, whatever its version.
pub fn delete(path: &str) -> Request {
    Request::Delete { path: path.into(), version: -1 }
}

/// Builds a request that reads a node's data.
pub fn get(path: &str, watch: bool) -> Request {
    Request::GetData { path: path.into(), watch }
}

/// A connection after its handshake.
pub struct Zk {
    /// The raw stream, for tests that send bytes other than a valid request.
    pub stream: Box<dyn Stream>,
    /// The server's part of the handshake.
    pub session: ConnectResponse,
    /// The zxid of the last reply.
    pub zxid: i64,
    /// The events received so far, each as its kind and path, such as `3 /a`.
    pub events: Vec<String>,
    input: BytesMut,
    /// The xids and operations of the unanswered requests.
    unanswered: VecDeque<(i32, i32)>,
    xid: i32,
}

impl Zk {
    /// Starts a cluster, and connects to its first node.
    pub async fn with_cluster(builder: Builder) -> (TestCluster, Self) {
        let cluster = TestCluster::of(builder).await;
        let zk = Self::open(&cluster, 1).await;
        (cluster, zk)
    }

    /// Opens a session.
    pub async fn open(test_cluster: &TestCluster, node: u64) -> Self {
        Self::connect(test_cluster, node, &new_session()).await
    }

    /// Repeats a handshake until the node answers it, as clients do.
    pub async fn connect(test_cluster: &TestCluster, node: u64, request: &ConnectRequest) -> Self {
        until("a handshake", async || Self::try_connect(test_cluster, node, request).await.ok_or("closed")).await
    }

    /// Tries one handshake. Returns `None` if the node closes the connection without an answer.
    pub async fn try_connect(test_cluster: &TestCluster, node: u64, request: &ConnectRequest) -> Option<Self> {
        let (session, events, input, unanswered, mut output) = Default::default();
        let mut zk =
            Self { stream: dial(test_cluster, node).await, session, zxid: 0, events, input, unanswered, xid: 0 };
        request.encode(&mut output);
        zk.stream.write_all(&output).await.ok()?;
        zk.session = ConnectResponse::decode(&zk.frame().await?).unwrap();
        Some(zk)
    }

    /// Builds the handshake request that resumes this session.
    pub fn resumption(&self) -> ConnectRequest {
        let ConnectResponse { session, password, .. } = self.session.clone();
        ConnectRequest { last_zxid: self.zxid, session, password, ..new_session() }
    }

    /// Reads the next frame, or `None` once the server has closed the connection.
    pub async fn frame(&mut self) -> Option<bytes::Bytes> {
        loop {
            if let Some(frame) = take_frame(&mut self.input, usize::MAX).unwrap() {
                return Some(frame);
            }
            self.input.reserve(4096);
            within("a frame", self.stream.read_buf(&mut self.input)).await.ok().filter(|read| *read > 0)?;
        }
    }

    /// Sends requests in one write, without waiting for replies.
    pub async fn send(&mut self, requests: impl IntoIterator<Item = Request>) {
        let mut output = BytesMut::new();
        for request in requests {
            self.xid += 1;
            self.unanswered.push_back((self.xid, request.op()));
            request.encode(self.xid, &mut output);
        }
        within("the server to read", self.stream.write_all(&output)).await.unwrap();
    }

    /// Reads the next reply, and collects the events that arrive before that reply. Checks the
    /// order of replies.
    pub async fn reply(&mut self) -> Result<Response, i32> {
        self.reply_unless_closed().await.expect("an open connection")
    }

    /// Like [`Zk::reply`], but returns `None` if the server closes the connection.
    pub async fn reply_unless_closed(&mut self) -> Option<Result<Response, i32>> {
        let (xid, op) = self.unanswered.pop_front().expect("a request");
        loop {
            let reply = Reply::decode(&self.frame().await?, op).unwrap();
            if let Ok(Response::Event(event)) = reply.result {
                self.events.push(format!("{} {}", event.kind, event.path));
                continue;
            }
            assert!(reply.xid == xid && reply.zxid >= self.zxid, "{reply:?} for xid {xid} after zxid {}", self.zxid);
            self.zxid = reply.zxid;
            return Some(reply.result);
        }
    }

    /// Sends a request, and reads its reply.
    pub async fn call(&mut self, request: Request) -> Result<Response, i32> {
        self.send([request]).await;
        self.reply().await
    }

    /// Sends requests together, and returns their codes.
    pub async fn codes(&mut self, requests: impl IntoIterator<Item = Request>) -> Vec<i32> {
        self.send(requests).await;
        let mut codes = Vec::new();
        while !self.unanswered.is_empty() {
            codes.push(self.reply().await.err().unwrap_or(0));
        }
        codes
    }

    /// Sends requests together, all of which must succeed.
    pub async fn all(&mut self, requests: impl IntoIterator<Item = Request>) {
        let codes = self.codes(requests).await;
        assert!(codes.iter().all(|code| *code == 0), "{codes:?}");
    }

    /// Reads a node that must exist.
    pub async fn node(&mut self, path: &str) -> (String, Stat) {
        match self.call(get(path, false)).await {
            Ok(Response::Data(data, stat)) => (text(&data.unwrap_or_default()), stat),
            other => panic!("{path}: {other:?}"),
        }
    }

    /// Syncs with the leader, and then returns and clears the watch events. Thanks to the sync, the
    /// events cover all writes that the cluster has acknowledged.
    pub async fn take_events(&mut self) -> Vec<String> {
        self.all([Request::Sync { path: "/".into() }]).await;
        std::mem::take(&mut self.events)
    }
}
