//! The arguments of `ringfence once`.

use std::time::Duration;

use clap::Args;

use crate::args::holding::HoldArgs;
use crate::args::{RunArgs, duration, name};

/// The text that `--help` prints after the options.
pub const HELP: &str = "\
Put the same cron line on every machine. NAME identifies one run, so include the date or another id of the run.

The first caller runs the command. The others wait for it, for at most --wait. They then exit with 0, and print when and where
the run succeeded. If the command fails, or its machine dies, the next caller takes over.

The command gets the variables of `ringfence help lock run`, and is ended in the same way when the lock is lost. It may run again after an
attempt that was interrupted: pass RINGFENCE_TOKEN to each resource that it writes to, and make the resource refuse lower tokens.

Exit codes: 0 if the run has succeeded, here or elsewhere, or is skipped; else the command's own; 74 if another caller still runs it after --wait; 75 if
the lock was lost; 76 if the command ended with 0 but its success couldn't be recorded, so the next caller may run it again; 143 if
the command ended with 0 after `ringfence` had forwarded INT, TERM or QUIT, which doesn't count as a success.

Examples:
  ringfence once nightly/$(date +%F) -- ./job.sh
  ringfence once nightly/$(date +%F) --skip-if-busy -- ./job.sh      exit with 0 at once if another machine runs it
  ringfence once nightly/$(date +%F) --max-hold 2h -- ./job.sh       let the next machine take over if it hangs
  ringfence once tick/$(date +%FT%R) --keep 1h -- ./tick.sh          forget each run after an hour
  ringfence kv delete nightly/2026-03-01~once                        lets that run be repeated

In a crontab write \\% for each %.";

/// The arguments of `once`.
#[derive(Debug, Args)]
pub struct OnceArgs {
    /// Name of the run, and of its lock.
    #[arg(value_parser = name())]
    pub name: String,
    #[command(flatten)]
    pub hold: HoldArgs,
    /// How long the cluster remembers that the run succeeded. After that time, the next caller runs
    /// the command again. By default, a job's first 1000 runs stay for ever, and later ones for 7
    /// days.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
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
