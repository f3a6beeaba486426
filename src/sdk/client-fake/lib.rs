//! A fake cluster for unit tests. Several gRPC servers share one in-memory state, and a test can
//! inject faults.
//!
//! The fake implements only what is needed to test the client and the crates built on it. Behaviour
//! that the real server's tests cover is left out.

mod fake_cluster;
mod front;
mod script;
mod services;

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use ringfence_client::{Client, ClientBuilder};
use tokio::runtime::Runtime;
use tokio_stream::wrappers::TcpListenerStream;

pub use fake_cluster::{FakeCluster, header};
pub use front::{CallLink, Front, over_grpc};
pub use script::{Fault, Script, no_leader, status};

/// One fake member.
pub struct Node {
    pub address: SocketAddr,
    id: u64,
    script: Arc<Script>,
    runtime: Option<Runtime>,
    cluster: Arc<FakeCluster>,
    /// Both ends of an idle connection to the member's port. While they exist, the system gives
    /// that port to no other test, whose server would answer in place of a killed member.
    ///
    /// The member's end closes first, so the port then stays reserved in `TIME_WAIT`. The cleanups
    /// of a finished test's client go on meanwhile, and would close another test's sessions.
    _reservation: [TcpStream; 2],
}

impl Node {
    pub fn start(id: u64, cluster: &Arc<FakeCluster>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let caller = TcpStream::connect(address).unwrap();
        let mut node = Self {
            address,
            id,
            script: Arc::default(),
            runtime: None,
            cluster: cluster.clone(),
            _reservation: [listener.accept().unwrap().0, caller],
        };
        node.serve(listener);
        node
    }

    /// Starts serving, at the same address as before.
    pub fn restart(&mut self) {
        self.serve(TcpListener::bind(self.address).unwrap());
    }

    fn serve(&mut self, listener: TcpListener) {
        listener.set_nonblocking(true).unwrap();
        self.address = listener.local_addr().unwrap();
        self.cluster.joined(self.id, self.address);
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let server = services::server(self.id, self.cluster.clone(), self.script.clone());
        runtime.spawn(async move {
            let listener = tokio::net::TcpListener::from_std(listener).unwrap();
            let _ = server.serve_with_incoming(TcpListenerStream::new(listener)).await;
        });
        self.runtime = Some(runtime);
    }

    /// Restarts as a member of another cluster, at the same address.
    pub fn replace(&mut self, cluster: &Arc<FakeCluster>) {
        self.kill();
        self.cluster = cluster.clone();
        self.restart();
    }

    /// Breaks all connections and refuses new ones.
    pub fn kill(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // Shut down on another thread, because a runtime must not block within another.
            let stopped = std::thread::spawn(move || runtime.shutdown_timeout(Duration::from_secs(10)));
            let _ = stopped.join();
        }
    }

    /// Queues faults for the next calls with this name, one fault per call.
    pub fn faults(&self, call: &'static str, faults: impl IntoIterator<Item = Fault>) {
        let mut all = self.script.faults.lock().unwrap();
        all.entry(call).or_default().extend(faults);
    }

    /// The number of calls with this name that the member has received.
    pub fn calls(&self, call: &'static str) -> u64 {
        self.script.calls.lock().unwrap().get(call).copied().unwrap_or_default()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Starts three members that share one state. The first member is the leader.
pub fn cluster() -> (Arc<FakeCluster>, Vec<Node>) {
    let cluster = Arc::new(FakeCluster::default());
    let nodes = (1..=3).map(|id| Node::start(id, &cluster)).collect();
    cluster.lead(1);
    (cluster, nodes)
}

pub fn builder(nodes: &[Node]) -> ClientBuilder {
    Client::builder(nodes.iter().map(|node| node.address.to_string()))
        .connect_timeout(Duration::from_secs(5))
        .deadline(Duration::from_secs(30))
}

/// A client that already knows the leader.
pub async fn client(nodes: &[Node]) -> Client {
    let client = builder(nodes).build().unwrap();
    client.cluster().members().await.unwrap();
    client
}

/// Starts a [`cluster`], and connects a [`client`] to it.
pub async fn connected() -> (Arc<FakeCluster>, Vec<Node>, Client) {
    let (cluster, nodes) = cluster();
    let client = client(&nodes).await;
    (cluster, nodes, client)
}

/// Queues the same faults for a call on each of these nodes.
pub fn faults(nodes: &[Node], call: &'static str, faults: impl IntoIterator<Item = Fault> + Clone) {
    nodes.iter().for_each(|node| node.faults(call, faults.clone()));
}
