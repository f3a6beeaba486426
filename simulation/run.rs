//! Runs one seed in one world, in phases:
//!
//! 1. The clients work while faults strike the cluster.
//! 2. A majority of the servers is repaired, and must serve although all other faults last. Most
//!    small seeds skip this phase.
//! 3. The rest is repaired. Every operation must work, and all servers must reach the same state.
//! 4. In some seeds, a majority of the servers then lose their disks. The cluster must then refuse
//!    to work. In some others, an operator restores a backup under faults.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::BufWriter,
    panic::{self, AssertUnwindSafe},
    path::PathBuf,
    sync::{
        Arc, Mutex, Once,
        mpsc::{self, RecvTimeoutError},
    },
    time::{Duration, Instant},
};

use madsim::{Config, runtime::Runtime, time::TimeHandle};
use rand::{SeedableRng, rngs::SmallRng};
use ringfence_core::levels::LEVEL_NEWEST;
use ringfence_probes::{Bug, bugs, hit, marks, seeded};
use tracing::info;

use crate::{
    availability,
    checkers::{self, Broken, NO_PANIC, Verdict},
    history::{History, Liveness, Recorder, Time},
    report::{Figures, Run},
    schedule::{Ending, Injector, Profile, Schedule, lasting, operator::Operator, simulated::SimulatedTarget},
    techniques::Technique,
    trace::{To, Trace},
    workload::{self, Stop, Weights, Workers, patterns::Fleet},
    world::{Plan, World, client},
};

/// A world that still runs this long after its last fault counts as stuck.
const STUCK_AFTER: Duration = Duration::from_secs(900);
/// Maximum real time for which a world's simulated clock may stand still, as in a busy loop.
const REAL_TIME_MAX: Duration = Duration::from_secs(300);
/// Maximum time for each kind of operation once everything is repaired.
const WORKS_WITHIN: Duration = Duration::from_secs(60);
/// Maximum time for all members to reach the same state once everything is repaired.
const SAME_WITHIN: Duration = Duration::from_secs(60);
/// How long to check that a cluster refuses to work after a majority of its servers have lost their
/// disks.
const WAITS_FOR: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(250);
/// Stack size of a world's thread. Nested futures need a deep stack.
pub(crate) const STACK: usize = 16 << 20;

/// The options for running a seed.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The profile from which the faults are drawn. `None` leaves the choice to the seed.
    pub profile: Option<Profile>,
    /// For how many simulated seconds faults are injected. `None` leaves the size to the seed.
    pub seconds: Option<u32>,
    /// The planted mistake to enable.
    pub bug: Option<Bug>,
    /// A technique to leave out.
    pub without: Option<Technique>,
    /// The faults to inject. If `None`, they are generated from the seed.
    pub schedule: Option<Schedule>,
    /// Prints the trace to standard error.
    pub print: bool,
    /// Leaves openraft's lines out of the printed trace, except its warnings.
    pub hides_openraft: bool,
    /// Writes the trace to this file.
    pub trace_to: Option<PathBuf>,
    /// Includes all debug messages in the trace. Setting `print` or `trace_to` also enables this.
    pub detail: bool,
}

/// The result of running a seed.
#[derive(Debug)]
pub struct Outcome {
    pub schedule: Schedule,
    /// The lasting faults that the run has injected.
    pub ending: Ending,
    pub history: History,
    /// The checkers' findings, plus failures that need no checker: a panic, a stuck world, or an
    /// operation that didn't work.
    pub verdict: Verdict,
    /// Hash of the trace.
    pub trace: u64,
    /// The number of lines in the trace.
    pub lines: u64,
    /// The number of times that each mark was hit.
    pub marks: BTreeMap<&'static str, u64>,
    /// The run's duration in real time.
    pub real: Duration,
}

impl Outcome {
    /// Returns the violation that a report shows first.
    #[must_use]
    pub fn first_broken(&self) -> Option<&Broken> {
        self.verdict.broken.iter().min_by_key(|broken| broken.rank())
    }

    /// Summarizes the run in numbers.
    #[must_use]
    pub fn figures(&self) -> Run {
        let figures = Figures::of(&self.history, &self.marks);
        Run::of(self.schedule.seed, self.trace, &self.verdict, self.real, figures)
    }
}

/// Runs a seed on a new thread. Each world needs its own thread, because std seeds the iteration
/// order of hash maps once per thread, and planted mistakes are also enabled per thread.
#[must_use]
pub fn run(seed: u64, options: &Options) -> Outcome {
    capture_panics();
    let drawn = || Schedule::of_seed(seed, options.profile, options.seconds);
    let mut schedule = options.schedule.clone().unwrap_or_else(drawn);
    if let Some(technique) = options.without {
        technique.remove_from(&mut schedule);
    }
    let (options, copy, begun) = (options.clone(), schedule.clone(), Instant::now());
    let (trace, recorder) = (trace(&options), Recorder::simulated());
    let there = (trace.clone(), recorder.clone());
    let thread = std::thread::Builder::new().name(format!("{THREAD} {seed}")).stack_size(STACK);
    let (sender, ended) = mpsc::channel();
    // Sending fails only if the caller has stopped waiting, because the run took too long.
    let ran = thread.spawn(move || drop(sender.send(one(&copy, &options, there))));
    let mut outcome = match ran.map(|_| await_end(&ended, &trace)) {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(RecvTimeoutError::Disconnected)) => {
            nothing(schedule, "the world's thread panicked outside the simulation")
        }
        Ok(Err(RecvTimeoutError::Timeout)) => endless(schedule, &recorder, &trace),
        Err(error) => nothing(schedule, &format!("can't start the world's thread: {error}")),
    };
    outcome.real = begun.elapsed();
    outcome
}

/// Waits as long as the world's clock advances, because a busy machine can make a world slow.
fn await_end(ended: &mpsc::Receiver<Outcome>, trace: &Trace) -> Result<Outcome, RecvTimeoutError> {
    loop {
        let (before, _) = trace.last();
        match ended.recv_timeout(REAL_TIME_MAX) {
            Err(RecvTimeoutError::Timeout) if trace.last().0 > before => {}
            result => return result,
        }
    }
}

/// Builds the outcome of a world that couldn't start.
fn nothing(schedule: Schedule, why: &str) -> Outcome {
    let broken = vec![Broken { checker: NO_PANIC, at: 0, what: why.to_owned() }];
    Outcome {
        ending: Ending::default(),
        schedule,
        history: History::default(),
        verdict: Verdict { broken, ..Verdict::default() },
        trace: 0,
        lines: 0,
        marks: BTreeMap::new(),
        real: Duration::ZERO,
    }
}

/// Builds the outcome of a world that exceeded its real-time limit. Uses the history recorded so
/// far.
fn endless(schedule: Schedule, recorder: &Recorder, trace: &Trace) -> Outcome {
    let (moment, last) = trace.last();
    let at = nanoseconds(moment);
    let history = History { end: at, complaints: trace.complaints(), ..recorder.finish() };
    let why = match history.conditions.is_empty() {
        // The world's thread has already taken the history for the checkers.
        true => "its history is complete, but a checker doesn't finish".to_owned(),
        false => format!(
            "the simulated clock stands still at {:.6} s: a task never yields\nlast line of the trace: {last}",
            moment.as_secs_f64()
        ),
    };
    let broken = vec![Broken { checker: "no end in real time", at, what: why }];
    Outcome { history, verdict: Verdict { broken, ..Verdict::default() }, ..nothing(schedule, "") }
}

/// The prefix of the names of worlds' threads.
const THREAD: &str = "world";

thread_local! {
    /// The last panic on this thread: its simulated time and its message.
    static PANIC: RefCell<Option<(Time, String)>> = const { RefCell::new(None) };
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Installs a panic hook that saves any panic on a world's thread for the report. Other panics are
/// printed as usual.
fn capture_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !std::thread::current().name().is_some_and(|name| name.starts_with(THREAD)) {
                return before(info);
            }
            let at = TimeHandle::try_current().map_or(0, |time| nanoseconds(time.elapsed()));
            let what = info.payload_as_str().unwrap_or("a panic without a message");
            let place = info.location().map(ToString::to_string).unwrap_or_default();
            // Keep only the first panic, since it may have caused the others.
            PANIC.with_borrow_mut(|panic| {
                panic.get_or_insert((at, format!("{place}: {what}")));
            });
        }));
    });
}

fn trace(options: &Options) -> Trace {
    let to = match &options.trace_to {
        _ if options.print => To::Stderr { hides_openraft: options.hides_openraft },
        Some(path) => File::create(path).map_or(To::Nowhere, |file| To::File(Mutex::new(BufWriter::new(file)))),
        None => To::Nowhere,
    };
    Trace::new(to, options.detail || options.print || options.trace_to.is_some())
}

/// Runs and checks a world. Must run on the world's own thread.
fn one(schedule: &Schedule, options: &Options, (trace, recorder): (Trace, Recorder)) -> Outcome {
    bugs::switch(options.bug);
    drop(marks::take());
    let (world_recorder, limit) = (recorder.clone(), STUCK_AFTER + Duration::from_secs(schedule.seconds.into()));
    let finale = lasting::Finale::new(schedule);
    let ended = tracing::subscriber::with_default(trace.clone(), || {
        panic::catch_unwind(AssertUnwindSafe(|| {
            // Not owned by the world: its tasks refer to it, so it may never be dropped.
            let directory = schedule.profile.has_real_disks().then(|| tempfile::tempdir().expect("a directory"));
            let plan = plan(schedule, options.without, directory.as_ref().map(|made| made.path().to_owned()));
            let mut runtime = Runtime::with_seed_and_config(schedule.seed, Config::default());
            runtime.set_time_limit(limit);
            // sled starts system threads, which madsim refuses by default.
            runtime.set_allow_system_thread(directory.is_some());
            seeded::block_on(&runtime, simulate(schedule, &plan, &finale, world_recorder))
        }))
    });
    // After a panic the world hasn't returned its history, so take the history from the recorder.
    let panicked = PANIC.take();
    let (history, wrong) = match ended {
        Ok(ended) => ended,
        Err(_) => {
            let (at, what) = panicked.unwrap_or((0, "a panic that the panic hook didn't record".to_owned()));
            let (checker, what) = match what.contains("time limit exceeded") {
                true => {
                    let limit = limit.as_secs();
                    (
                        "no end",
                        format!("the world isn't over after {limit} s: it waits for an event that never happens"),
                    )
                }
                false => (NO_PANIC, what),
            };
            let mut history = recorder.finish();
            history.end = history.end.max(at);
            (history, vec![Broken { checker, at, what }])
        }
    };
    let history = History { complaints: trace.complaints(), calm_until: schedule.calm_ms() * 1_000_000, ..history };
    trace.finish(&history);
    let mut verdict = checkers::check(&history);
    verdict.broken.retain(|broken| Some(broken.checker) != options.without.and_then(Technique::checker));
    verdict.broken.extend(wrong);
    verdict.broken.sort_by_key(Broken::rank);
    Outcome {
        schedule: schedule.clone(),
        ending: finale.injected(),
        verdict,
        trace: trace.hash(),
        lines: trace.lines(),
        marks: marks::take(),
        history,
        real: Duration::ZERO,
    }
}

fn plan(schedule: &Schedule, without: Option<Technique>, real_disks: Option<PathBuf>) -> Plan {
    Plan {
        servers: schedule.servers,
        level: schedule.level,
        clients: schedule.clients,
        seed: schedule.seed,
        snapshot_entries: schedule.snapshot_entries,
        snapshot_bytes: schedule.snapshot_bytes,
        keep_entries: schedule.keep_entries,
        heartbeat_ms: schedule.heartbeat_ms,
        election_timeout_ms_min: schedule.election_ms,
        election_timeout_ms_max: schedule.election_ms * 2,
        sync_time: Duration::from_micros(schedule.sync_us),
        round_trip: Duration::from_millis(schedule.round_trip_ms),
        kbit_per_s: schedule.kbit_per_s,
        limits: schedule.limits.clone(),
        preferred: schedule.preferred,
        real_disks,
        zookeeper: matches!(schedule.profile, Profile::ZooKeeper | Profile::Hiccups),
        redis: matches!(schedule.profile, Profile::Redis | Profile::Hiccups),
        hiccups: schedule.profile == Profile::Hiccups,
        failing_leader: schedule.failing_leader(),
        sets: schedule.profile == Profile::Sets,
        moments: schedule.has_moments(),
        fates: schedule.profile == Profile::Fates,
        may_fill_state: schedule.may_fill_state(),
        repairs: schedule.has_damage(),
        without,
    }
}

fn weights(schedule: &Schedule) -> Weights {
    let mut rng = SmallRng::seed_from_u64(schedule.seed);
    let weights = if schedule.is_small { Weights::draw_small(&mut rng) } else { Weights::draw(&mut rng) };
    match (schedule.profile, schedule.is_small) {
        (Profile::Moments, false) => weights.with_every_kind(),
        // A protocol's few workers may all wait at the lagging member, but the log must move on.
        (Profile::ZooKeeper | Profile::Redis, true) if schedule.has_laggards() => {
            Weights { writers: 3, calls_per_second: 40.0, ..weights.without_workers() }
        }
        (Profile::ZooKeeper | Profile::Redis, true) | (Profile::Hiccups, _) => weights.without_workers(),
        (Profile::Redis, false) => weights.beside_redis(!schedule.seed.is_multiple_of(3)),
        (Profile::Sets, true) => weights.without_workers().beside_sets(),
        (Profile::Sets, false) => weights.beside_sets(),
        // The other seeds keep one subject, where no worker can hide another's fault.
        (_, true) if !schedule.seed.is_multiple_of(3) => weights.broadened(&mut rng),
        _ => weights,
    }
}

/// The programs on the client machines.
enum Clients {
    Workers(Workers),
    Fleet(Fleet),
}

/// Runs a world to its end. Returns its history, and the violations that the history can't show.
async fn simulate(
    schedule: &Schedule,
    plan: &Plan,
    finale: &lasting::Finale<'_>,
    recorder: Recorder,
) -> (History, Vec<Broken>) {
    let world = World::start(plan, recorder);
    let stop = Stop::new();
    let faults = Injector::start(Arc::new(SimulatedTarget::new(&world)), schedule);
    let mut clients = match schedule.profile {
        Profile::Fleet(pattern) => Clients::Fleet(Fleet::start(&world, pattern)),
        _ => Clients::Workers(workload::start(&world, &weights(schedule), schedule.seed, stop.clone())),
    };
    tokio::time::sleep(Duration::from_secs(schedule.seconds.into())).await;

    faults.end();
    info!("no more faults");
    if schedule.is_small {
        stop.stop();
    }
    let mut wrong = Vec::new();
    let mut unless_done = |result: Result<(), String>| {
        wrong.extend(result.err().map(|what| Broken { checker: "progress", at: world.recorder().now(), what }));
    };
    let core = match schedule.profile {
        // A bare majority couldn't work if it included a member whose state has diverged.
        Profile::Lies => None,
        _ if !finale.has_core() => lasting::mend_all(&world, &faults).await,
        _ => {
            let core = finale.mend_core(&world, &faults).await;
            if core.is_some() {
                info!(?core, "a majority is mended");
                unless_done(world.on_client(1, availability::check(world.clone())).await);
                faults.mend_all().await;
                if let Some(voters) = finale.voters_for_slow_snapshot(&world, &faults) {
                    unless_done(crate::slow_snapshot::check(&world, voters).await);
                }
            }
            core
        }
    };
    faults.mend_all().await;
    info!("everything is mended");
    if let Clients::Workers(workers) = &mut clients {
        workers.finish().await;
    }
    workload::liveness_at(&world, &core.unwrap_or_else(|| world.servers()), WORKS_WITHIN).await;
    let operator = faults.target().operator();
    all_replaced(&world, operator).await;
    if world.plan().zookeeper {
        workload::zookeeper::liveness(&world, WORKS_WITHIN).await;
    }
    if world.plan().redis {
        workload::redis::liveness(&world, WORKS_WITHIN).await;
    }
    if let (Clients::Workers(workers), true) = (&clients, world.plan().sets) {
        workload::coordination::calm_period(workers, schedule.has_long_ending()).await;
    }
    unless_done(match clients {
        Clients::Workers(ref mut workers) => workload::final_read(workers).await,
        Clients::Fleet(fleet) => fleet.finish().await,
    });
    same_state(&world, operator).await;
    world.record_logs();
    let voters = operator.settled();
    let history = world.recorder().finish();
    let loses_majority = schedule.profile == Profile::LostDisk || schedule.seed.is_multiple_of(5);
    if let Some((voters, _)) = voters.filter(|_| loses_majority && !schedule.profile.has_real_disks()) {
        let what = lose_majority(&world, &voters).await;
        wrong.extend(what.map(|what| Broken { checker: "durability", at: world.recorder().now(), what }));
    } else if ends_with_restore(schedule, &world) {
        let what = crate::restoring::check(&world).await.err();
        wrong.extend(what.map(|what| Broken { checker: "restores", at: world.recorder().now(), what }));
    }
    world.end().await;
    (history, wrong)
}

/// The restored members list the world's first servers, and run the newest version.
fn ends_with_restore(schedule: &Schedule, world: &World) -> bool {
    let has_first_servers = world.servers().into_iter().eq(1..=u64::from(world.plan().servers));
    let is_newest = !world.levels_differ() && world.newest_level() >= LEVEL_NEWEST;
    schedule.seed % 5 == 1 && has_first_servers && is_newest && !schedule.profile.has_real_disks()
}

/// Empties the disks of a majority of the voters. The cluster must then wait for an operator, since
/// it may have lost acknowledged writes. If the cluster doesn't wait, returns a description of its
/// behaviour.
async fn lose_majority(world: &World, voters: &BTreeSet<u64>) -> Option<String> {
    let first = (world.plan().seed / 5) as usize % voters.len().max(1);
    let lost: Vec<u64> = voters.iter().copied().cycle().skip(first).take(voters.len() / 2 + 1).collect();
    // Skip the test if all founding members would lose their disks. They would forget the members
    // that joined later, and would bootstrap a new cluster.
    if (1..=u64::from(world.plan().servers)).all(|founder| lost.contains(&founder)) {
        return None;
    }
    info!(?lost, "a majority loses its disks");
    hit(marks::MAJORITY_LOST);
    lost.iter().for_each(|id| world.lose_disk(*id));
    lost.iter().for_each(|id| _ = world.boot(*id));
    let servers = world.servers();
    let write = async move {
        let written = client(&servers, WAITS_FOR)?.kv().put("after the loss", "x").await;
        Ok(written.is_ok())
    };
    let (written, ()) = tokio::join!(world.on_client(1, write), tokio::time::sleep(WAITS_FOR));
    let did = match lost.iter().find(|id| world.takes_part(**id)) {
        Some(id) => format!("server {id} takes part again"),
        None if written == Ok(true) => "the cluster acknowledges a write".to_owned(),
        None => return None,
    };
    Some(format!("servers {lost:?}, a majority, have lost their disks, and {did}"))
}

/// Waits until `poll` reports no more problems, and records whether that happened in time.
async fn in_time<F>(world: &World, what: &str, poll: impl Fn() -> F)
where
    F: Future<Output = Result<(), String>>,
{
    let from = world.recorder().now();
    let until = from + nanoseconds(SAME_WITHIN);
    let mut last = String::new();
    let mut done = None;
    while done.is_none() && world.recorder().now() < until {
        match poll().await {
            Ok(()) => done = Some(world.recorder().now()),
            Err(why) => last = why,
        }
        tokio::time::sleep(POLL).await;
    }
    world.recorder().liveness(Liveness { what: what.to_owned(), from, done, last });
}

/// Waits until every server that lost its disk has returned or been replaced.
async fn all_replaced(world: &World, operator: &Operator) {
    let poll = async || if operator.replaced_all() { Ok(()) } else { Err("one is still missing".to_owned()) };
    in_time(world, "servers without disks are replaced", poll).await;
}

/// Waits until all members have the same applied index and hash.
async fn same_state(world: &World, operator: &Operator) {
    let poll = async || {
        let members = operator.members().await.ok_or("the members are not known")?;
        let states: Vec<_> = members.members.iter().map(|member| (member.id, last_state(world, member.id))).collect();
        match states.first() {
            Some((_, first)) if states.iter().all(|(_, state)| state == first) => Ok(()),
            _ => Err(format!("index and hash of each: {states:x?}")),
        }
    };
    in_time(world, "all members come to the same state", poll).await;
}

/// The last index that a server applied, with the state's hash there.
fn last_state(world: &World, server: u64) -> Option<(u64, u64)> {
    let last = |history: &History| {
        let applied = history.applied.iter().rev().find(|applied| applied.server == server)?;
        Some((applied.index, applied.hash))
    };
    world.recorder().read(last)
}
