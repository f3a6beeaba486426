//! The command line of `scripts/torture`.

use std::{
    fs,
    io::{IsTerminal, Write},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use clap::{Parser, ValueEnum};
use ringfence_cluster::binary;
use ringfence_simulation::{
    report::{
        Totals, failure_details, jsonl,
        text::{duration, section},
    },
    schedule::Fault,
};
use ringfence_torture::{
    clean,
    conditions::{self, Condition, Conditions},
    control, disks,
    faults::Means,
    keep,
    naps::Naps,
    net::{self, Net},
    plan,
    round::{self, Outcome, Plan},
    slow_follower::SlowFollower,
    steady::Steady,
};
use tokio::signal::unix::{SignalKind, signal};

/// The largest number of servers that the simulation's schedules use.
const SERVERS_MAX: u8 = 5;
const CLIENTS_MAX: u8 = 16;
/// The approximate time that a round needs in addition to its fault phase.
const ROUND_OVERHEAD: Duration = Duration::from_secs(30);
/// The shortest fault phase that is worth running, in seconds.
const SECONDS_MIN: u64 = 15;
/// The exit code after Ctrl-C or TERM.
const INTERRUPTED: u8 = 130;

/// Runs real servers in their own networks and on their own disks, under kills, pauses, partitions,
/// lost packets and full disks. Clients work meanwhile, and the simulation's checkers test their
/// history. Exits with 0 if every guarantee held.
#[derive(Debug, Parser)]
#[command(name = "torture")]
struct Arguments {
    /// Run rounds for about this many minutes.
    #[arg(long, default_value_t = 5)]
    minutes: u64,
    /// Run this many rounds, however long they take.
    #[arg(long, conflicts_with = "minutes")]
    rounds: Option<u64>,
    /// The first round's seed; each later round uses the next. A seed fixes the faults and the
    /// work, but not their timing.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The number of servers, 3 or 5 [default: drawn from the seed].
    #[arg(long, value_parser = clap::value_parser!(u8).range(3..=5))]
    nodes: Option<u8>,
    /// Seconds with faults in a round, or the length of any other kind of run.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(5..=600))]
    seconds: u32,
    /// Leave out these kinds of faults, such as `failing-sync`; separate several with commas.
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = kind)]
    without: Vec<&'static str>,
    /// Keep these conditions for the whole run; separate several with commas. Needs root.
    #[arg(long, value_name = "CONDITIONS", value_delimiter = ',', conflicts_with = "loopback")]
    under: Vec<Condition>,
    /// Inject no faults: hold a lock and write a little, with TLS and default settings. Any
    /// election, lost lock or failed call fails the run.
    #[arg(long, requires = "under", conflicts_with_all = ["minutes", "rounds", "seed", "without", "json", "keep"])]
    steady: bool,
    /// Give one follower syncs of 100 ms, under 2000 writes a second and 1000 locks, and kill each
    /// other member in turn. Fails if writes stop for over 2 s, or a lock is lost.
    #[arg(long, conflicts_with_all = ["minutes", "rounds", "seed", "nodes", "without", "under", "json", "keep"])]
    slow_follower: bool,
    /// Put the servers' threads to sleep at random instants, under large transactions. Fails if a
    /// read, a watch or a lock shows an entry half applied.
    #[arg(long, conflicts_with = "slow_follower")]
    #[arg(conflicts_with_all = ["minutes", "rounds", "seed", "nodes", "without", "under", "json", "keep"])]
    naps: bool,
    /// Use only process faults, on the loopback address, even as root.
    #[arg(long)]
    loopback: bool,
    /// Print one JSON object for each round, and then the totals.
    #[arg(long)]
    json: bool,
    /// Keep each round's history, time line and logs in this directory [default: only failed
    /// rounds, in .ringfence/torture].
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// The run's name, which is part of the names of its networks and its directory.
    #[arg(long, hide = true)]
    name: Option<String>,
    /// Only clean up after the run with this name.
    #[arg(long, value_name = "NAME", hide = true)]
    clean: Option<String>,
}

fn kind(name: &str) -> Result<&'static str, String> {
    let found = Fault::KINDS.iter().find(|(kind, _)| *kind == name);
    found.map(|(kind, _)| *kind).ok_or_else(|| format!("`{name}` is not a known fault"))
}

pub(crate) fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(name) = &arguments.clean {
        clean_up(name);
        return ExitCode::SUCCESS;
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("no runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    runtime.block_on(run(&arguments)).unwrap_or_else(|error| {
        eprintln!("{error:#}");
        ExitCode::FAILURE
    })
}

/// The working directory of a run.
fn directory(name: &str) -> PathBuf {
    std::env::temp_dir().join(format!("rf-{name}"))
}

fn clean_up(name: &str) {
    let directory = directory(name);
    clean::clean(name, &directory);
    if directory.exists()
        && let Err(error) = fs::remove_dir_all(&directory)
    {
        eprintln!("{}: {error}", directory.display());
    }
}

/// Cleans up after the named run when this guard is dropped.
struct CleanupGuard(String);

impl Drop for CleanupGuard {
    fn drop(&mut self) {
        clean_up(&self.0);
    }
}

/// The state and the totals of all rounds.
struct Torture<'a> {
    arguments: &'a Arguments,
    name: String,
    net: Option<Net>,
    conditions: Arc<Conditions>,
    program: PathBuf,
    library: Option<PathBuf>,
    begun: Instant,
    totals: Totals,
    packets: u64,
}

async fn run(arguments: &Arguments) -> Result<ExitCode> {
    let program = binary::find("ringfenced", binary::VARIABLE)?;
    let name = arguments.name.clone().unwrap_or_else(|| format!("{:x}", std::process::id()));
    let missing = if arguments.loopback { Some("--loopback".to_owned()) } else { net::why_not() };
    let made = CleanupGuard(name.clone());
    fs::create_dir_all(directory(&name)).context("make a directory for the run")?;
    if missing.is_none() && arguments.under.contains(&Condition::Lookups) {
        conditions::use_own_name_servers(&directory(&name))?;
    }
    let net = match &missing {
        _ if arguments.slow_follower || arguments.naps => None,
        None => Some(Net::make(&name, SERVERS_MAX, if arguments.steady { 1 } else { CLIENTS_MAX })?),
        Some(why) if !arguments.under.is_empty() => bail!("--under needs private networks: {why}"),
        Some(why) => {
            eprintln!(
                "Without networks and disks of their own ({why}): nothing is cut, lost, slow or full; the rest runs on the loopback address."
            );
            None
        }
    };
    let library = control::library();
    let conditions = net.as_ref().filter(|_| !arguments.under.is_empty());
    let conditions =
        Arc::new(conditions.map(|net| Conditions::start(&arguments.under, net)).transpose()?.unwrap_or_default());
    if library.is_none() {
        ensure!(conditions.sync_delay_us() == 0, "--under syncs needs the library that scripts/torture builds");
        eprintln!(
            "Without the preloaded library that controls a server's syncs and clock: syncs are never slow, and clocks never step."
        );
    }
    let begun = Instant::now();
    let mut torture =
        Torture { arguments, name, net, conditions, program, library, begun, totals: Totals::default(), packets: 0 };
    let mut terminate = signal(SignalKind::terminate())?;
    let interrupted = tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => true,
        _ = terminate.recv() => true,
        done = torture.rounds() => {
            done?;
            false
        }
    };
    drop(made);
    torture.totals.took(begun.elapsed());
    if !arguments.steady && !arguments.slow_follower && !arguments.naps {
        torture.report()?;
    }
    Ok(match (interrupted, torture.totals.failed) {
        (true, _) => ExitCode::from(INTERRUPTED),
        (false, 0) => ExitCode::SUCCESS,
        (false, _) => ExitCode::FAILURE,
    })
}

impl Torture<'_> {
    async fn rounds(&mut self) -> Result<()> {
        if let Some(net) = self.net.clone().filter(|_| self.arguments.steady) {
            return self.steady(net).await;
        }
        if self.arguments.slow_follower {
            return self.slow_follower().await;
        }
        if self.arguments.naps {
            return self.naps().await;
        }
        for seed in self.arguments.seed.. {
            let Some(seconds) = self.seconds() else { break };
            self.round(seed, seconds).await?;
        }
        Ok(())
    }

    async fn steady(&self, net: Net) -> Result<()> {
        let steady = Steady {
            servers: self.arguments.nodes.unwrap_or(3),
            time: Duration::from_secs(self.arguments.seconds.into()),
            net,
            conditions: self.conditions.clone(),
            directory: directory(&self.name).join("steady"),
            program: self.program.clone(),
        };
        let head = format!("steady{}", self.under());
        println!("{head}: {}", steady.run(self.library.as_deref()).await.context(head.clone())?);
        Ok(())
    }

    async fn slow_follower(&self) -> Result<()> {
        let test = SlowFollower {
            time: Duration::from_secs(self.arguments.seconds.into()),
            directory: directory(&self.name),
            program: self.program.clone(),
            library: self.library.clone().context("--slow-follower needs the library that scripts/torture builds")?,
        };
        test.run().await
    }

    async fn naps(&self) -> Result<()> {
        let test = Naps {
            time: Duration::from_secs(self.arguments.seconds.into()),
            directory: directory(&self.name),
            program: self.program.clone(),
            library: self.library.clone().context("--naps needs the library that scripts/torture builds")?,
        };
        println!("{}", test.run().await?);
        Ok(())
    }

    /// The options that give a run the same conditions.
    fn under(&self) -> String {
        let values = self.arguments.under.iter().filter_map(ValueEnum::to_possible_value);
        values.map(|value| [" --under ", value.get_name()].concat()).collect()
    }

    /// The length of the next round's fault phase, in seconds; `None` if the run is over.
    fn seconds(&self) -> Option<u32> {
        let usual = self.arguments.seconds;
        if let Some(rounds) = self.arguments.rounds {
            return (self.totals.seeds < rounds).then_some(usual);
        }
        let whole = Duration::from_secs(self.arguments.minutes * 60);
        let left = whole.saturating_sub(self.begun.elapsed() + ROUND_OVERHEAD).as_secs();
        match u32::try_from(left) {
            Ok(left) if left < usual => {
                (u64::from(left) >= SECONDS_MIN || self.totals.seeds == 0).then(|| left.max(SECONDS_MIN as u32))
            }
            _ => Some(usual),
        }
    }

    async fn round(&mut self, seed: u64, seconds: u32) -> Result<()> {
        let means = Means { root: self.net.is_some(), library: self.library.is_some() };
        let mut schedule = plan::schedule(seed, seconds, self.arguments.nodes, means);
        schedule.faults.retain(|timed| !self.arguments.without.contains(&timed.fault.kind()));
        let directory = directory(&self.name).join(format!("seed-{seed}"));
        let (program, library) = (self.program.clone(), self.library.clone());
        let plan = Plan {
            schedule,
            net: self.net.clone(),
            conditions: self.conditions.clone(),
            directory: directory.clone(),
            program,
            library,
        };
        let head = format!(
            "round {}, seed {seed}, {}, {} servers, {} clients, {} faults",
            self.totals.seeds + 1,
            plan.schedule.profile.name(),
            plan.schedule.servers,
            plan.schedule.clients,
            plan.schedule.faults.len()
        );
        let progress = tokio::spawn(progress(head.clone()));
        let played = round::play(&plan).await;
        progress.abort();
        let outcome = played?;
        self.print_outcome(&head, &outcome, &plan)?;
        disks::unmount_below(&directory);
        fs::remove_dir_all(&directory).with_context(|| format!("take away {}", directory.display()))?;
        Ok(())
    }

    fn print_outcome(&mut self, head: &str, outcome: &Outcome, plan: &Plan) -> Result<()> {
        let (run, seed) = (&outcome.run, plan.schedule.seed);
        self.totals.add(run);
        self.packets += outcome.packets;
        let (operations, faults) = (run.figures.all_operations(), run.figures.all_faults());
        let verdict = if run.passed { "as it should" } else { "BROKEN" };
        let took = duration(run.real_seconds);
        say(&format!("{head}: {operations} operations, {faults} faults with an effect, {took}: {verdict}\n"));
        outcome.notes.iter().for_each(|note| say(&format!("  {note}\n")));
        if self.arguments.json {
            println!("{}", jsonl::line(run)?);
        }
        let to = match (&self.arguments.keep, run.passed) {
            (Some(directory), _) => Some(directory.join(format!("seed-{seed}"))),
            (None, false) => Some(Path::new(".ringfence/torture").join(&self.name).join(format!("seed-{seed}"))),
            (None, true) => None,
        };
        if let Some(to) = &to {
            keep::keep(outcome, plan, to)?;
        }
        if let Some(to) = to.filter(|_| !run.passed) {
            say(&failure_details(&outcome.history, seed, &outcome.verdict));
            say(&format!("\nThe same faults again:     scripts/torture --seed {seed} --rounds 1{}\n", self.under()));
            say(&format!("History, time line, logs:  {}\n", to.display()));
        }
        Ok(())
    }

    fn report(&self) -> Result<()> {
        if self.arguments.json {
            println!("{}", jsonl::last(&self.totals)?);
            return Ok(());
        }
        let (totals, figures) = (&self.totals, &self.totals.figures);
        let row = |name: &str, value: String| vec![name.to_owned(), value];
        let rows = [
            row("rounds", totals.seeds.to_string()),
            row("passed", (totals.seeds - totals.failed).to_string()),
            row("failed", totals.failed.to_string()),
            row("time", duration(totals.real_seconds)),
            row("operations", figures.all_operations().to_string()),
            row("faults with an effect", figures.all_faults().to_string()),
            row("packets dropped", self.packets.to_string()),
        ];
        print!("{}{}", section("Torture", &rows), totals.body_text());
        Ok(())
    }
}

/// Shows a round's progress, if standard error is a terminal.
async fn progress(head: String) {
    let begun = Instant::now();
    while std::io::stderr().is_terminal() {
        eprint!("\r\x1b[2K{head}: {} s", begun.elapsed().as_secs());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

fn say(text: &str) {
    let terminal = std::io::stderr().is_terminal();
    let clear = if terminal { "\r\x1b[2K" } else { "" };
    // Ignore a closed pipe.
    drop(std::io::stderr().write_all(format!("{clear}{text}").as_bytes()));
}
