//! The program `simulation`: runs seeds or a schedule, shrinks failures, and checks determinism.

use std::{path::PathBuf, process::ExitCode};

use clap::Parser;
use ringfence_probes::Bug;
use ringfence_simulation::{
    bank::EXPECTED,
    schedule::{Fault, Profile, Schedule},
    techniques::Technique,
};

#[cfg(madsim)]
mod commands;

/// Runs the real server and client in a deterministic simulation with injected faults.
#[derive(Debug, Parser)]
#[command(
    name = "simulation",
    after_help = "Each seed is a world of its own. The same seed gives the same trace, whenever and wherever it runs."
)]
struct Arguments {
    /// Run this many seeds. Up to 12 follow the scenario `partitions`, unless an option such as
    /// --profile changes them.
    #[arg(long, value_name = "N", default_value_t = 1)]
    seeds: u64,
    /// Start with this seed.
    #[arg(long, value_name = "SEED", default_value_t = 1)]
    from: u64,
    /// Run this many seeds in parallel. The default is the number of processors.
    #[arg(long, value_name = "JOBS")]
    jobs: Option<usize>,
    /// Draw all faults from this profile: see --list. By default the seed determines the profile.
    #[arg(long, value_name = "PROFILE", value_parser = profile)]
    profile: Option<Profile>,
    /// Run long seeds, which have a little of everything, with faults for this many simulated
    /// seconds. By default most seeds are small.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    seconds: Option<u32>,
    /// Run this seed.
    #[arg(long, value_name = "SEED", conflicts_with_all = ["seeds", "from"])]
    seed: Option<u64>,
    /// Print every event with its simulated time to standard error. `ringfence` leaves out
    /// openraft's lines, except its warnings.
    #[arg(long, value_name = "PART", num_args = 0..=1, default_missing_value = "all", value_parser = ["all", "ringfence"])]
    trace: Option<String>,
    /// Write every event to a file.
    #[arg(long, value_name = "FILE", hide = true)]
    trace_to: Option<PathBuf>,
    /// Find the fewest faults with which this seed still fails.
    #[arg(long, value_name = "SEED", conflicts_with_all = ["seeds", "from", "seed"])]
    shrink: Option<u64>,
    /// Inject the faults listed in this file. With --shrink, shrink that list instead.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seeds", "from"])]
    schedule: Option<PathBuf>,
    /// Print the faults of this seed, in the format of --schedule.
    #[arg(long, value_name = "SEED", conflicts_with_all = ["seeds", "from", "seed", "shrink"])]
    print_schedule: Option<u64>,
    /// Run this many seeds in two processes each, and compare every step.
    #[arg(long, value_name = "K", conflicts_with_all = ["seeds", "seed", "shrink", "print_schedule"])]
    check_determinism: Option<u64>,
    /// Run a scenario with a fixed sequence of faults, for --seeds seeds: see --list.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["shrink", "print_schedule", "check_determinism", "schedule"])]
    scenario: Option<String>,
    /// Enable a planted mistake: see --list.
    #[arg(long, value_name = "NAME", value_parser = bug)]
    bug: Option<Bug>,
    /// Leave out one technique, to see which mistakes need it.
    #[arg(long, value_name = "TECHNIQUE", conflicts_with_all = ["print_schedule", "scenario"])]
    without: Option<Technique>,
    /// Enable each planted mistake in turn, and count the seeds until a checker finds it. `whole`
    /// tries all mistakes. `quick` tries only the mistakes that take few seeds to find. `blind`
    /// disables the technique that each mistake needs, and passes if no mistake is found. --bug
    /// selects one mistake, and --seeds limits the length of each search.
    #[arg(long, value_name = "PART", num_args = 0..=1, default_missing_value = "whole", value_parser = ["whole", "quick", "blind"])]
    bug_bank: Option<String>,
    /// Search for each mistake this many times, each time from a different first seed. The default
    /// is 5 for the whole bank, else 1.
    #[arg(long, value_name = "STARTS", requires = "bug_bank")]
    starts: Option<u32>,
    /// Print all figures, as a run of more than 12 seeds does.
    #[arg(long)]
    full: bool,
    /// Print one line of JSON for each seed, and the totals in the last line.
    #[arg(long)]
    json: bool,
    /// Write an HTML report: the time line of one --seed or --scenario, or charts for many.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// List profiles, faults, scenarios and bugs.
    #[arg(long)]
    list: bool,
}

fn profile(name: &str) -> Result<Profile, String> {
    name.parse()
}

fn bug(name: &str) -> Result<Bug, String> {
    let found = Bug::ALL.iter().find(|bug| bug.name() == name);
    found.copied().ok_or_else(|| format!("`{name}` is no bug; --list shows the valid names"))
}

fn list() {
    println!("Profiles:");
    Profile::all().for_each(|profile| println!("  {:10} {}", profile.name(), profile.about()));
    println!("Faults:");
    for (kind, family) in Fault::KINDS {
        println!("  {kind:14} {:11} {}", family.name(), Fault::about(kind).unwrap_or_default());
    }
    #[cfg(madsim)]
    {
        println!("Scenarios:");
        let all = ringfence_simulation::scenarios::ALL;
        all.iter().for_each(|scenario| println!("  {:20} {}", scenario.name, scenario.about));
    }
    println!("Bugs:");
    EXPECTED.iter().for_each(|expected| println!("  {:28} {}", expected.bug.name(), expected.what));
}

/// Ends the program quietly when its reader has gone, as after `| head`. Rust ignores SIGPIPE, so
/// `println!` would panic.
fn exit_on_closed_output() {
    const ENDED_BY_SIGPIPE: i32 = 141;
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        if info.payload_as_str().is_some_and(|text| text.starts_with("failed printing to stdout: Broken pipe")) {
            std::process::exit(ENDED_BY_SIGPIPE);
        }
        before(info);
    }));
}

fn main() -> ExitCode {
    exit_on_closed_output();
    let arguments = Arguments::parse();
    if arguments.list {
        list();
        return ExitCode::SUCCESS;
    }
    if let Some(seed) = arguments.print_schedule {
        print!("{}", Schedule::of_seed(seed, arguments.profile, arguments.seconds));
        return ExitCode::SUCCESS;
    }
    work(&arguments)
}

#[cfg(madsim)]
fn work(arguments: &Arguments) -> ExitCode {
    commands::work(arguments)
}

#[cfg(not(madsim))]
fn work(arguments: &Arguments) -> ExitCode {
    let seed = arguments.seed.unwrap_or(arguments.from);
    eprintln!("This program was built without the simulator.");
    eprintln!("Run `scripts/simulate --seed {seed}`: it builds the same sources for the simulated world.");
    ExitCode::from(2)
}
