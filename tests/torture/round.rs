//! Runs one round, which has the same phases as a simulated run:
//!
//! 1. Clients work while the seed's faults are injected.
//! 2. The faults are lifted from a majority of the servers, which must then serve every kind of
//!    operation.
//! 3. The remaining faults are lifted, and all servers must reach the same state.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use rand::{SeedableRng, rngs::SmallRng};
use ringfence_cluster::Cluster;
use ringfence_simulation::{
    checkers::{self, Broken, Verdict},
    history::{ClientId, Condition, History, Liveness, Machine, Recorder},
    report::{Figures, Run},
    schedule::{Injector, Schedule, Target},
    testbed::{Processes, Testbed},
    watched_log::{self, BLANK},
    workload::{self, Stop, Weights},
};
use tokio::task::JoinHandle;

use crate::{
    conditions::Conditions,
    control::{self, Control},
    disks::{Disk, Kind},
    field::Field,
    machines,
    net::{Host, Net},
    scroll::{self, Scroll},
    servers::Servers,
    target::ProcessTarget,
    watcher,
};

/// The timeout for a new cluster's first election.
const LEADS_WITHIN: Duration = Duration::from_secs(60);
/// Once the faults are lifted from a majority of the servers, every kind of operation must succeed
/// within this time. It is twice the simulation's limit, because other programs share this machine.
const WORKS_WITHIN: Duration = Duration::from_secs(120);
/// The timeout for all servers to reach the same state after all faults are lifted.
const SAME_WITHIN: Duration = Duration::from_secs(120);
/// The timeout for the log's watchers to receive the last revision.
const WATCHED_WITHIN: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(100);

/// The configuration of a round.
#[derive(Debug)]
pub struct Plan {
    /// The round's schedule: its faults, servers, clients and times.
    pub schedule: Schedule,
    /// The networks, if there are any.
    pub net: Option<Net>,
    /// The run's lasting conditions.
    pub conditions: Arc<Conditions>,
    /// The round's working directory.
    pub directory: PathBuf,
    /// The server's program.
    pub program: PathBuf,
    /// The preloaded library that controls syncs and the clock, if it is built.
    pub library: Option<PathBuf>,
}

/// The result of a round.
#[derive(Debug)]
pub struct Outcome {
    /// All events of the round that are visible from outside the servers.
    pub history: History,
    /// The checkers' verdict, plus failures that the history doesn't show.
    pub verdict: Verdict,
    /// The round's statistics.
    pub run: Run,
    /// Packets that were dropped by faults.
    pub packets: u64,
    /// Observations that aren't failures.
    pub notes: Vec<String>,
}

/// A running round. Dropping it stops its processes and tasks, but leaves mounts and networks.
struct Round {
    target: Arc<ProcessTarget>,
    field: Arc<Field>,
    testbed: Testbed,
    scroll: Scroll,
    watching: Vec<JoinHandle<()>>,
}

/// Runs a round.
///
/// # Errors
/// If the setup fails. Failures during the round are in the outcome.
pub async fn play(plan: &Plan) -> Result<Outcome> {
    let begun = Instant::now();
    let recorder = Recorder::new(move || u64::try_from(begun.elapsed().as_nanos()).unwrap_or(u64::MAX));
    let round = Round::start(plan, recorder.clone())?;
    let (history, mut wrong) = round.run_phases(plan).await;
    let mut verdict = tokio::task::block_in_place(|| checkers::check(&history));
    wrong.extend(round.field.servers.wrong());
    wrong.extend(round.scroll.different());
    wrong.extend(watched_log::described(&round.scroll.told(), &history.calls));
    verdict.broken.extend(wrong);
    verdict.broken.sort_by_key(|broken| broken.at);
    let mut figures = Figures::of(&history, &BTreeMap::new());
    // Correct two statistics. The history records status reports as installed snapshots, although
    // no snapshot need have been installed. And the number of opened sessions has to be taken from
    // the clients' calls, since it is visible nowhere else.
    figures.snapshots_installed = 0;
    figures.sessions_opened = figures.operations.get("open session").map_or(0, |endings| endings.ok);
    figures.lives = round.field.servers.lives();
    let run = Run::of(plan.schedule.seed, 0, &verdict, begun.elapsed(), figures);
    let packets = round.target.dropped().await.all();
    let notes = round.field.servers.notes();
    round.end().await;
    Ok(Outcome { history, verdict, run, packets, notes })
}

/// Writes the servers' files, without starting them.
fn cluster(plan: &Plan, directory: &Path) -> Result<Cluster> {
    let schedule = &plan.schedule;
    let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    let mut builder = Cluster::builder()
        .several_workers()
        .name("torture")
        .nodes(schedule.servers.into())
        .directory(directory)
        .binary(&plan.program)
        .setting("snapshot_entries", number(schedule.snapshot_entries))
        .setting("keep_entries", number(schedule.keep_entries))
        // Turn off automatic compaction. Then only the clients compact history, so the checkers
        // know which events a watch may miss.
        .setting("history_bytes", number(1 << 40))
        .setting("disk_reserve_bytes", number(crate::disks::RESERVE_BYTES));
    // Only the default timeouts adapt to the network.
    if plan.conditions.all().is_empty() {
        builder = builder
            .setting("heartbeat_ms", number(schedule.heartbeat_ms))
            .setting("election_timeout_ms_min", number(schedule.election_ms))
            .setting("election_timeout_ms_max", number(schedule.election_ms * 2));
    }
    for id in 1..=u64::from(schedule.servers) {
        let net = plan.net.as_ref().map(|net| net.there(Host::Machine(Machine::Server(id))));
        let library = plan.library.as_ref().map(|library| control::preloading(library, &control_file(plan, id)));
        builder = builder.through(id, net.into_iter().chain(library).flatten().collect());
    }
    match plan.net {
        Some(_) => plan.conditions.build(builder, schedule.servers),
        None => builder.build().context("make the cluster's files"),
    }
}

fn control_file(plan: &Plan, id: u64) -> PathBuf {
    plan.directory.join(format!("control-{id}"))
}

/// Creates each server's control file.
fn controls(plan: &Plan) -> Result<BTreeMap<u64, Control>> {
    let ids = (1..=u64::from(plan.schedule.servers)).filter(|_| plan.library.is_some());
    let delay_us = plan.conditions.sync_delay_us();
    ids.map(|id| Ok((id, Control::make(control_file(plan, id))?.with_sync_delay(delay_us)?))).collect()
}

/// If we are root, gives the servers the three kinds of disk in rotation. The seed decides which
/// kind comes first.
fn disks(plan: &Plan, cluster: &Cluster) -> Result<BTreeMap<u64, Disk>> {
    let mut disks = BTreeMap::new();
    for node in cluster.nodes() {
        let kind = match (plan.schedule.seed + node.id()) % 3 {
            _ if plan.net.is_none() => Kind::Directory,
            0 => Kind::Directory,
            1 => Kind::Memory,
            _ => Kind::Image,
        };
        disks.insert(node.id(), Disk::make(node.data(), kind)?);
    }
    Ok(disks)
}

impl Round {
    fn start(plan: &Plan, recorder: Recorder) -> Result<Self> {
        fs::create_dir_all(&plan.directory).with_context(|| format!("create {}", plan.directory.display()))?;
        let cluster = cluster(plan, &plan.directory)?;
        let disks = disks(plan, &cluster)?;
        let servers = Servers::new(cluster, recorder.clone());
        let machine = |name: String, host: Host| {
            let network = plan.net.as_ref().map(|net| net.file(host));
            machines::Machine::start(&name, network.as_deref()).with_context(|| format!("start {name}"))
        };
        let mut clients: BTreeMap<ClientId, machines::Machine> = BTreeMap::new();
        for number in 1..=u32::from(plan.schedule.clients) {
            let host = Host::Machine(Machine::Client(number));
            clients.insert(number, machine(format!("client {number}"), host)?);
            recorder.condition(Condition::Up(Machine::Client(number)));
        }
        let field = Field::new(servers, recorder.clone(), clients, machine("watcher".to_owned(), Host::Watcher)?);
        let target = Arc::new(ProcessTarget::new(field.clone(), plan.net.clone(), disks, controls(plan)?));
        let scroll = Scroll::default();
        let there = field.watcher.handle();
        let mut watching = vec![tokio::spawn(watcher::watch_exits(field.clone()))];
        for id in field.servers.ids() {
            watching.push(there.spawn(watcher::watch(field.clone(), id)));
            watching.push(there.spawn(scroll::follow(field.clone(), scroll.clone(), id)));
        }
        let testbed = Testbed::new(field.clone(), recorder);
        Ok(Self { target, field, testbed, scroll, watching })
    }

    /// Runs all phases. Returns the history, and the failures that the history doesn't show.
    async fn run_phases(&self, Plan { schedule, conditions, .. }: &Plan) -> (History, Vec<Broken>) {
        let servers = &self.field.servers;
        // Heal the links that the previous round cut.
        self.target.mend_network().await;
        for id in servers.ids() {
            servers.boot(id, || true).await;
        }
        self.in_time("somebody leads a new cluster", LEADS_WITHIN, || match self.field.leader() {
            Some(_) => Ok(()),
            None => Err("nobody leads".to_owned()),
        })
        .await;
        // Wait until the cluster has raised its feature level. That change must get revision 1, so
        // no client may write earlier.
        self.in_time("a new cluster has its feature level", LEADS_WITHIN, || {
            let newest = |history: &History| history.applied.iter().map(|applied| applied.revision).max();
            match self.testbed.recorder().read(newest) {
                Some(BLANK..) => Ok(()),
                _ => Err("it has no revision yet".to_owned()),
            }
        })
        .await;
        let weights = Weights::draw(&mut SmallRng::seed_from_u64(schedule.seed));
        let faults = Injector::start(self.target.clone(), schedule);
        let mut clients = workload::start(&self.testbed, &weights, schedule.seed, Stop::new());
        let begun = conditions.set_small_mtu(Some(schedule.seed % u64::from(schedule.servers) + 1));
        tokio::time::sleep(Duration::from_secs(schedule.seconds.into())).await;
        // A server can't catch up through a wrong MTU, so that condition ends with the faults.
        if let Err(error) = begun.and(conditions.set_small_mtu(None)) {
            servers.broken("router", format!("{error:#}"));
        }

        faults.end();
        faults.settle().await;
        let core: Vec<u64> = faults.mend_core().await.into_iter().collect();
        workload::liveness_at(&self.testbed, &core, WORKS_WITHIN).await;
        faults.mend_all().await;
        clients.finish().await;
        let mut wrong = Vec::new();
        if let Err(what) = workload::final_read(&mut clients).await {
            wrong.push(Broken { checker: "progress", at: self.testbed.recorder().now(), what });
        }
        self.in_time("all servers come to the same state", SAME_WITHIN, || self.same_state()).await;
        let last = self.testbed.recorder().read(|history| history.last_revision);
        let told = || match self.scroll.whole() {
            whole if whole >= last => Ok(()),
            whole => Err(format!("received up to revision {whole} of {last}")),
        };
        self.in_time("the log's watchers receive every revision", WATCHED_WITHIN, told).await;
        (self.history(last), wrong)
    }

    /// Finishes the history, and adds the log that the watchers received.
    fn history(&self, last: u64) -> History {
        let recorder = self.testbed.recorder();
        let told = self.scroll.told();
        let entries = recorder.read(|history| watched_log::entries(&told, &history.calls));
        let known = recorder.read(|history| watched_log::known(history, &self.scroll.heard()));
        // Add the log only if it is complete. If its last entries were missing, the checkers would
        // report false failures.
        if self.scroll.whole() >= last {
            for (index, entry) in entries {
                recorder.entry(index, entry);
            }
            known.into_iter().for_each(|(index, at)| recorder.known(index, at));
        }
        recorder.finish()
    }

    /// Checks that all servers have applied the same index, and have the same hash.
    fn same_state(&self) -> Result<(), String> {
        let last = |id: u64| {
            let last = |history: &History| {
                let applied = history.applied.iter().rev().find(|applied| applied.server == id)?;
                Some((applied.index, applied.hash))
            };
            self.testbed.recorder().read(last)
        };
        let states: BTreeMap<u64, _> = self.field.servers.ids().into_iter().map(|id| (id, last(id))).collect();
        let different: BTreeSet<_> = states.values().collect();
        match different.len() {
            1 => Ok(()),
            _ => Err(format!("index and hash of each: {states:x?}")),
        }
    }

    /// Polls `condition` until it succeeds, and records whether it did so within `limit`.
    async fn in_time(&self, what: &str, limit: Duration, condition: impl Fn() -> Result<(), String>) {
        let recorder = self.testbed.recorder();
        let (from, begun) = (recorder.now(), Instant::now());
        let mut last = condition();
        while last.is_err() && begun.elapsed() < limit {
            tokio::time::sleep(POLL).await;
            last = condition();
        }
        let done = last.is_ok().then(|| recorder.now());
        recorder.liveness(Liveness { what: what.to_owned(), from, done, last: last.err().unwrap_or_default() });
    }

    async fn end(self) {
        self.watching.iter().for_each(JoinHandle::abort);
        self.field.end();
        self.field.servers.end_all().await;
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        self.watching.iter().for_each(JoinHandle::abort);
        self.field.end();
    }
}
