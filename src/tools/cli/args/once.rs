//! The arguments of `ringfence once`.

use std::time::Duration;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use ringfence_client::Period;

use crate::args::holding::HoldArgs;
use crate::args::{RunArgs, name, positive_duration};

/// The text that `--help` prints after the options.
pub const HELP: &str = "\
Put the same line on every machine. Without --per, the command succeeds once, ever. With --per, it succeeds once in each
period: `backup --per day` is the run backup/2026-03-01 on that day.

The first caller runs the command. The others wait for it, for at most --wait. They then exit with 0, and print when and where
the run succeeded. If the command fails, or its machine dies, the next caller takes over.

The command gets the variables of `ringfence help lock run`, and is ended in the same way when the lock is lost. It may run again after an
attempt that was interrupted: pass RINGFENCE_TOKEN to each resource that it writes to, and make the resource refuse lower tokens.

Exit codes: 0 if the run has succeeded, here or elsewhere, or is skipped; else the command's own; 74 if another caller still runs it after --wait; 75 if
the lock was lost; 76 if the command ended with 0 but its success couldn't be recorded, so the next caller may run it again; 143 if
the command ended with 0 after `ringfence` had forwarded a signal such as TERM, which doesn't count as a success.

Examples:
  ringfence once migration/42 -- ./migrate.sh
  ringfence once backup --per day -- ./job.sh
  ringfence once backup --per day --zone Europe/Berlin -- ./job.sh   if the scheduler's zone isn't this machine's
  ringfence once backup --per day --skip-if-busy -- ./job.sh         exit with 0 at once if another machine runs it
  ringfence once backup --per day --max-hold 2h -- ./job.sh          let the next machine take over if it hangs
  ringfence once tick --per minute --keep 1h -- ./tick.sh            forget each run after an hour
  ringfence kv delete backup/2026-03-01~once                         lets that run be repeated";

/// The arguments of `once`.
#[derive(Debug, Args)]
pub struct OnceArgs {
    /// Name of the run, and of its lock. With --per, the name of the job.
    #[arg(value_parser = name().try_map(expanded))]
    pub name: String,
    /// Run the command once in each period, by appending the present one to NAME.
    #[arg(long, value_name = "PERIOD", ignore_case = true, value_parser = period())]
    pub per: Option<Period>,
    /// The time zone of --per, such as Europe/Berlin or UTC. It must be the scheduler's. By default
    /// it is this machine's, or the one in TZ.
    #[arg(long, value_name = "ZONE", requires = "per")]
    pub zone: Option<String>,
    #[command(flatten)]
    pub hold: HoldArgs,
    /// How long the cluster remembers that the run succeeded. After that time, the next caller runs
    /// the command again. By default a run stays for ever; with --per, for three periods and at
    /// least 7 days.
    #[arg(long, value_name = "DURATION", value_parser = positive_duration)]
    pub keep: Option<Duration>,
    /// Exit with 0 instead of waiting, if another caller runs the command now.
    #[arg(long, conflicts_with = "wait")]
    pub skip_if_busy: bool,
    /// Print nothing if the run has already succeeded, or is skipped.
    #[arg(long, short)]
    pub quiet: bool,
    #[command(flatten)]
    pub run: RunArgs,
}

fn period() -> impl TypedValueParser<Value = Period> {
    PossibleValuesParser::new(["minute", "hour", "day", "week", "month"]).try_map(|name| name.parse::<Period>())
}

/// Refuses a name that a shell should have expanded. It would be the same at each call, so the job
/// would run once, and then report success for ever.
fn expanded(name: String) -> Result<String, String> {
    // A `$` within a word is no variable, as in the name of a Java class.
    let is_variable = |(at, _): (usize, &str)| {
        !name[..at].ends_with(char::is_alphanumeric)
            && name[at + 1..].starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
    };
    let mistake =
        if ["$(", "${", "`"].iter().any(|mark| name.contains(mark)) || name.match_indices('$').any(is_variable) {
            "no shell has expanded it"
        } else if name.ends_with('/') {
            "it ends with a slash, as after an empty variable"
        } else {
            return Ok(name);
        };
    Err(format!("{mistake}. For a recurring job, give its name alone, and add a period such as --per day"))
}
