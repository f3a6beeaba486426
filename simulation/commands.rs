//! Runs the command selected by the command-line arguments.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use clap::ValueEnum as _;
use indicatif::{ProgressBar, ProgressStyle};
use ringfence_probes::marks;
use ringfence_simulation::{
    bank::{self, Effort, Expected},
    determinism,
    report::{
        Figures, Run, Totals, failure_details, failure_text,
        html::{batch_page, run_page, seed_page},
        jsonl, short,
    },
    run::{Options, Outcome, run},
    scenarios,
    schedule::{Profile, Schedule, shrink::Shrink},
    several::several,
    techniques::Technique,
    workload::{coordination, patterns, redis, zookeeper},
};

use crate::Arguments;

/// Maximum number of candidate schedules to try while shrinking a failure.
const SHRINK_TRIES_MAX: u32 = 2000;
/// The interval between progress lines when the output isn't a terminal.
const SAY_EVERY: Duration = Duration::from_secs(15);

/// Runs the command selected by the arguments, and returns the exit code.
pub fn work(arguments: &Arguments) -> ExitCode {
    let options = match options(arguments) {
        Ok(options) => options,
        Err(why) => {
            eprintln!("{why}");
            return ExitCode::from(2);
        }
    };
    let passed = match (arguments.check_determinism, arguments.shrink) {
        (Some(seeds), _) => check_determinism(arguments, seeds),
        (_, Some(seed)) => shrink(seed, arguments, &options),
        _ if arguments.bug_bank.is_some() => bug_bank(arguments),
        _ if arguments.scenario.is_some() => scenario(arguments),
        _ if arguments.seed.is_some() || options.schedule.is_some() => single(arguments, &options),
        _ => many(arguments, &options),
    };
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs a scenario for each seed, until a seed fails.
fn scenario(arguments: &Arguments) -> bool {
    let name = arguments.scenario.as_deref().unwrap_or_default();
    let Some(scenario) = scenarios::by_name(name) else {
        eprintln!("`{name}` is no scenario; --list shows the valid names");
        return false;
    };
    let first = arguments.seed.unwrap_or(arguments.from);
    for seed in first..first.saturating_add(arguments.seeds) {
        let begun = Instant::now();
        let (history, verdict) = scenario.record(seed, arguments.bug);
        let command = format!("scripts/simulate --scenario {name} --seed {seed} {}", depends_on(arguments).join(" "));
        let mut title = scenario.about.to_owned();
        title[..1].make_ascii_uppercase();
        let page =
            || run_page(&history, &title, &verdict, &Figures::of(&history, &BTreeMap::new()), command.trim_end());
        if !write_page(arguments, page) {
            return false;
        }
        match verdict.broken.first() {
            None => println!("{name}, seed {seed}: passed in {:.1} s", begun.elapsed().as_secs_f64()),
            Some(broken) => {
                println!("{name}, seed {seed}: {}: {}", broken.checker, broken.what);
                return false;
            }
        }
    }
    true
}

/// Searches for each planted mistake, and prints the result of each search as soon as the search
/// ends.
fn bug_bank(arguments: &Arguments) -> bool {
    let jobs = jobs(arguments);
    let is_blind = arguments.bug_bank.as_deref() == Some("blind");
    let mut effort = match arguments.bug_bank.as_deref() {
        Some("quick") => Effort::quick_half(arguments.from, jobs),
        _ if is_blind => Effort::of_techniques(arguments.from, jobs),
        _ => Effort::whole(arguments.from, jobs),
    };
    effort.starts = arguments.starts.unwrap_or(effort.starts).max(1);
    if arguments.seeds > 1 {
        effort.seeds_max = arguments.seeds;
    }
    if let Some(bug) = arguments.bug {
        effort.bugs = vec![bug];
    }
    println!("{}", bank::HEAD);
    let broken = |expected: &Expected, seed| {
        let without = arguments.without.or(Technique::needed_for(expected.bug).filter(|_| is_blind));
        bank::broken(expected, seed, arguments.seconds, without)
    };
    let found = bank::run_bank(&effort, broken, |row| println!("{row}"));
    let count = found.rows.iter().filter(|row| row.found()).count();
    println!("{count} of {} found", found.rows.len());
    if is_blind { found.rows.iter().all(|row| row.checker().is_none()) } else { found.all_found() }
}

/// Returns the number of worlds to run in parallel.
fn jobs(arguments: &Arguments) -> usize {
    arguments.jobs.unwrap_or_else(|| thread::available_parallelism().map_or(1, usize::from))
}

fn options(arguments: &Arguments) -> Result<Options, String> {
    let schedule = arguments.schedule.as_deref().map(read).transpose()?;
    Ok(Options {
        profile: arguments.profile,
        seconds: arguments.seconds,
        bug: arguments.bug,
        without: arguments.without,
        schedule,
        print: arguments.trace.is_some(),
        hides_openraft: arguments.trace.as_deref() == Some("ringfence"),
        trace_to: arguments.trace_to.clone(),
        detail: arguments.seed.is_some(),
    })
}

fn read(path: &Path) -> Result<Schedule, String> {
    let text = fs::read_to_string(path).map_err(|why| format!("{}: {why}", path.display()))?;
    text.parse().map_err(|why| format!("{}: {why}", path.display()))
}

/// Returns the command-line arguments, other than the seed, that are needed to reproduce a run.
fn depends_on(arguments: &Arguments) -> Vec<String> {
    let mut words = Vec::new();
    if let Some(profile) = arguments.profile {
        words.extend(["--profile".to_owned(), profile.name().to_owned()]);
    }
    if let Some(seconds) = arguments.seconds {
        words.extend(["--seconds".to_owned(), seconds.to_string()]);
    }
    if let Some(bug) = arguments.bug {
        words.extend(["--bug".to_owned(), bug.name().to_owned()]);
    }
    if let Some(technique) = arguments.without.and_then(|technique| technique.to_possible_value()) {
        words.extend(["--without".to_owned(), technique.get_name().to_owned()]);
    }
    words
}

/// Describes a seed's failure, with the command that reproduces the failure.
fn failed(outcome: &Outcome, arguments: &Arguments) -> String {
    let seed = outcome.schedule.seed;
    let mut text = failure_text(&outcome.history, seed, &outcome.verdict, &depends_on(arguments).join(" "));
    if let Some(path) = &arguments.schedule {
        text.push_str(&format!("(The faults were those of {}.)\n", path.display()));
    }
    text
}

fn single(arguments: &Arguments, options: &Options) -> bool {
    let seed = arguments.seed.or(options.schedule.as_ref().map(|schedule| schedule.seed)).unwrap_or_default();
    let outcome = run(seed, options);
    let told = outcome.figures();
    if arguments.json {
        print_line(jsonl::line(&told));
    } else {
        println!(
            "seed {seed} ({}): trace {:016x}, {} lines, {:.3} simulated seconds, {} operations, {} faults",
            outcome.schedule.profile.name(),
            outcome.trace,
            outcome.lines,
            told.figures.simulated_seconds,
            told.figures.all_operations(),
            told.figures.all_faults(),
        );
    }
    let command = format!("scripts/simulate --seed {seed} {}", depends_on(arguments).join(" "));
    let page = || seed_page(&outcome.history, seed, &outcome.verdict, &told.figures, command.trim_end());
    let written = write_page(arguments, page);
    if !arguments.json {
        let mut totals = Totals::default();
        totals.add(&told);
        totals.took(outcome.real);
        if arguments.full {
            println!("{}", totals.text(&[]));
        }
        if !told.passed {
            println!("{}", failed(&outcome, arguments));
        }
        println!("{}", totals.verdict(&[]));
    }
    told.passed && written
}

fn print_line(line: serde_json::Result<String>) {
    match line {
        Ok(line) => println!("{line}"),
        Err(why) => eprintln!("a line of JSON can't be written: {why}"),
    }
}

/// Writes the HTML report, if `--html` asks for one. Returns false if the file can't be written.
fn write_page(arguments: &Arguments, page: impl FnOnce() -> String) -> bool {
    let Some(path) = &arguments.html else { return true };
    match fs::write(path, page()) {
        Ok(()) => true,
        Err(why) => {
            eprintln!("{}: {why}", path.display());
            false
        }
    }
}

/// Runs the scenario that covers locks, elections and watches, which a few seeds may all miss.
fn opening(arguments: &Arguments) -> Run {
    let seed = arguments.from;
    let begun = Instant::now();
    let (history, verdict) = scenarios::PARTITIONS.record(seed, None);
    if !verdict.broken.is_empty() && !arguments.json {
        println!("{}", failure_details(&history, seed, &verdict));
        println!("Run it again: scripts/simulate --scenario {} --seed {seed}\n", scenarios::PARTITIONS.name);
    }
    Run::of(seed, 0, &verdict, begun.elapsed(), Figures::of(&history, &BTreeMap::new()))
}

fn many(arguments: &Arguments, options: &Options) -> bool {
    let mut totals = Totals::default();
    let mut progress = Progress::new(arguments.seeds);
    let is_short = arguments.seeds <= short::SEEDS_MAX;
    totals.scenario = (is_short && depends_on(arguments).is_empty()).then(|| opening(arguments));
    let mut rows =
        Vec::from_iter(totals.scenario.clone().map(|run| (format!("scenario {}", scenarios::PARTITIONS.name), run)));
    let mut judged = BTreeMap::new();
    let mut profiles = Vec::new();
    several(
        seeds(arguments.from, arguments.seeds),
        jobs(arguments),
        |seed| run(seed, options),
        |outcome| {
            let told = outcome.figures();
            totals.add(&told);
            totals.took(progress.begun.elapsed());
            if arguments.json {
                print_line(jsonl::line(&told));
            } else if outcome.first_broken().is_some() {
                progress.say(&failed(&outcome, arguments));
            }
            progress.step(&totals);
            outcome.verdict.judged.iter().for_each(|(name, cases)| *judged.entry(*name).or_default() += cases);
            profiles.push(outcome.schedule.profile);
            if is_short {
                rows.push((format!("seed {} ({})", told.seed, outcome.schedule.profile.name()), told));
            }
        },
    );
    progress.bar.finish_and_clear();
    // These options take away the work or the calm that some checks need.
    if options.without.is_none() && options.bug.is_none() && options.seconds.is_none() {
        totals.find_idle(&judged, &profiles);
    }
    let wanted = match options.profile {
        Some(Profile::Fleet(pattern)) => patterns::marks(pattern),
        Some(Profile::ZooKeeper) => zookeeper::marks::ALL,
        Some(Profile::Redis) => redis::marks::ALL,
        Some(Profile::Sets) => coordination::marks::ALL,
        _ => marks::ALL,
    };
    let written = write_page(arguments, || batch_page(&totals, wanted, &depends_on(arguments).join(" ")));
    let objections = totals.objections(wanted);
    if arguments.json {
        print_line(jsonl::last(&totals));
        objections.iter().for_each(|objection| eprintln!("{objection}"));
    } else {
        rows.sort_by_key(|(_, run)| run.seed);
        let report = if is_short && !arguments.full { short::text(&rows) } else { totals.text(wanted) };
        println!("{report}\n{}", totals.verdict(wanted));
    }
    objections.is_empty() && written
}

/// Shows progress: a bar on a terminal, otherwise one line of text at regular intervals.
struct Progress {
    bar: ProgressBar,
    begun: Instant,
    said: Instant,
    seeds: u64,
}

impl Progress {
    fn new(seeds: u64) -> Self {
        let bar = ProgressBar::new(seeds);
        // The template is constant, so it always parses.
        if let Ok(style) = ProgressStyle::with_template("{bar:30} {pos}/{len} seeds, {msg}, {elapsed}, {eta} left") {
            bar.set_style(style);
        }
        Self { bar, begun: Instant::now(), said: Instant::now(), seeds }
    }

    fn step(&mut self, totals: &Totals) {
        let real = self.begun.elapsed().as_secs_f64().max(0.001);
        let simulated = totals.figures.simulated_seconds;
        let told = format!(
            "{:.2} seeds/s, {simulated:.0} simulated s ({:.0}/s), {} faults, {} failed",
            totals.seeds as f64 / real,
            simulated / real,
            totals.figures.all_faults(),
            totals.failed,
        );
        self.bar.set_message(told.clone());
        self.bar.inc(1);
        if self.bar.is_hidden() && self.seeds > short::SEEDS_MAX && self.said.elapsed() >= SAY_EVERY {
            self.said = Instant::now();
            eprintln!("{}/{} seeds, {told}", totals.seeds, self.seeds);
        }
    }

    fn say(&self, text: &str) {
        self.bar.suspend(|| println!("{text}"));
    }
}

fn shrink(seed: u64, arguments: &Arguments, options: &Options) -> bool {
    let first = run(seed, options);
    let Some(broken) = first.first_broken() else {
        println!("seed {seed} does not fail; there is nothing to shrink");
        return true;
    };
    let checker = broken.checker;
    println!("seed {seed} breaks `{checker}` with {} faults: {}", first.schedule.faults.len(), broken.what);
    let mut fails = |candidate: &Schedule| {
        let options = Options { schedule: Some(candidate.clone()), ..options.clone() };
        run(candidate.seed, &options).verdict.broken.iter().any(|broken| broken.checker == checker)
    };
    let mut told = |tried: u32, smaller: &Schedule| {
        let Schedule { faults, seconds, clients, servers, .. } = smaller;
        eprintln!("{tried} tried: {} faults, {seconds} s, {clients} clients, {servers} servers", faults.len());
    };
    let (mut smallest, mut tried) = Shrink::run(first.schedule.clone(), SHRINK_TRIES_MAX, &mut fails, &mut told);
    // Lasting faults name servers, whose roles depend on the earlier faults. So those shrink first.
    if smallest.ending.is_none() {
        let drawn = run(seed, &Options { schedule: Some(smallest.clone()), ..options.clone() }).ending;
        let whole = Schedule { ending: Some(drawn), ..smallest.clone() };
        if fails(&whole) {
            let mut told = |more, smaller: &Schedule| told(tried + more, smaller);
            let (smaller, more) = Shrink::run(whole, SHRINK_TRIES_MAX, &mut fails, &mut told);
            smallest = smaller;
            tried += more;
        }
    }
    println!(
        "# Breaks `{checker}`. The smallest of {tried} schedules that were tried, from seed {seed} with {} faults.",
        first.schedule.faults.len()
    );
    print!("{smallest:#}");
    let outcome = run(seed, &Options { schedule: Some(smallest), ..options.clone() });
    print!("{}", failure_text(&outcome.history, seed, &outcome.verdict, &depends_on(arguments).join(" ")));
    println!("To replay it, save the lines above in a file: scripts/simulate --schedule FILE");
    false
}

fn check_determinism(arguments: &Arguments, count: u64) -> bool {
    let words = depends_on(arguments);
    let compare = |seed| (seed, determinism::compare(seed, &words));
    let mut same = true;
    several(seeds(arguments.from, count), jobs(arguments), compare, |(seed, compared)| {
        same &= matches!(compared, Ok(Ok(1..)));
        match compared {
            Ok(Ok(0)) => println!("seed {seed}: no trace at all"),
            Ok(Ok(lines)) => println!("seed {seed}: two processes took the same {lines} steps"),
            Ok(Err(difference)) => {
                let line = |line: Option<String>| line.unwrap_or_else(|| "(its end)".to_owned());
                println!("seed {seed}: two processes differ from line {} on:", difference.line);
                println!("  first:  {}\n  second: {}", line(difference.first), line(difference.second));
            }
            Err(why) => println!("seed {seed}: {why}"),
        }
    });
    same
}

fn seeds(first: u64, count: u64) -> impl Iterator<Item = u64> + Send {
    (0..count).map(move |place| first.wrapping_add(place))
}
