//! Servers with their disks and clocks, machines for clients, and the links between them.
//!
//! - [`lives`]: starts, stops, kills and restarts servers.
//! - `mishaps`: damaged and rolled-back disks, second clusters, and misapplied entries.
//! - `health`: records each server's readiness and alarms.
//! - [`net`]: cut and slow links, and the fates of messages.
//! - [`connections`]: the same for TCP connections.
//! - [`observer`]: records the entries that replicas apply.
//! - `redis_keys`: records the changes of Redis keys.
//! - `direct_calls`: client requests that the public API doesn't offer.
//! - `hooks`: internal events that servers and clients report, and their queries to the world.
//! - [`look`]: creates clients, and polls for conditions.
//!
//! All of it runs on one thread. A [`World`] is cheap to clone; clones are the same world.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use madsim::{runtime::Handle, task::NodeId};
use ringfence_client::Client;
use ringfence_core::levels::LEVEL_NEWEST;
use ringfence_probes::hooks::Happening;
use ringfence_raft::MemoryDisk;
use tempfile::TempDir;
use tokio::sync::mpsc;

use crate::{
    history::{Recorder, Time},
    techniques::Technique,
};

pub mod connections;
mod difference;
mod direct_calls;
mod health;
mod hooks;
pub mod lives;
pub mod logs;
pub mod look;
mod mishaps;
pub mod net;
pub mod observer;
mod redis_keys;
mod requests;

pub use crate::{history::Machine, schedule::Kept};
pub use connections::Trouble;
pub use direct_calls::Unanswered;
pub use look::{client, endpoint, status, until};
pub use mishaps::Setup;
pub use net::{MessageFaults, Odds};

use lives::Machinery;
use net::Net;

const CLIENT_PORT: u16 = 7601;
const PEER_PORT: u16 = 7611;
const ZOOKEEPER_PORT: u16 = 7621;
const REDIS_PORT: u16 = 7641;
/// The interval at which the logs on the disks are sampled.
const LOGS_EVERY: Duration = Duration::from_secs(5);
/// Maximum drift of a clock. Leases allow for a hundredth of the TTL, shared by two clocks.
pub const DRIFT_ALLOWANCE_PPM: u64 = 5_000;

/// The configuration of a world.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The number of founders. Their ids count from 1.
    pub servers: u8,
    /// The feature level that they support at first.
    pub level: u32,
    /// Machines for clients, numbered from 1.
    pub clients: u8,
    /// The seed of the world's own generators.
    pub seed: u64,
    /// Entries between snapshots.
    pub snapshot_entries: u64,
    /// Entries kept before a snapshot.
    pub keep_entries: u64,
    /// The interval of a leader's heartbeats.
    pub heartbeat_ms: u64,
    /// The shortest election timeout.
    pub election_timeout_ms_min: u64,
    /// The longest election timeout.
    pub election_timeout_ms_max: u64,
    /// The duration of a sync on a healthy disk.
    pub sync_time: Duration,
    /// Real sled keeps the logs in a system directory instead of on simulated disks. All written
    /// data survives a kill, and the history doesn't record the disks' contents.
    pub real_disks: bool,
    /// Servers whose version has ZooKeeper's protocol serve it.
    pub zookeeper: bool,
    /// Servers whose version has Redis' protocol serve it.
    pub redis: bool,
    /// Workers take sets of locks, campaign with priorities, and hang under `max_hold`.
    pub sets: bool,
    /// Workers bring rare moments about, and watches get each revision in small parts.
    pub moments: bool,
    /// A technique to leave out.
    pub without: Option<Technique>,
}

impl Plan {
    /// Returns true if the world may use this technique.
    #[must_use]
    pub fn allows(&self, technique: Technique) -> bool {
        self.without != Some(technique)
    }
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            servers: 3,
            level: LEVEL_NEWEST,
            clients: 5,
            seed: 1,
            snapshot_entries: 500,
            keep_entries: 100,
            heartbeat_ms: 100,
            election_timeout_ms_min: 300,
            election_timeout_ms_max: 600,
            sync_time: Duration::from_millis(1),
            real_disks: false,
            zookeeper: false,
            redis: false,
            sets: false,
            moments: false,
            without: None,
        }
    }
}

#[derive(Clone)]
pub struct World {
    shared: Arc<Shared>,
}

struct Shared {
    plan: Plan,
    /// The directory for real disks, which is deleted with the world.
    directory: Option<TempDir>,
    handle: Handle,
    recorder: Recorder,
    inner: Mutex<Inner>,
}

struct Inner {
    machines: BTreeMap<Machine, NodeId>,
    servers: BTreeMap<u64, Machinery>,
    /// The newest term that was seen, and its leader.
    led: (u64, u64),
    drift: BTreeMap<Machine, Drift>,
    net: Net,
    listeners: Vec<mpsc::UnboundedSender<(Time, u64, Happening)>>,
    /// The count of each kind of event.
    happened: BTreeMap<Happening, u64>,
    terms: logs::Terms,
    states: observer::States,
    redis_keys: redis_keys::RedisKeys,
    state_bytes_max: Option<u64>,
    next_server: u64,
    gone: BTreeSet<u64>,
}

/// The rate and offset of a machine's clock.
#[derive(Clone, Copy, Debug)]
struct Drift {
    ppm: i64,
    /// The true time at which this rate began.
    since: Time,
    /// The clock's reading at that time, in nanoseconds.
    local: u64,
}

impl Drift {
    fn local_ns(&self, now: Time) -> u64 {
        let passed = i128::from(now.saturating_sub(self.since));
        let more = passed * i128::from(self.ppm) / 1_000_000;
        u64::try_from(i128::from(self.local) + passed + more).unwrap_or(u64::MAX)
    }
}

thread_local! {
    /// The machines of this thread's world, by their nodes.
    static MACHINES: RefCell<BTreeMap<NodeId, Machine>> = const { RefCell::new(BTreeMap::new()) };
}

/// Returns the machine of the current task. Must run inside madsim's runtime.
#[must_use]
pub fn here() -> Option<Machine> {
    machine(madsim::plugin::node())
}

fn machine(node: NodeId) -> Option<Machine> {
    MACHINES.with_borrow(|machines| machines.get(&node).copied())
}

impl World {
    /// Starts all servers of the first cluster. Must run inside madsim's runtime.
    #[must_use]
    pub fn start(plan: &Plan, recorder: Recorder) -> Self {
        let handle = Handle::current();
        MACHINES.take();
        let inner = Inner {
            machines: BTreeMap::new(),
            servers: BTreeMap::new(),
            led: (0, 0),
            drift: BTreeMap::new(),
            net: Net::new(plan.seed),
            listeners: Vec::new(),
            happened: BTreeMap::new(),
            terms: logs::Terms::default(),
            states: observer::States::default(),
            redis_keys: redis_keys::RedisKeys::default(),
            state_bytes_max: None,
            next_server: u64::from(plan.servers) + 1,
            gone: BTreeSet::new(),
        };
        let directory =
            plan.real_disks.then(|| tempfile::tempdir().unwrap_or_else(|error| panic!("no directory: {error}")));
        let shared = Shared { plan: plan.clone(), directory, handle, recorder, inner: Mutex::new(inner) };
        let world = Self { shared: Arc::new(shared) };
        hooks::listen(&world);
        for number in 1..=u32::from(plan.clients) {
            let ip = Ipv4Addr::new(10, 0, 1, u8::try_from(number).unwrap_or(u8::MAX));
            world.machine(Machine::Client(number), format!("client {number}"), ip);
        }
        for id in 1..=u64::from(plan.servers) {
            world.add_server(id, false);
        }
        let looking = world.clone();
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(LOGS_EVERY).await;
                looking.record_logs();
            }
        });
        world
    }

    fn machine(&self, machine: Machine, name: String, ip: Ipv4Addr) -> NodeId {
        let node = self.shared.handle.create_node().name(name).ip(ip.into()).build().id();
        let mut inner = self.inner();
        // Each clock starts at another reading, so that code can't compare clocks.
        let begin = Drift { ppm: 0, since: self.recorder().now(), local: clock_begins(self.shared.plan.seed, machine) };
        inner.drift.insert(machine, begin);
        inner.machines.insert(machine, node);
        MACHINES.with_borrow_mut(|machines| machines.insert(node, machine));
        node
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.shared.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Servers that exist now: founding and new ones, up or down, but not retired ones.
    #[must_use]
    pub fn servers(&self) -> Vec<u64> {
        let inner = self.inner();
        inner.servers.keys().filter(|id| !inner.gone.contains(*id)).copied().collect()
    }

    /// Numbers of the clients' machines.
    #[must_use]
    pub fn clients(&self) -> Vec<u32> {
        (1..=u32::from(self.shared.plan.clients)).collect()
    }

    /// Returns true if clients on this machine use links besides gRPC. Most do.
    #[must_use]
    pub fn has_links(&self, machine: Machine) -> bool {
        !drawn(self.shared.plan.seed, "links", machine).is_multiple_of(3)
    }

    #[must_use]
    pub fn plan(&self) -> &Plan {
        &self.shared.plan
    }

    #[must_use]
    pub fn recorder(&self) -> &Recorder {
        &self.shared.recorder
    }

    /// Subscribes to the servers' internal events, each with its time and server.
    #[must_use]
    pub fn on_happening(&self) -> mpsc::UnboundedReceiver<(Time, u64, Happening)> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.inner().listeners.push(sender);
        receiver
    }

    /// Returns the count of each kind of event so far.
    #[must_use]
    pub fn happened(&self) -> BTreeMap<Happening, u64> {
        self.inner().happened.clone()
    }

    /// Lets a machine's clock run faster (or slower) from now on, by parts per million of true
    /// time.
    pub fn drift(&self, machine: Machine, ppm: i64) {
        self.recorder().drift(ppm.unsigned_abs(), ppm.unsigned_abs() <= DRIFT_ALLOWANCE_PPM);
        let now = self.recorder().now();
        let mut inner = self.inner();
        let local = inner.drift.get(&machine).map_or(now, |drift| drift.local_ns(now));
        inner.drift.insert(machine, Drift { ppm, since: now, local });
    }

    /// Creates a client that knows these servers. Create and use it only on a client's machine; see
    /// [`World::spawn_on_client`].
    ///
    /// # Errors
    /// The client can't be built.
    pub fn client(&self, servers: &[u64], deadline: Duration) -> Result<Client, String> {
        client(servers, deadline)
    }

    /// Runs something on a client's machine.
    ///
    /// # Panics
    /// If there is no such machine.
    #[track_caller]
    pub fn spawn_on_client<F>(&self, machine: u32, work: F) -> madsim::task::JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let node = self.inner().machines.get(&Machine::Client(machine)).copied();
        let Some(node) = node.and_then(|node| self.shared.handle.get_node(node)) else {
            panic!("there is no client machine {machine}");
        };
        node.spawn(work)
    }

    /// Runs `work` on a client's machine, and waits for it.
    ///
    /// # Errors
    /// The work failed or panicked.
    pub async fn on_client<F, T>(&self, machine: u32, work: F) -> Result<T, String>
    where
        F: Future<Output = Result<T, String>> + Send + 'static,
        T: Send + 'static,
    {
        self.spawn_on_client(machine, work).await.map_err(|error| error.to_string())?
    }

    /// Lets the state grow by at most `room` bytes from its present size. `None` lifts the limit.
    pub fn bound_state(&self, room: Option<u64>) {
        let mut inner = self.inner();
        inner.state_bytes_max = room.map(|room| inner.states.newest_bytes() + room);
    }

    /// A server's disk, with its faults.
    #[must_use]
    pub fn disk(&self, id: u64) -> Option<MemoryDisk> {
        self.inner().servers.get(&id).map(|server| server.disk.clone())
    }
}

/// The initial reading of a machine's clock, in nanoseconds: up to a year.
fn clock_begins(seed: u64, machine: Machine) -> u64 {
    const YEAR: u64 = 365 * 24 * 3_600 * 1_000_000_000;
    drawn(seed, "", machine) % YEAR
}

/// Returns a number that depends only on the seed, the purpose and the machine.
fn drawn(seed: u64, purpose: &str, machine: Machine) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(format!("{purpose}{machine:?}").as_bytes(), seed)
}

/// The address at which a server accepts ZooKeeper clients.
#[must_use]
pub fn zookeeper_address(id: u64) -> SocketAddr {
    address(id, ZOOKEEPER_PORT)
}

/// The address at which a server accepts Redis clients.
#[must_use]
pub fn redis_address(id: u64) -> SocketAddr {
    address(id, REDIS_PORT)
}

fn address(id: u64, port: u16) -> SocketAddr {
    SocketAddr::new(ip(id).into(), port)
}

fn ip(id: u64) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, id.try_into().unwrap_or(u8::MAX))
}
