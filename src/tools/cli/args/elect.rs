//! The arguments of `ringfence elect`.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::holding::HoldArgs;
use super::lock::{ClaimArgs, ReleaseArgs};
use super::{ReadArgs, RunArgs, duration, name, number};

/// The subcommands of `elect`.
#[derive(Debug, Subcommand)]
pub enum ElectCommand {
    /// Run a command only while this candidate leads, and restart it in each new term.
    #[command(after_help = "\
If the candidate loses the leadership, it stops the command and campaigns again. It restarts the command in its next term.
--wait limits each campaign; the exit code is then 75 if it led before. Otherwise `ringfence` ends with the command.

With --keep-going, a command that fails ends only the term. The candidate resigns, pauses for 0.5s to 5s, and campaigns again.
`ringfence` still ends when the command succeeds, or after a signal such as TERM or Ctrl-C.

The command gets RINGFENCE_ELECTION (the name), RINGFENCE_TOKEN (the leader's fencing token), RINGFENCE_SESSION
and RINGFENCE_ENDPOINTS. For the process group, signals and exit code 74, see `ringfence help lock run`.

Among waiting candidates, the one with the highest --priority leads next. A leader stays unless it has --yield-after. It then stops its
command, resigns and campaigns again. Choose a time above the candidates' --ttl, so that a crashing candidate causes no hand-overs.

Examples:
  ringfence elect run scheduler --value a --priority 10 --yield-after 30s -- ./scheduler
  ringfence elect run scheduler --value \"$(hostname):8080\" -- ./scheduler
  ringfence elect run scheduler --value a --keep-going -- ./scheduler
  ringfence elect run scheduler --value a --wait 30s -- ./scheduler")]
    Run(ElectRunArgs),
    /// Print the leader's value; exit code 3 if there is no leader.
    #[command(after_help = "\
Examples:
  ringfence elect leader scheduler
  ringfence --json elect leader scheduler | jq .leader.token")]
    Leader {
        /// Name of the election.
        #[arg(value_parser = name())]
        name: String,
        #[command(flatten)]
        read: ReadArgs,
    },
    /// Print the current leader, and then each change of the leader or its value.
    #[command(after_help = "\
Examples:
  ringfence elect observe scheduler
  ringfence --json elect observe scheduler --count 1")]
    Observe {
        /// Name of the election.
        #[arg(value_parser = name())]
        name: String,
        /// Exit after this many lines.
        #[arg(long, value_name = "N", value_parser = number::<u64>(1..=u64::MAX))]
        count: Option<u64>,
    },
    /// As the leader, change the value that observers see.
    #[command(after_help = "\
Inside `elect run`, even with another `run` in between, the name and value are enough. Elsewhere give --session; --token is
optional. Exit code 3 if that session doesn't lead.

Examples:
  ringfence elect proclaim scheduler --value \"$(hostname):8080 draining\"
  ringfence elect proclaim scheduler --value b --session 1f0c9a7be23d4455")]
    Proclaim(ProclaimArgs),
    /// Leave an election, as leader or candidate; --force removes any candidate.
    #[command(after_help = "\
Examples:
  ringfence elect resign scheduler --session 1f0c9a7be23d4455
  ringfence elect resign scheduler --token 42 --force   `ringfence lock show scheduler` shows the tokens

Inside `elect run`, its own election needs neither --session nor --token.")]
    Resign(ReleaseArgs),
}

/// The arguments of `elect proclaim`.
#[derive(Debug, Args)]
pub struct ProclaimArgs {
    #[command(flatten)]
    pub claim: ClaimArgs,
    /// The leader's new value.
    #[arg(long, value_name = "V")]
    pub value: OsString,
}

/// The arguments of `elect run`.
#[derive(Debug, Args)]
pub struct ElectRunArgs {
    /// Name of the election.
    #[arg(value_parser = name())]
    pub name: String,
    /// The value that observers see while this candidate leads, such as its address.
    #[arg(long, value_name = "V")]
    pub value: OsString,
    /// This candidate's priority, 0 to 65535; higher is better. Set a priority on all candidates.
    #[arg(long, value_name = "N", value_parser = number::<u16>(0..=65_535))]
    pub priority: Option<u16>,
    /// Resign once a candidate with a higher priority has been next in line for this time.
    #[arg(long, value_name = "DURATION", requires = "priority", value_parser = duration)]
    pub yield_after: Option<Duration>,
    /// Campaign again if the command fails, instead of exiting with its code.
    #[arg(long)]
    pub keep_going: bool,
    #[command(flatten)]
    pub hold: HoldArgs,
    #[command(flatten)]
    pub run: RunArgs,
}
