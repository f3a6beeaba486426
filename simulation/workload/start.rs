//! Starts the workers, each on its client's machine, and waits for them.

use std::{
    future::Future,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use rand::{SeedableRng, rngs::SmallRng};

use super::{
    Stop, Weights, elections, keys, locks, reads, sessions, watches,
    worker::{ClientState, Common, Counted, Worker},
};
#[cfg(madsim)]
use crate::techniques::Technique;
use crate::{
    history::ClientId,
    testbed::{JoinHandle, Testbed},
};

/// Maximum time for a worker to finish its last call and clean up. Workers that take longer are
/// cancelled.
const END_MAX: Duration = Duration::from_secs(20);

/// Maximum number of workers that read on a server which has just received a snapshot. They rarely
/// have work.
const NEWCOMER_READERS_MAX: u64 = 2;
/// Maximum number of workers that read on a former leader. They rarely have work, but poll
/// constantly.
const FORMER_READERS_MAX: u64 = 4;

/// The running workers of all clients.
pub struct Workers {
    pub(super) common: Arc<Common>,
    machines: Vec<JoinHandle<()>>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Locker,
    Candidate,
    Observer,
    Mortal,
    Writer {
        numbered: bool,
    },
    Reader,
    FormerReader,
    NewcomerReader,
    Watcher,
    Describer,
    Compactor,
    Breaker,
    #[cfg(madsim)]
    Command(SimulatedKind),
}

/// The kinds of work that only the simulated world has.
#[cfg(madsim)]
#[derive(Clone, Copy, Debug, PartialEq)]
enum SimulatedKind {
    Transactor,
    Claimer,
    Connected,
    Ruler,
    Ruled,
    Operator,
    RawWatcher,
    Archivist,
    Contender,
    Resender,
    Straggler,
    Crowd,
    Inspector,
    Expirer,
    ZooKeeperPipeliner,
    ZooKeeperLocker,
    RedisLocker(super::redis::Recipe),
    RedisRacer,
    RedisTallier,
    RedisPublisher,
    RedisSubscriber,
    SetLocker,
    PatientSetLocker,
    SetResumer,
    RankedCandidate,
    Contestant { priority: u16 },
    HungHolder,
    Repeater,
    Intruder,
    Listener,
    Moment(super::moments::Kind),
}

/// Starts all workers. They work until they are told to stop.
#[must_use]
pub fn start(testbed: &Testbed, weights: &Weights, seed: u64, stop: Stop) -> Workers {
    ringfence_probes::unsure::clear();
    let common = Arc::new(Common::new(testbed, weights, stop));
    let clients = testbed.clients();
    let all = kinds(weights);
    #[cfg(madsim)]
    let all = if testbed.plan().zookeeper { with_zookeeper(all) } else { all };
    #[cfg(madsim)]
    let all = if testbed.plan().redis { with_redis(all) } else { all };
    #[cfg(madsim)]
    let all = if testbed.plan().sets { with_sets(all) } else { all };
    #[cfg(madsim)]
    let all = if testbed.plan().moments { with_moments(all) } else { all };
    #[cfg(madsim)]
    let all: Vec<Kind> =
        all.into_iter().filter(|kind| technique(*kind).is_none_or(|its| testbed.plan().allows(its))).collect();
    let mut machines = Vec::new();
    for (place, client) in clients.iter().enumerate() {
        // Distribute the workers round-robin, so that all clients get a similar number and mix of
        // workers.
        let mine = all.iter().copied().enumerate().skip(place).step_by(clients.len());
        let mine: Vec<(u64, Kind)> = mine.map(|(number, kind)| (number as u64, kind)).collect();
        #[cfg(madsim)]
        machines.push(tokio::spawn(works_on(common.clone(), *client, seed, mine)));
        #[cfg(not(madsim))]
        machines.push(testbed.spawn_on_client(*client, client_works(common.clone(), *client, seed, mine)));
    }
    Workers { common, machines }
}

/// Returns the kind of each worker to start.
fn kinds(weights: &Weights) -> Vec<Kind> {
    let numbered = (weights.writers as f64 * weights.numbered).round() as u64;
    let numbers = [
        (Kind::Locker, weights.lockers),
        (Kind::Candidate, weights.candidates),
        (Kind::Observer, weights.observers),
        (Kind::Mortal, weights.mortals),
        (Kind::Writer { numbered: true }, numbered),
        (Kind::Writer { numbered: false }, weights.writers.saturating_sub(numbered)),
        (Kind::Reader, weights.readers),
        (Kind::Watcher, weights.watchers),
        (Kind::Describer, weights.describers),
        (Kind::Compactor, weights.compactors),
        (Kind::Breaker, weights.breakers),
        (Kind::FormerReader, weights.readers.min(FORMER_READERS_MAX)),
        (Kind::NewcomerReader, weights.readers.min(NEWCOMER_READERS_MAX)),
    ];
    let numbers = numbers.into_iter().chain(commands(weights));
    numbers.flat_map(|(kind, number)| (0..number).map(move |_| kind)).collect()
}

#[cfg(madsim)]
fn with_zookeeper(mut kinds: Vec<Kind>) -> Vec<Kind> {
    kinds.extend([SimulatedKind::ZooKeeperPipeliner, SimulatedKind::ZooKeeperLocker].map(Kind::Command).repeat(3));
    kinds.push(Kind::Command(SimulatedKind::Expirer));
    kinds
}

#[cfg(madsim)]
fn with_redis(mut kinds: Vec<Kind>) -> Vec<Kind> {
    use super::redis::Recipe;
    let lockers = [Recipe::String, Recipe::Hash, Recipe::Time].map(SimulatedKind::RedisLocker);
    let others = [SimulatedKind::RedisRacer, SimulatedKind::RedisRacer, SimulatedKind::RedisSubscriber];
    kinds.extend(
        [lockers, others].concat().repeat(3).into_iter().chain([SimulatedKind::RedisPublisher]).map(Kind::Command),
    );
    kinds.extend([Kind::Command(SimulatedKind::RedisTallier)].repeat(3));
    kinds
}

#[cfg(madsim)]
fn with_sets(mut kinds: Vec<Kind>) -> Vec<Kind> {
    let pairs = [
        SimulatedKind::SetLocker,
        SimulatedKind::PatientSetLocker,
        SimulatedKind::SetResumer,
        SimulatedKind::RankedCandidate,
    ];
    let contestants = (1..=4).map(|priority| SimulatedKind::Contestant { priority });
    let others = [SimulatedKind::RankedCandidate, SimulatedKind::HungHolder];
    kinds.extend(pairs.repeat(2).into_iter().chain(contestants).chain(others).map(Kind::Command));
    kinds
}

#[cfg(madsim)]
fn with_moments(mut kinds: Vec<Kind>) -> Vec<Kind> {
    // Leave out the workers that send ordered writes over connections. If a state at its memory
    // limit refuses one such write, the later writes are renumbered, so the checker couldn't know
    // their order.
    kinds.retain(|kind| *kind != Kind::Command(SimulatedKind::Connected));
    kinds.extend(super::moments::WORKERS.map(|kind| Kind::Command(SimulatedKind::Moment(kind))));
    kinds.push(Kind::Command(SimulatedKind::Crowd));
    kinds
}

/// The technique that a kind of worker belongs to.
#[cfg(madsim)]
fn technique(kind: Kind) -> Option<Technique> {
    match kind {
        Kind::Command(SimulatedKind::Repeater) => Some(Technique::Repeater),
        Kind::Command(SimulatedKind::Intruder) => Some(Technique::Intruder),
        Kind::Command(SimulatedKind::Listener) => Some(Technique::Proclaims),
        Kind::Command(SimulatedKind::Moment(kind)) => Some(kind.technique()),
        _ => None,
    }
}

#[cfg(madsim)]
fn commands(weights: &Weights) -> [(Kind, u64); 15] {
    let commands = &weights.commands;
    [
        (SimulatedKind::Transactor, commands.transactors),
        (SimulatedKind::Claimer, commands.claimers),
        (SimulatedKind::Connected, commands.connected),
        (SimulatedKind::Ruler, commands.ruled.min(1)),
        (SimulatedKind::Ruled, commands.ruled),
        (SimulatedKind::Operator, commands.operators),
        (SimulatedKind::RawWatcher, commands.raw_watchers),
        (SimulatedKind::Archivist, commands.archivists),
        (SimulatedKind::Contender, commands.contenders),
        (SimulatedKind::Inspector, commands.lookers),
        (SimulatedKind::Repeater, commands.ruled.min(1)),
        (SimulatedKind::Intruder, commands.ruled.min(1)),
        (SimulatedKind::Listener, commands.contenders.min(2)),
        (SimulatedKind::Resender, commands.resenders),
        (SimulatedKind::Straggler, commands.resenders.min(1)),
    ]
    .map(|(kind, number)| (Kind::Command(kind), number))
}

#[cfg(not(madsim))]
fn commands(_: &Weights) -> [(Kind, u64); 0] {
    []
}

/// Runs a client's workers, and restarts them after each time that the client's machine is switched
/// off.
#[cfg(madsim)]
async fn works_on(common: Arc<Common>, me: ClientId, seed: u64, kinds: Vec<(u64, Kind)>) {
    for life in 0.. {
        let works = client_works(common.clone(), me, seed.wrapping_add(life), kinds.clone());
        if common.testbed.spawn_on_client(me, works).await.is_ok() {
            return;
        }
        while !common.stop.stopped() && !common.testbed.is_client_on(me) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        if common.stop.stopped() {
            return;
        }
    }
}

/// Runs the workers of one client.
async fn client_works(common: Arc<Common>, me: ClientId, seed: u64, kinds: Vec<(u64, Kind)>) {
    let shared = match ClientState::new(&common.testbed, me) {
        Ok(shared) => Arc::new(shared),
        Err(error) => panic!("client {me} can't be made: {error}"),
    };
    let mut workers = Vec::new();
    for (number, kind) in kinds {
        let rng = SmallRng::seed_from_u64(seed ^ (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let worker = Worker { common: common.clone(), shared: shared.clone(), rng };
        workers.push(tokio::spawn(counted(common.clone(), kind, worker)));
    }
    for worker in workers {
        // The task fails only if it panics, and a panic aborts the simulation anyway.
        drop(worker.await);
    }
}

async fn counted(common: Arc<Common>, kind: Kind, worker: Worker) {
    let _counted = Counted::new(&common.working);
    match kind {
        // Never cancel watchers. Some must run until the world ends, and the others stop promptly
        // by themselves.
        Kind::Watcher => work(kind, worker).await,
        // These workers keep running through the calm period after the faults.
        #[cfg(madsim)]
        Kind::Command(SimulatedKind::PatientSetLocker | SimulatedKind::Contestant { .. }) => {
            let _enduring = Counted::new(&common.enduring);
            work(kind, worker).await;
        }
        _ => drop(common.cut.or(work(kind, worker)).await),
    }
}

fn work(kind: Kind, worker: Worker) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    match kind {
        Kind::Locker => Box::pin(locks::locker(worker)),
        Kind::Candidate => Box::pin(elections::candidate(worker)),
        Kind::Observer => Box::pin(elections::observer(worker)),
        Kind::Mortal => Box::pin(sessions::mortal(worker)),
        Kind::Writer { numbered } => Box::pin(keys::writer(worker, numbered)),
        Kind::Reader => Box::pin(reads::reader(worker)),
        Kind::FormerReader => Box::pin(reads::former_reader(worker)),
        Kind::NewcomerReader => Box::pin(reads::newcomer_reader(worker)),
        Kind::Watcher => Box::pin(watches::watcher(worker)),
        Kind::Describer => Box::pin(reads::describer(worker)),
        Kind::Compactor => Box::pin(keys::compactor(worker)),
        Kind::Breaker => Box::pin(locks::breaker(worker)),
        #[cfg(madsim)]
        Kind::Command(kind) => command(kind, worker),
    }
}

#[cfg(madsim)]
fn command(kind: SimulatedKind, worker: Worker) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    use super::{
        commands::{backups, claims, connections, edges, ends, raw_watches, rules, settings, transactions, users},
        coordination, redis,
    };
    match kind {
        SimulatedKind::Transactor => Box::pin(transactions::transactor(worker)),
        SimulatedKind::Claimer => Box::pin(claims::claimer(worker)),
        SimulatedKind::Connected => Box::pin(connections::connected(worker)),
        SimulatedKind::Ruler => Box::pin(rules::ruler(worker)),
        SimulatedKind::Ruled => Box::pin(rules::ruled(worker)),
        SimulatedKind::Operator => Box::pin(settings::operator(worker)),
        SimulatedKind::RawWatcher => Box::pin(raw_watches::raw_watcher(worker)),
        SimulatedKind::Archivist => Box::pin(backups::archivist(worker)),
        SimulatedKind::Contender => Box::pin(super::plain::contender(worker)),
        SimulatedKind::Resender => Box::pin(super::plain::resender(worker)),
        SimulatedKind::Straggler => Box::pin(edges::straggler(worker)),
        SimulatedKind::Crowd => Box::pin(edges::crowd(worker)),
        SimulatedKind::Inspector => Box::pin(super::plain::inspector(worker)),
        SimulatedKind::Expirer => Box::pin(ends::expirer(worker)),
        SimulatedKind::ZooKeeperPipeliner => Box::pin(super::zookeeper::pipeliner(worker)),
        SimulatedKind::ZooKeeperLocker => Box::pin(super::zookeeper::locker(worker)),
        SimulatedKind::RedisLocker(recipe) => Box::pin(redis::locker(worker, recipe)),
        SimulatedKind::RedisRacer => Box::pin(redis::racer(worker)),
        SimulatedKind::RedisTallier => Box::pin(redis::tallier(worker)),
        SimulatedKind::RedisPublisher => Box::pin(redis::publisher(worker)),
        SimulatedKind::RedisSubscriber => Box::pin(redis::subscriber(worker)),
        SimulatedKind::SetLocker => Box::pin(coordination::set_locker(worker)),
        SimulatedKind::PatientSetLocker => Box::pin(coordination::patient_set_locker(worker)),
        SimulatedKind::SetResumer => Box::pin(coordination::set_resumer(worker)),
        SimulatedKind::RankedCandidate => Box::pin(coordination::ranked_candidate(worker)),
        SimulatedKind::Contestant { priority } => Box::pin(coordination::contestant(worker, priority)),
        SimulatedKind::HungHolder => Box::pin(coordination::hung_holder(worker)),
        SimulatedKind::Repeater => Box::pin(users::repeater(worker)),
        SimulatedKind::Intruder => Box::pin(users::intruder(worker)),
        SimulatedKind::Listener => Box::pin(super::plain::listener(worker)),
        SimulatedKind::Moment(kind) => super::moments::work(kind, worker),
    }
}

impl Workers {
    /// Tells the workers to stop, waits for the calls in progress, and drops the calls that don't
    /// finish in time. The long-running watchers continue until [`final_read`](super::final_read).
    pub async fn finish(&mut self) {
        self.common.stop.stop();
        let waiting = async {
            // Don't wait for the workers that outlast the others, such as the watchers that run
            // until the world ends.
            while self.common.working.load(Ordering::Relaxed) > self.common.enduring.load(Ordering::Relaxed) {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        drop(tokio::time::timeout(END_MAX, waiting).await);
        self.common.cut.stop();
    }

    /// Waits a while for all workers, and drops those that are still running.
    pub(super) async fn join(&mut self) {
        for mut machine in self.machines.drain(..) {
            if tokio::time::timeout(END_MAX, &mut machine).await.is_err() {
                machine.abort();
            }
        }
    }
}
