//! The command line of `scripts/power-cuts`.

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::Result;
use clap::Parser;
use ringfence_power::{
    restoring,
    trial::{self, Plan},
    upgrading,
};

/// The number of power cuts that are tried in each recorded run.
const CUTS_PER_LIFE: usize = 40;

/// How often progress is printed.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);

/// Runs a workload on a real log and real snapshot files, and builds the disk images that power
/// cuts at many moments could leave. Opens each image, and checks that it holds everything that was
/// acknowledged. Exits with 0 if nothing was lost.
#[derive(Parser)]
#[command(name = "power-cuts")]
struct Arguments {
    /// The minimum number of disk images to test.
    #[arg(long, default_value_t = 1000)]
    images: usize,
    /// The first seed. Each further run uses the next one.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Test only the cut with this number in the first seed's run. A failure prints the number.
    #[arg(long)]
    cut: Option<usize>,
    /// Cut the power during restores of a backup, instead of during normal work.
    #[arg(long)]
    restore: bool,
    /// Cut the power during upgrades of an older version's directory, instead of during normal
    /// work.
    #[arg(long)]
    upgrade: bool,
    /// Break one or more durability rules, after which a loss is expected. `flush-alone` breaks all
    /// six rules of the log.
    #[arg(long = "break", value_name = "RULE")]
    broken: Vec<String>,
    /// List the rules that can be broken.
    #[arg(long)]
    list: bool,
    /// The maximum number of losses to print.
    #[arg(long, default_value_t = 5)]
    show: usize,
}

pub(crate) fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(feature = "broken-rules")]
fn break_rules(names: &[String]) -> Result<()> {
    use ringfence_raft::engine::rules::{Rule, break_only};
    let mut broken = Vec::new();
    for name in names {
        match Rule::ALL.iter().find(|rule| rule.name() == name) {
            Some(rule) => broken.push(*rule),
            None if name == "flush-alone" => broken.extend(&Rule::ALL[..7]),
            None => anyhow::bail!("there is no rule {name}; --list names them"),
        }
    }
    break_only(&broken);
    Ok(())
}

#[cfg(not(feature = "broken-rules"))]
fn break_rules(names: &[String]) -> Result<()> {
    anyhow::ensure!(names.is_empty(), "rules can be broken only in a build with the feature broken-rules");
    Ok(())
}

fn run(arguments: &Arguments) -> Result<bool> {
    if arguments.list {
        for rule in ringfence_raft::engine::rules::Rule::ALL {
            println!("{}", rule.name());
        }
        println!("flush-alone");
        return Ok(true);
    }
    break_rules(&arguments.broken)?;
    let (mut images, mut losses, mut printed) = (0, 0, 0);
    let mut said = Instant::now();
    for seed in arguments.seed.. {
        let plan = Plan::new(seed, CUTS_PER_LIFE, arguments.cut);
        let outcome = match arguments.broken.is_empty() {
            _ if arguments.restore => restoring::run(seed, CUTS_PER_LIFE, arguments.cut),
            _ if arguments.upgrade => upgrading::run(seed, CUTS_PER_LIFE, arguments.cut),
            true => trial::run(plan),
            false => trial::run_broken(plan),
        }?;
        images += outcome.images;
        losses += outcome.losses.len();
        let rules: String = arguments.broken.iter().map(|rule| format!(" --break {rule}")).collect();
        for loss in outcome.losses.iter().take(arguments.show - printed) {
            printed += 1;
            println!("{loss}{rules}");
        }
        if images >= arguments.images || arguments.cut.is_some() {
            println!("{images} images of {} lives: {losses} lost something", seed - arguments.seed + 1);
            return Ok(losses == 0);
        }
        if said.elapsed() >= PROGRESS_EVERY {
            said = Instant::now();
            eprintln!("{images} of {} images, {losses} lost something", arguments.images);
        }
    }
    Ok(losses == 0)
}
