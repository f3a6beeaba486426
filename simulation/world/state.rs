//! [`World`], and the state shared by its methods, which are spread over the other files.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use madsim::{runtime::Handle, task::NodeId};
use ringfence_client::{Client, ClientBuilder};
use ringfence_probes::hooks::Happening;
use ringfence_raft::{MemoryDisk, Node};
use ringfence_replica::Replica;
use ringfence_service::Service;
use tokio::sync::{mpsc, oneshot};

use super::{Plan, Setup, endpoint, fates::Net, first_states::FirstStates, redis_keys::RedisKeys};
use crate::history::{Machine, Recorder, Time};

/// The largest clock drift under which the guarantees still hold, in parts per million. Leases
/// allow two clocks to differ by 1 %, so each may drift by half of that.
pub const DRIFT_ALLOWANCE_PPM: u64 = 5_000;

/// A handle to one simulated cluster with its clients. Clones share the same state.
#[derive(Clone)]
pub struct World {
    pub(super) shared: Arc<Shared>,
}

pub(super) struct Shared {
    pub(super) plan: Plan,
    pub(super) handle: Handle,
    pub(super) recorder: Recorder,
    pub(super) inner: Mutex<Inner>,
}

pub(super) struct Inner {
    pub(super) machines: BTreeMap<Machine, NodeId>,
    pub(super) servers: BTreeMap<u64, ServerMachine>,
    /// The newest term that was seen, and its leader.
    pub(super) led: (u64, u64),
    pub(super) drift: BTreeMap<Machine, Drift>,
    pub(super) net: Net,
    pub(super) listeners: Vec<mpsc::UnboundedSender<(Time, u64, Happening)>>,
    /// Caches the term of each log record, by the record's index and hash. Most records recur in
    /// the next sample and on the next disk.
    pub(super) terms: BTreeMap<(u64, u64), u64>,
    pub(super) states: FirstStates,
    pub(super) redis_keys: RedisKeys,
    pub(super) state_bytes_max: Option<u64>,
    /// For each client, the longest TTL of its sessions, and when that lease runs out.
    pub(super) leases: BTreeMap<u32, (Duration, Time)>,
    pub(super) gone: BTreeSet<u64>,
}

#[derive(Default)]
pub(super) struct ServerMachine {
    pub(super) disk: MemoryDisk,
    pub(super) life: u32,
    pub(super) up: bool,
    pub(super) paused: bool,
    /// The machine has no power, so its peers don't learn that their connections have ended.
    pub(super) off: bool,
    pub(super) join: bool,
    /// Asks the running server to stop gracefully.
    pub(super) stop: Option<oneshot::Sender<oneshot::Sender<()>>>,
    /// The error with which the server last exited, if any.
    pub(super) failure: Option<String>,
    /// True if the disk has failed or been full since the last start, in which case the server is
    /// allowed to exit.
    pub(super) excused: bool,
    /// True if a record of the log is corrupt.
    pub(super) rotten: bool,
    /// True if some of the files were deleted, and the server hasn't started successfully since.
    pub(super) damaged: bool,
    /// True if the server has started on damaged files, and they are still in their place.
    pub(super) awaits_repair: bool,
    /// The highest index of an entry that the server appended in that entry's own term.
    pub(super) in_term: u64,
    /// True if the server is to apply its next entry wrongly.
    pub(super) misapplies: bool,
    /// The configuration for the next start.
    pub(super) setup: Setup,
    /// The newest feature level that the server supports from its next start on.
    pub(super) level: u32,
    /// See [`World::hide_leader`](super::World::hide_leader).
    pub(super) misses_leader: bool,
    /// The server's service, while it serves.
    pub(super) service: Option<Service>,
    /// The server's Raft node, while it serves.
    pub(super) node: Option<Node>,
    /// The server's replica, while it serves.
    pub(super) replica: Option<Arc<Replica>>,
}

/// The rate and offset of a machine's clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Drift {
    pub(super) ppm: i64,
    /// The true time at which this rate began.
    pub(super) since: Time,
    /// The clock's reading at `since`, in nanoseconds.
    pub(super) local: u64,
}

impl Drift {
    pub(super) fn local_ns(&self, now: Time) -> u64 {
        let passed = i128::from(now.saturating_sub(self.since));
        let more = passed * i128::from(self.ppm) / 1_000_000;
        u64::try_from(i128::from(self.local) + passed + more).unwrap_or(u64::MAX)
    }
}

thread_local! {
    /// The machines of this thread's world, by their madsim node ids.
    static MACHINES: RefCell<BTreeMap<NodeId, Machine>> = const { RefCell::new(BTreeMap::new()) };
}

/// Returns the machine of the current task. Must run inside madsim's runtime.
#[must_use]
pub fn here() -> Option<Machine> {
    machine(madsim::plugin::node())
}

pub(super) fn machine(node: NodeId) -> Option<Machine> {
    MACHINES.with_borrow(|machines| machines.get(&node).copied())
}

impl World {
    /// Creates a world that has no machines yet.
    pub(super) fn new(plan: &Plan, recorder: Recorder) -> Self {
        let handle = Handle::current();
        MACHINES.take();
        let inner = Inner {
            machines: BTreeMap::new(),
            servers: BTreeMap::new(),
            led: (0, 0),
            drift: BTreeMap::new(),
            net: Net::new(plan),
            listeners: Vec::new(),
            terms: BTreeMap::new(),
            states: FirstStates::default(),
            redis_keys: RedisKeys::default(),
            state_bytes_max: None,
            leases: BTreeMap::new(),
            gone: BTreeSet::new(),
        };
        let shared = Shared { plan: plan.clone(), handle, recorder, inner: Mutex::new(inner) };
        Self { shared: Arc::new(shared) }
    }

    pub(super) fn add_machine(&self, machine: Machine, name: String, ip: Ipv4Addr) {
        let node = self.shared.handle.create_node().name(name).ip(ip.into()).build().id();
        let mut inner = self.inner();
        // Each clock starts at a different reading, which exposes code that compares the clocks of
        // two machines.
        let begin = Drift { ppm: 0, since: self.recorder().now(), local: clock_begins(self.shared.plan.seed, machine) };
        inner.drift.insert(machine, begin);
        inner.machines.insert(machine, node);
        MACHINES.with_borrow_mut(|machines| machines.insert(node, machine));
    }

    pub(super) fn inner(&self) -> MutexGuard<'_, Inner> {
        self.shared.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads or changes a server's machine. Returns `None` if there is no such server.
    pub(super) fn server<T>(&self, id: u64, with: impl FnOnce(&mut ServerMachine) -> T) -> Option<T> {
        self.inner().servers.get_mut(&id).map(with)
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

    /// Returns true if the programs on this machine may use links (our own transport) beside
    /// gRPC. That is true for all servers and two thirds of the other machines, and for all if
    /// there are only hiccups.
    #[must_use]
    pub fn has_links(&self, machine: Machine) -> bool {
        // Simulated gRPC connects for each call, and fails if a cut begins just then. TCP resends.
        matches!(machine, Machine::Server(_))
            || self.shared.plan.hiccups
            || !drawn(self.shared.plan.seed, "links", machine).is_multiple_of(3)
    }

    #[must_use]
    pub fn plan(&self) -> &Plan {
        &self.shared.plan
    }

    #[must_use]
    pub fn recorder(&self) -> &Recorder {
        &self.shared.recorder
    }

    /// Subscribes to the internal events. Each event comes with its time, and the id of its server
    /// or client.
    #[must_use]
    pub fn on_happening(&self) -> mpsc::UnboundedReceiver<(Time, u64, Happening)> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.inner().listeners.push(sender);
        receiver
    }

    /// Sets the drift of a machine's clock from now on, in parts per million of true time. A
    /// negative value slows the clock.
    pub fn drift(&self, machine: Machine, ppm: i64) {
        self.recorder().add(|history| {
            history.drift_ppm_max = history.drift_ppm_max.max(ppm.unsigned_abs());
            history.clocks_within_allowance = history.drift_ppm_max <= DRIFT_ALLOWANCE_PPM;
        });
        let now = self.recorder().now();
        let mut inner = self.inner();
        let local = inner.drift.get(&machine).map_or(now, |drift| drift.local_ns(now));
        inner.drift.insert(machine, Drift { ppm, since: now, local });
    }

    /// Creates a client that knows these servers. Create and use it only on a client's machine; see
    /// [`World::spawn_on_client`].
    pub fn client(&self, servers: &[u64], deadline: Duration) -> Result<Client, String> {
        self.builder(servers, deadline).build().map_err(|error| error.to_string())
    }

    /// In most seeds plain writes get no numbers, because a number would hide a write that the
    /// servers apply twice.
    pub fn builder(&self, servers: &[u64], deadline: Duration) -> ClientBuilder {
        let is_numbered = self.plan().hiccups || self.plan().seed.is_multiple_of(4);
        Client::builder(servers.iter().map(|id| endpoint(*id))).deadline(deadline).numbered_writes(is_numbered)
    }

    /// Spawns `work` on a client's machine.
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
        // With a box, rustc doesn't compile madsim's task code again for each caller.
        node.spawn(futures::FutureExt::boxed(work))
    }

    /// Lets the state grow by at most `spare_bytes` from its present size. `None` lifts the limit.
    pub fn bound_state(&self, spare_bytes: Option<u64>) {
        let mut inner = self.inner();
        inner.state_bytes_max = spare_bytes.map(|spare_bytes| inner.states.newest_bytes() + spare_bytes);
    }

    /// The newest revision and the compacted one, so that workers can aim at the edges of history.
    #[must_use]
    pub fn revisions(&self) -> (u64, u64) {
        let stats = self.inner().states.newest_stats();
        (stats.revision, stats.compacted)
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
