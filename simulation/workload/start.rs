//! Starts the workers, each on its client's machine, and waits for them.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use rand::{SeedableRng, rngs::SmallRng};

use super::{
    Stop, Weights, elections, keys,
    kind::{Kind, Life},
    locks, reads, sessions, watches,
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

/// Starts all workers. They work until they are told to stop.
#[must_use]
pub fn start(testbed: &Testbed, weights: &Weights, seed: u64, stop: Stop) -> Workers {
    ringfence_probes::unsure::clear();
    let common = Arc::new(Common::new(testbed, weights, stop));
    let clients = testbed.clients();
    let numbers = kinds(weights).into_iter();
    #[cfg(madsim)]
    let numbers = numbers.chain(simulated_kinds(testbed, weights));
    let all: Vec<Kind> = numbers.flat_map(|(kind, number)| std::iter::repeat_n(kind, number as usize)).collect();
    let mut machines = Vec::new();
    for (place, client) in clients.iter().enumerate() {
        // Distribute the workers round-robin, so that all clients get a similar number and mix of
        // workers.
        let mine = all.iter().cloned().enumerate().skip(place).step_by(clients.len());
        let mine: Vec<(u64, Kind)> = mine.map(|(number, kind)| (number as u64, kind)).collect();
        #[cfg(madsim)]
        machines.push(tokio::spawn(works_on(common.clone(), *client, seed, mine)));
        #[cfg(not(madsim))]
        machines.push(testbed.spawn_on_client(*client, client_works(common.clone(), *client, seed, mine)));
    }
    Workers { common, machines }
}

/// Returns the kinds of workers to start, and how many of each. A worker's place in this order
/// determines its seed.
fn kinds(weights: &Weights) -> Vec<(Kind, u64)> {
    let numbered = (weights.writers as f64 * weights.numbered).round() as u64;
    vec![
        (Kind::new(locks::locker), weights.lockers),
        (Kind::new(elections::candidate), weights.candidates),
        (Kind::new(elections::observer), weights.observers),
        (Kind::new(sessions::mortal), weights.mortals),
        (Kind::new(|worker| keys::writer(worker, true)), numbered),
        (Kind::new(|worker| keys::writer(worker, false)), weights.writers.saturating_sub(numbered)),
        (Kind::new(reads::reader), weights.readers),
        // Never cancel watchers. Some must run until the world ends, and the others stop promptly
        // by themselves.
        (Kind::new(watches::watcher).living(Life::Unlimited), weights.watchers),
        (Kind::new(reads::describer), weights.describers),
        (Kind::new(keys::compactor), weights.compactors),
        (Kind::new(locks::breaker), weights.breakers),
        (Kind::new(reads::former_reader), weights.readers.min(FORMER_READERS_MAX)),
        (Kind::new(reads::newcomer_reader), weights.readers.min(NEWCOMER_READERS_MAX)),
    ]
}

/// Like [`kinds`], for the work that only the simulated world has.
#[cfg(madsim)]
fn simulated_kinds(testbed: &Testbed, weights: &Weights) -> Vec<(Kind, u64)> {
    use super::{
        commands::{
            backups, claims, connections, edges, ends, forwarded, logins, own_writes, raw_watches, rules, settings,
            transactions, users,
        },
        coordination, moments, plain, redis, zookeeper,
    };
    let (plan, commands) = (testbed.plan(), &weights.commands);
    if plan.hiccups {
        let servers = testbed.servers().into_iter().filter(|server| Some(*server) != plan.failing_leader);
        let callers = servers.flat_map(super::steady::workers).chain(super::unshaken::workers());
        return callers.map(|kind| (kind, 1)).collect();
    }
    let if_allowed = |technique: Technique, number: u64| if plan.allows(technique) { number } else { 0 };
    let mut all = vec![
        (Kind::new(transactions::transactor), commands.transactors),
        (Kind::new(claims::claimer), commands.claimers),
        // If a full state refuses one of a connection's ordered writes, the later writes are
        // renumbered, so the checker couldn't know their order.
        (Kind::new(connections::connected), if plan.may_fill_state { 0 } else { commands.connected }),
        (Kind::new(rules::ruler), commands.ruled.min(1)),
        (Kind::new(rules::ruled), commands.ruled),
        (Kind::new(settings::operator), commands.operators),
        (Kind::new(raw_watches::raw_watcher), commands.raw_watchers),
        (Kind::new(backups::archivist), commands.archivists),
        (Kind::new(plain::contender), commands.contenders),
        (Kind::new(plain::inspector), commands.lookers),
        (Kind::new(users::repeater), if_allowed(Technique::Repeater, commands.ruled.min(1))),
        (Kind::new(users::intruder), if_allowed(Technique::Intruder, commands.ruled.min(1))),
        (Kind::new(plain::listener), if_allowed(Technique::Proclaims, commands.contenders.min(2))),
        (Kind::new(plain::resender), commands.resenders),
        (Kind::new(edges::straggler), commands.stragglers),
        (Kind::new(plain::holder), commands.holders),
        (Kind::new(own_writes::rereader), if_allowed(Technique::SlowConfirmations, commands.rereaders)),
    ];
    let common = all.len();
    if plan.zookeeper {
        for _ in 0..3 {
            all.extend([(Kind::new(zookeeper::pipeliner), 1), (Kind::new(zookeeper::locker), 1)]);
        }
        all.push((Kind::new(ends::expirer), 1));
    }
    if plan.redis {
        let recipes = [redis::Recipe::String, redis::Recipe::Hash, redis::Recipe::Time];
        for _ in 0..3 {
            all.extend(recipes.map(|recipe| (Kind::new(move |worker| redis::locker(worker, recipe)), 1)));
            all.extend([(Kind::new(redis::racer), 2), (Kind::new(redis::subscriber), 1)]);
        }
        all.extend([(Kind::new(redis::publisher), 4), (Kind::new(redis::tallier), 3)]);
    }
    if plan.sets {
        for _ in 0..2 {
            all.push((Kind::new(coordination::set_locker), 1));
            all.push((Kind::new(coordination::patient_set_locker).living(Life::Enduring), 1));
            all.extend([(Kind::new(coordination::set_resumer), 1), (Kind::new(coordination::ranked_candidate), 1)]);
        }
        for priority in 1..=4 {
            all.push((Kind::new(move |worker| coordination::contestant(worker, priority)).living(Life::Enduring), 1));
        }
        all.extend([(Kind::new(coordination::ranked_candidate), 1), (Kind::new(coordination::hung_holder), 1)]);
    }
    if plan.moments {
        all.extend(moments::workers().map(|(kind, number, technique)| (kind, if_allowed(technique, number))));
        all.push((Kind::new(edges::crowd), 1));
    }
    if weights.is_small {
        let mut rng = SmallRng::seed_from_u64(plan.seed);
        let share = if plan.moments { 0.8 } else { 0.5 };
        all[common..]
            .iter_mut()
            .for_each(|(_, number)| *number *= u64::from(rand::RngExt::random_bool(&mut rng, share)));
    }
    // It ends others' claims, which can hide a forgotten waiter. So it joins only the seeds in
    // which that happens anyway.
    all.push((Kind::new(plain::improviser), weights.breakers.min(1)));
    all.push((Kind::new(forwarded::burster), if plan.fates { 2 } else { 0 }));
    let with_logins = [Kind::new(logins::administrator), Kind::new(logins::bystander), Kind::new(logins::visitor)];
    all.extend(with_logins.map(|kind| (kind, commands.ruled.min(1))));
    all.push((Kind::new(logins::visitor), commands.ruled.min(2)));
    all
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
    let work = (kind.work)(worker);
    match kind.life {
        Life::Limited => drop(common.cut.or(work).await),
        Life::Unlimited => work.await,
        #[cfg(madsim)]
        Life::Enduring => {
            let _enduring = Counted::new(&common.enduring);
            work.await;
        }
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
