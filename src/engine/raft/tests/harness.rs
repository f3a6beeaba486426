//! Runs small clusters inside the test process.

use std::{
    future::Future,
    net::{SocketAddr, TcpListener},
    ops::Range as Numbers,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU16, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use ringfence_consensus::{
    AdminDone, AdminError, AlarmKind, Consensus as _, Forwards, Member, Membership as _, ProposeError, ReadIndexError,
};
use ringfence_core::{
    Command, Entry, Op, Put, Refusal, Reply, Request, Span, Txn,
    query::{Range, Select},
};
use ringfence_proto::v1;
use ringfence_replica::Replica;
use tempfile::TempDir;

pub use super::fixtures::CLUSTER;
use super::fixtures::open_disk;
use crate::{
    DataPlace, MemoryDisk, Node, NodeSettings, StartError, membership::participation::Participation,
    network::pool::Pool, replication::client::Network,
};

/// The timeout of each wait, far longer than any step takes. A test that waits this long has
/// failed.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Stands in for the rest of the server: passes forwarded requests to the node.
#[derive(Default)]
pub struct FakeService {
    node: parking_lot::Mutex<Option<Node>>,
}

impl FakeService {
    fn node(&self) -> Option<Node> {
        self.node.lock().clone()
    }
}

#[ringfence_async_impl::async_impl]
impl Forwards for FakeService {
    async fn propose(
        &self,
        requests: Vec<Request>,
        _: Vec<String>,
        _: Option<ringfence_consensus::Ticket>,
    ) -> Result<Vec<Result<Reply, Refusal>>, ProposeError> {
        let node = self.node().ok_or(ProposeError::Stopped)?;
        let proposed = node.propose(Entry { clock_ms: 0, wall_ms: 0, requests }).await?;
        Ok(proposed.replies)
    }

    async fn read_index(&self) -> Result<u64, ReadIndexError> {
        self.node().ok_or(ReadIndexError::Stopped)?.read_index().await
    }

    async fn status(&self) -> v1::MemberStatus {
        let status = self.node().map(|node| node.status()).unwrap_or_default();
        v1::MemberStatus {
            reachable: true,
            term: status.term,
            disk_full: status.disk_full,
            disk_stalled: status.disk_stalled,
            ..v1::MemberStatus::default()
        }
    }
}

pub struct Running {
    pub node: Node,
    pub replica: Arc<Replica>,
    service: Arc<FakeService>,
}

impl Running {
    pub fn id(&self) -> u64 {
        self.node.status().id
    }

    pub async fn stop(self) {
        self.node.stop().await;
        // Break the reference cycle between the node and the fake service.
        self.service.node.lock().take();
    }
}

/// The storage that the test nodes use for their data.
pub enum Disks {
    Sled(TempDir),
    Memory(Vec<MemoryDisk>),
}

impl Disks {
    fn place(&self, id: u64) -> DataPlace {
        match self {
            Self::Sled(directory) => DataPlace::Directory(directory.path().join(format!("node{id}"))),
            Self::Memory(disks) => DataPlace::Memory(disks[id as usize - 1].clone()),
        }
    }

    pub fn directory(&self, id: u64) -> PathBuf {
        match self.place(id) {
            DataPlace::Directory(path) => path,
            DataPlace::Memory(_) => panic!("it is in memory"),
        }
    }

    pub fn disk(&self, id: u64) -> &MemoryDisk {
        match self {
            Self::Memory(disks) => &disks[id as usize - 1],
            Self::Sled(_) => panic!("it is not in memory"),
        }
    }
}

/// The nodes' ports. They lie below the ephemeral range, and don't overlap with the ports that
/// multi-process test clusters use.
const PORTS: Numbers<u16> = 10_000..20_000;

/// Returns an address that is unique in this process. It avoids ephemeral ports, because the OS
/// could reassign one while its node is down.
fn address() -> SocketAddr {
    static TAKEN: AtomicU16 = AtomicU16::new(0);
    // Each process starts at a different port, so that collisions are rare.
    let start = std::process::id().wrapping_mul(97) as usize % PORTS.len();
    let numbers = std::iter::repeat_with(|| usize::from(TAKEN.fetch_add(1, Ordering::Relaxed))).take(PORTS.len());
    let ports = numbers.map(|taken| PORTS.start + ((start + taken) % PORTS.len()) as u16);
    let mut free = ports.filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok());
    SocketAddr::from(([127, 0, 0, 1], free.next().expect("a free port")))
}

/// A cluster's disks, addresses and settings, which outlive restarts of its nodes.
pub struct Plan {
    pub disks: Disks,
    pub addresses: Vec<SocketAddr>,
    pub snapshot_entries: u64,
    pub keep_entries: u64,
    pub snapshot_bytes: u64,
    pub election_timeout_ms: u64,
}

impl Plan {
    fn new(nodes: usize, disks: Disks) -> Self {
        let addresses = (0..nodes).map(|_| address()).collect();
        // Use a long timeout: the test machine may be busy, and needless elections would only slow
        // the tests down.
        let election_timeout_ms = 1000;
        let (snapshot_entries, keep_entries, snapshot_bytes) = (100_000, 10_000, 64 << 20);
        Self { disks, addresses, snapshot_entries, keep_entries, snapshot_bytes, election_timeout_ms }
    }

    pub fn in_memory(nodes: usize) -> Self {
        Self::new(nodes, Disks::Memory((0..nodes).map(|_| MemoryDisk::new()).collect()))
    }

    pub fn on_sled(nodes: usize) -> Self {
        Self::new(nodes, Disks::Sled(tempfile::tempdir().unwrap()))
    }

    pub fn settings(&self, id: u64) -> NodeSettings {
        let mut settings = NodeSettings::new(CLUSTER, id, self.addresses[id as usize - 1], self.disks.place(id));
        settings.client_address = format!("127.0.0.1:{}", 7000 + id);
        settings.snapshot_entries = self.snapshot_entries;
        settings.keep_entries = self.keep_entries;
        settings.snapshot_bytes = self.snapshot_bytes;
        settings.election_timeout_ms_min = self.election_timeout_ms;
        settings.election_timeout_ms_max = 2 * self.election_timeout_ms;
        // Use a long timeout, so that no write in a test times out with an unknown outcome.
        settings.quorum_timeout = PATIENCE;
        settings
    }

    pub fn member(&self, id: u64) -> Member {
        let settings = self.settings(id);
        Member { id, client_address: settings.client_address, peer_address: settings.peer_address, voter: true }
    }

    pub async fn start(&self, id: u64) -> Running {
        start(self.settings(id)).await.unwrap()
    }

    pub async fn start_cluster(&self) -> Vec<Running> {
        self.start_founders(self.addresses.len() as u64).await
    }

    /// Starts the cluster, and waits until all nodes have applied `a = 1`.
    pub async fn start_settled(&self) -> Vec<Running> {
        let nodes = self.start_cluster().await;
        put_everywhere(&nodes, "a", "1").await;
        nodes
    }

    /// Starts a settled cluster of three. Returns the leader, and the followers once they know it.
    pub async fn start_three(&self) -> (Running, [Running; 2]) {
        let mut nodes = self.start_settled().await;
        let leads = nodes.remove(leader(&nodes).await);
        until("all know the leader", || nodes.iter().all(|it| it.node.leadership().leader == Some(leads.id()))).await;
        (leads, nodes.try_into().ok().unwrap())
    }

    /// Starts a cluster of the first nodes.
    pub async fn start_founders(&self, count: u64) -> Vec<Running> {
        let mut nodes = Vec::new();
        let ids = 1..=count;
        for id in ids.clone() {
            nodes.push(self.start(id).await);
        }
        let members: Vec<Member> = ids.map(|id| self.member(id)).collect();
        for running in &nodes {
            running.node.bootstrap(members.clone()).unwrap();
        }
        nodes
    }
}

pub async fn start(settings: NodeSettings) -> Result<Running, StartError> {
    let replica = Replica::new();
    let service = Arc::new(FakeService::default());
    let node = Node::start(settings, replica.clone(), service.clone()).await?;
    *service.node.lock() = Some(node.clone());
    Ok(Running { node, replica, service })
}

/// Waits until one of the nodes leads, and returns its position in `nodes`.
pub async fn leader(nodes: &[Running]) -> usize {
    found("a node leads", || nodes.iter().position(|running| running.node.leadership().is_me)).await
}

pub fn of(nodes: &[Running], id: u64) -> &Running {
    nodes.iter().find(|running| running.id() == id).expect("the node")
}

/// Waits until all nodes have applied this entry, and checks that they came to the same state.
pub async fn same_everywhere(nodes: &[Running], index: u64) {
    for running in nodes {
        applied(running, index).await;
    }
    let hashes: Vec<u64> = nodes.iter().map(|running| running.replica.hash()).collect();
    assert!(hashes.windows(2).all(|pair| pair[0] == pair[1]), "{hashes:?}");
}

pub async fn stop_all(nodes: impl IntoIterator<Item = Running>) {
    for running in nodes {
        running.stop().await;
    }
}

pub fn put(key: &str, value: impl Into<Bytes>) -> Request {
    let put = Put::new(Bytes::copy_from_slice(key.as_bytes()), value);
    Command::Txn(Txn { then: vec![Op::Put(put)], ..Txn::default() }).into()
}

/// Returns an entry that writes a key.
pub fn entry(key: &str) -> Entry {
    Entry { requests: vec![put(key, "2")], ..Entry::default() }
}

/// Proposes the requests on the current leader, and retries until that succeeds. A retry may apply
/// a put twice.
pub async fn propose(nodes: &[Running], requests: Vec<Request>) -> u64 {
    let done = async {
        loop {
            let at = leader(nodes).await;
            let entry = Entry { clock_ms: 1, wall_ms: 2, requests: requests.clone() };
            match nodes[at].node.propose(entry).await {
                Ok(proposed) => {
                    assert!(proposed.replies.iter().all(Result::is_ok), "{:?}", proposed.replies);
                    return proposed.index;
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
            }
        }
    };
    tokio::time::timeout(PATIENCE, done).await.expect("the proposal isn't done")
}

pub async fn applied(running: &Running, index: u64) {
    let wait = running.replica.wait_applied(index);
    tokio::time::timeout(PATIENCE, wait).await.expect("the entry isn't applied");
}

pub fn value(running: &Running, key: &str) -> Option<Bytes> {
    let range = Range::new(Select::Span(Span::Key(Bytes::copy_from_slice(key.as_bytes()))));
    let answer = running.replica.read(&range).unwrap();
    answer.keys.into_iter().next().map(|key| key.value)
}

/// Waits until the condition holds.
pub async fn until(what: &str, mut so: impl FnMut() -> bool) {
    found(what, || so().then_some(())).await;
}

/// Waits until `look` returns a value.
pub async fn found<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let wait = async {
        loop {
            match look() {
                Some(value) => return value,
                None => tokio::time::sleep(Duration::from_millis(5)).await,
            }
        }
    };
    tokio::time::timeout(PATIENCE, wait).await.unwrap_or_else(|_| panic!("never: {what}"))
}

/// Retries an admin request until the leader accepts it. A new leader refuses such requests until
/// it has committed its first entry.
pub async fn once_ready<F: Future<Output = Result<AdminDone, AdminError>>>(
    ask: impl Fn() -> F,
) -> Result<AdminDone, AdminError> {
    let asking = async {
        loop {
            match ask().await {
                Err(AdminError::Busy | AdminError::NotLeader { leader: None }) => {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                done => return done,
            }
        }
    };
    tokio::time::timeout(PATIENCE, asking).await.expect("it never takes a change")
}

/// Builds the network layer of member 1, with an empty disk, for tests that impersonate that
/// member.
pub async fn network() -> Network {
    let disk = open_disk(1, DataPlace::Memory(MemoryDisk::new())).unwrap();
    let participation = Participation::open(&disk).await.unwrap();
    let disks = crate::storage::disk_records::DiskRecords::open(&disk).await;
    Network {
        alarms: crate::alarms::Alarms::default(),
        pool: Pool::new(CLUSTER, 1, Default::default()).with_ids(Default::default(), disks.clone()),
        disks,
        loss: disk.log.loss().clone(),
        snapshots: disk.snapshots,
        transfers: crate::network::transfers::Transfers::default(),
        notices: Default::default(),
        spare: Default::default(),
        trusts_leader: Default::default(),
        participation,
        reply_timeout: PATIENCE,
    }
}

/// Returns the kinds of a node's alarms, without duplicates.
pub fn alarms(running: &Running) -> Vec<AlarmKind> {
    let mut kinds: Vec<AlarmKind> = running.node.status().alarms.iter().map(|alarm| alarm.kind).collect();
    kinds.dedup();
    kinds
}

/// Stops a node without handing leadership over.
pub async fn kill(running: Running) {
    running.node.die().await;
    running.stop().await;
}

/// Writes a key, waits until all nodes have applied it, and compares their states.
pub async fn put_everywhere(nodes: &[Running], key: &str, value: &'static str) {
    same_everywhere(nodes, propose(nodes, vec![put(key, value)]).await).await;
}

/// Writes the keys `<prefix>0`, `<prefix>1` and so on, one in each entry.
pub async fn put_many(nodes: &[Running], prefix: &str, count: u64, value: &[u8]) {
    for n in 0..count {
        propose(nodes, vec![put(&format!("{prefix}{n}"), value.to_vec())]).await;
    }
}
