//! The arguments of `ringfence lock`.

use std::ffi::OsString;

use clap::{Args, Subcommand};

use super::holding::{HoldArgs, LeaseArgs, OtherLocks};
use super::{ReadArgs, RunArgs, any_number, name, number, session_id};

/// The subcommands of `lock`.
#[derive(Debug, Subcommand)]
pub enum LockCommand {
    /// Run a command while, and only while, the lock is held.
    #[command(after_help = RUN_HELP)]
    Run(LockRunArgs),
    /// Take a lock, print its token, and hold the lock until interrupted.
    #[command(after_help = ACQUIRE_HELP)]
    Acquire(LockAcquireArgs),
    /// Take a lock if it is free, or exit with 74 at once. Like `acquire --wait 0s`.
    #[command(after_help = "\
Examples:
  ringfence lock try deploy
  ringfence lock try deploy --detach --ttl 10m && echo mine for ten minutes")]
    Try(LockTryArgs),
    /// Show a lock's owners and waiters.
    #[command(after_help = "\
Examples:
  ringfence lock show deploy
  ringfence --json lock show deploy | jq '.owners[0].token'
  ringfence lock show zk/locks/report       ZooKeeper's nodes and their sessions
  ringfence lock show redis/0/report        a Redis key and its remaining time

A free lock is not an error.")]
    Show {
        /// Name of the lock.
        #[arg(value_parser = name())]
        name: String,
        /// Maximum number of owners to show, and of waiters to show, 1 to 1000.
        #[arg(long, value_name = "N", default_value_t = 1000, value_parser = number::<u32>(1..=1000))]
        limit: u32,
        #[command(flatten)]
        read: ReadArgs,
    },
    /// List the locks and elections that have claims.
    #[command(after_help = "\
Examples:
  ringfence lock list
  ringfence lock list jobs/")]
    List {
        /// Only names with this prefix.
        #[arg(default_value = "", value_parser = name())]
        prefix: String,
        #[command(flatten)]
        read: ReadArgs,
    },
    /// Show who held a lock or led an election, and how each hold and its job ended.
    #[command(after_help = "\
Examples:
  ringfence lock history nightly
  ringfence lock history nightly --lost --since 2d
  ringfence lock history nightly/ --prefix --since 1d    each attempt of a job's runs
  ringfence lock history --failed --since 12h            the failed and lost holds of all locks
  ringfence lock history --since '2026-03-01 03:00'      the lost holds of all locks
  ringfence lock history zk/locks/report                 nodes that ended with their ZooKeeper sessions

Times are in UTC. The cluster's outages stand between the holds, and the last lines say from when the list is complete.")]
    History(HistoryArgs),
    /// Check whether a token currently holds a lock; exit code 3 if not.
    #[command(after_help = "\
Examples:
  ringfence lock validate deploy 42 && echo still mine")]
    Validate {
        /// Name of the lock.
        #[arg(value_parser = name())]
        name: String,
        /// The token.
        #[arg(value_parser = any_number, allow_negative_numbers = true)]
        token: u64,
        #[command(flatten)]
        read: ReadArgs,
    },
    /// Set a semaphore's number of permits, overriding its clients' --permits.
    #[command(after_help = "\
Examples:
  ringfence lock permits gpu 30        from now on, even while it is unused
  ringfence lock permits gpu --unset   the clients' --permits applies again

This limit overrides the one that clients pass. If you lower it, the current owners stay until they release.")]
    Permits {
        /// Name of the semaphore.
        #[arg(value_parser = name())]
        name: String,
        /// Number of owners, 1 to 1048576.
        #[arg(value_name = "N", required_unless_present = "unset", value_parser = number::<u32>(1..=1_048_576))]
        permits: Option<u32>,
        /// Remove the override, so that --permits applies again. Refused while claims rely on the
        /// override.
        #[arg(long, conflicts_with = "permits")]
        unset: bool,
    },
    /// Release your own claim or, with --force, any claim.
    #[command(after_help = "\
Examples:
  ringfence lock release deploy --session 1f0c9a7be23d4455
  ringfence lock release deploy --token 42 --force      release the claim with this token
  ringfence lock release deploy --token 42 --force --reason 'web3 hangs'

Inside `lock run`, even a nested one, its locks need neither --session nor --token. After `lock acquire --detach`, close the
lock's session instead: `ringfence session close ID`.")]
    Release(ReleaseArgs),
}

const RUN_HELP: &str = "\
The command gets RINGFENCE_LOCK (the name), RINGFENCE_TOKEN (the fencing token), RINGFENCE_SESSION and
RINGFENCE_ENDPOINTS. It runs in its own process group. The whole group is stopped when the lock is lost, or --grace after
the command itself has ended. INT, TERM, HUP, QUIT, USR1 and USR2 that reach `ringfence` are forwarded, and resume a command that is
stopped; the lock is released after the command has ended. If `ringfence` is killed, or is suspended until its lease
ends, a second process kills the command. `session list` and `lock show` reveal the host, the process id and the
program's name, not its arguments.

Every write of the command's `ringfence` is refused once the lock is lost, unless it has --unfenced.

With --and and --and-shared, `ringfence` takes up to 32 locks together. Such sets can't deadlock each other. RINGFENCE_TOKENS
lists their tokens in the order of the names, separated by spaces.

If no renewal comes, the command gets TERM when --grace remains of its lease, or a quarter of the TTL if that is less.
It also gets TERM at --max-hold. KILL comes after --grace or before the lease runs out, whichever comes first.

Exit codes: the command's own; 128+N if signal N ended it; 74 if the lock was not granted within --wait; 75 if the
lock was lost, and the command was stopped; see `ringfence help exit-codes`.

Examples:
  ringfence lock run nightly --wait 30s -- ./job.sh
  ringfence lock run db --shared -- ./report.sh               readers together, writers alone
  ringfence lock run gpu --permits 4 -- ./train.sh            at most four at a time
  ringfence lock run report --max-hold 1h -- ./report.sh      stop a job that hangs
  ringfence lock run account/1 --and account/2 --and-shared schema -- ./move.sh
  ringfence lock run deploy --ttl 5s -- sh -c 'ringfence kv put version 7 --holds deploy=$RINGFENCE_TOKEN'";

const ACQUIRE_HELP: &str = "\
The first line on standard output is the token, printed once the lock is granted. The lock is held until SIGINT, SIGTERM or
SIGHUP (or, with --stdin, the end of standard input), and then released. If it is lost, the exit code is 75.
For a lock set, the first line has all tokens. At --max-hold the exit code is 75, and the lock stays until its lease runs out.
With --detach the program ends at once and the lock stays until its TTL has passed: nobody renews it.

Examples:
  ringfence lock acquire deploy
  coproc L { ringfence lock acquire deploy --stdin; }; read -r token <&${L[0]}
  ringfence --json lock acquire deploy --detach --ttl 10m";

/// The arguments of `lock history`.
#[derive(Debug, Args)]
pub struct HistoryArgs {
    /// Name of the lock or election. Without it, lists the lost holds of all names.
    #[arg(value_parser = name())]
    pub name: Option<String>,
    /// Include all names that begin with NAME.
    #[arg(long, requires = "name")]
    pub prefix: bool,
    /// Only holds whose command or job failed, and those that --lost shows.
    #[arg(long, conflicts_with = "lost")]
    pub failed: bool,
    /// Only holds that were lost, or that their holders may have given up in an outage.
    #[arg(long)]
    pub lost: bool,
    /// Leave out what ended earlier: an age such as 2h, or a time in UTC such as 03:00 or
    /// 2026-03-01T03:00.
    #[arg(long, value_name = "TIME", value_parser = crate::moment::parse)]
    pub since: Option<u64>,
    /// Maximum number of holds to show; the newest are shown.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = number::<u32>(1..=100_000))]
    pub limit: u32,
}

/// How a lock is shared.
#[derive(Debug, Clone, Args)]
pub struct ModeArgs {
    /// Share the lock with other shared holders.
    #[arg(long, conflicts_with = "permits")]
    pub shared: bool,
    /// Use the lock as a semaphore with N permits, 1 to 1048576. All callers must give the same N,
    /// unless `lock permits` has set one.
    #[arg(long, value_name = "N", value_parser = number::<u32>(1..=1_048_576))]
    pub permits: Option<u32>,
    #[command(flatten)]
    pub others: OtherLocks,
    /// A note that `lock show` displays.
    #[arg(long, value_name = "TEXT", default_value = "")]
    pub value: OsString,
}

/// The arguments of `lock run`.
#[derive(Debug, Args)]
pub struct LockRunArgs {
    /// Name of the lock.
    #[arg(value_parser = name())]
    pub name: String,
    #[command(flatten)]
    pub hold: HoldArgs,
    #[command(flatten)]
    pub mode: ModeArgs,
    #[command(flatten)]
    pub run: RunArgs,
}

/// The arguments of `lock acquire`.
#[derive(Debug, Args)]
pub struct LockAcquireArgs {
    /// Name of the lock.
    #[arg(value_parser = name())]
    pub name: String,
    #[command(flatten)]
    pub hold: HoldArgs,
    #[command(flatten)]
    pub mode: ModeArgs,
    #[command(flatten)]
    pub keep: KeepArgs,
}

/// The arguments of `lock try`.
#[derive(Debug, Args)]
pub struct LockTryArgs {
    /// Name of the lock.
    #[arg(value_parser = name())]
    pub name: String,
    #[command(flatten)]
    pub lease: LeaseArgs,
    #[command(flatten)]
    pub mode: ModeArgs,
    #[command(flatten)]
    pub keep: KeepArgs,
}

/// How long an acquired lock is kept.
#[derive(Debug, Clone, Copy, Args)]
pub struct KeepArgs {
    /// Exit at once without releasing the lock, which then expires after its TTL.
    #[arg(long, conflicts_with_all = ["stdin", "max_hold"])]
    pub detach: bool,
    /// Also release the lock when standard input ends.
    #[arg(long)]
    pub stdin: bool,
}

/// Selects a claim for `lock release`, `elect resign` and `elect proclaim`.
#[derive(Debug, Args)]
pub struct ClaimArgs {
    /// Name of the lock or the election.
    #[arg(value_parser = name())]
    pub name: String,
    /// The claim's token. Without this option, the command applies to the session's claims on this
    /// name.
    #[arg(long, value_name = "TOKEN", value_parser = any_number)]
    pub token: Option<u64>,
    /// The claim's session, which proves that the claim is yours.
    #[arg(long, value_name = "ID", value_parser = session_id)]
    pub session: Option<u64>,
}

/// The arguments of `lock release` and `elect resign`.
#[derive(Debug, Args)]
pub struct ReleaseArgs {
    #[command(flatten)]
    pub claim: ClaimArgs,
    /// Release another session's claim. Needs --token, so that the next owner's claim can't be
    /// released by mistake.
    #[arg(long)]
    pub force: bool,
    /// The reason, for the audit trail and the operators' page; at most 1024 bytes.
    #[arg(long, value_name = "TEXT", requires = "force", allow_hyphen_values = true)]
    pub reason: Option<String>,
}
