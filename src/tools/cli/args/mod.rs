//! The command line as a tree of types. Each top-level command has its own file, which also holds
//! its help texts.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::builder::{OsStringValueParser, TypedValueParser};

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use ringfence_extras_cli::Extra;

pub use ringfence_cli_base::args::{Global, ReadArgs, RunArgs, tls};

pub use crate::values::{any_number, duration, holds, name, number, positive_duration, revisions, session_id, sort};

pub mod access;
pub mod backup;
pub mod bench;
pub mod cluster;
pub mod elect;
pub mod fence;
pub mod holding;
pub mod import;
pub mod kv;
pub mod lock;
pub mod monitor;
pub mod once;
pub mod session;
pub mod watch;
pub mod zookeeper;

/// Coordination with fenced locks, elections, watches and configuration, from the shell.
#[derive(Debug, Parser)]
#[command(
    name = "ringfence",
    version = ringfence_version::VERSION,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = "\
Examples:
  ringfenced --dev                                    start a development server
  ringfence kv put config/rate 100                    write a key
  ringfence once nightly --per day -- ./job.sh        run a job once a day in a fleet
  ringfence lock run deploy --wait 30s -- ./deploy.sh run a command under a lock
  ringfence watch config/                             follow changes
  ringfence cluster status                            show the cluster's health

`ringfence help NOUN VERB` explains one command, and `ringfence help exit-codes` lists the exit codes.
With --json each result is one JSON object on a line, and each error is one JSON object on standard error."
)]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

impl Cli {
    /// Parses a command line. A word such as `-1` is always parsed as a value, because no option
    /// has a digit as its name.
    pub fn read(words: impl IntoIterator<Item = impl Into<OsString>>) -> Result<Self, clap::Error> {
        let words: Vec<OsString> = words.into_iter().map(Into::into).collect();
        let mut command = listing_extras_last(allowing(Self::command(), clap::Arg::allow_negative_numbers));
        if words.iter().any(is_unusual_negative) {
            // Clap accepts numbers such as `-.5` only in a mode that accepts every word with a
            // leading hyphen as a value, even a misspelled option. So first parse the line
            // strictly, with `-1` in place of those numbers. Only if that succeeds, parse the real
            // line in the lenient mode.
            let plain = words.iter().map(|word| if is_unusual_negative(word) { "-1".into() } else { word.clone() });
            if command.try_get_matches_from_mut(plain).is_ok() {
                command = allowing(Self::command(), clap::Arg::allow_hyphen_values);
            }
        }
        let mut matches = command.try_get_matches_from_mut(words)?;
        Self::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))
    }
}

/// Moves the extras out of the help's list of commands, into a section of their own. Clap has only
/// one heading for subcommands, so this hides the extras, and lets clap render them separately. Man
/// pages and completions omit hidden commands, and must not use the result.
fn listing_extras_last(command: clap::Command) -> clap::Command {
    let section = Extra::augment_subcommands(clap::Command::new("extras"))
        .subcommand_help_heading("Extras")
        .disable_help_flag(true)
        .disable_help_subcommand(true)
        .help_template("{all-args}")
        .render_help();
    let examples = command.get_after_help().cloned().unwrap_or_default();
    let hide = |child: clap::Command| if Extra::has_subcommand(child.get_name()) { child.hide(true) } else { child };
    command.mut_subcommands(hide).after_help(format!("{}\n{}", section.ansi(), examples.ansi()))
}

/// Whether a word is a number such as `-.5` or `-1e-3`, which clap doesn't recognize as a negative
/// number.
fn is_unusual_negative(word: &OsString) -> bool {
    let digits = word.to_str().and_then(|word| word.strip_prefix('-')).unwrap_or_default();
    digits.parse::<f64>().is_ok()
        && (digits.starts_with('.') || digits.trim_start_matches(['-', '+']).contains(['-', '+']))
}

/// Turns on a clap setting for every argument that takes a value, in all subcommands.
fn allowing(command: clap::Command, setting: fn(clap::Arg, bool) -> clap::Arg) -> clap::Command {
    let allow = |arg: clap::Arg| if arg.get_action().takes_values() { setting(arg, true) } else { arg };
    command.mut_args(allow).mut_subcommands(|subcommand| allowing(subcommand, setting))
}

/// The top-level commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Keys and values: put, get, list, delete, history, txn, compact, advance.
    #[command(subcommand)]
    Kv(kv::KvCommand),
    /// Follow the changes of keys.
    Watch(watch::WatchArgs),
    /// Fenced locks: run a command under one, acquire, try, show, list, history, validate, release.
    #[command(subcommand)]
    Lock(lock::LockCommand),
    /// Run a command until it succeeds once, on whichever machine gets there first. Made for cron
    /// jobs.
    #[command(after_help = once::HELP)]
    Once(once::OnceArgs),
    /// Alerts for a team's overdue jobs and lost locks: add, remove, list.
    #[command(subcommand)]
    Monitor(monitor::MonitorCommand),
    /// Make PostgreSQL or MySQL refuse the writes of a lock's former owners: sql.
    #[command(subcommand)]
    Fence(fence::FenceCommand),
    /// Elections: run a command as the leader, ask for the leader, observe, proclaim, resign.
    #[command(subcommand)]
    Elect(elect::ElectCommand),
    /// Sessions, the clients' leases: list, show, close.
    #[command(subcommand)]
    Session(session::SessionCommand),
    /// The cluster: status, health, top, members, add, promote, remove, transfer-leader.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Whether roles are enforced: on, off, status.
    #[command(subcommand)]
    Access(access::AccessCommand),
    /// Users: list, add, delete, grant, revoke, password.
    #[command(subcommand)]
    User(access::UserCommand),
    /// Roles, which give users their rights and quotas: list, show, put, quota, delete.
    #[command(subcommand)]
    Role(access::RoleCommand),
    /// Log in with a password, and save a token for later commands.
    #[command(after_help = "\
Examples:
  ringfence login alice
  ringfence login app --password-file app.txt --for 365days --out app.token
  ringfence login app --password-file app.txt --out app.token --renew        keeps running, and renews the token

The token expires after --for. `ringfence whoami` says when, and commands warn in its last week. Programs that read it from a file
pick up a new token within seconds.")]
    Login(access::LoginArgs),
    /// Show the current user and its roles.
    #[command(after_help = "\
Examples:
  ringfence whoami")]
    Whoami,
    /// Check whether a user has a right; exit code 3 if not.
    #[command(after_help = "\
Examples:
  ringfence can alice write app/config
  ringfence can alice read 'app/*'
  ringfence can '(anonymous)' lock jobs/nightly       clients without a name")]
    Can(access::CanArgs),
    /// Write a backup of the whole state into a file, or inspect one.
    Backup(backup::BackupArgs),
    /// Migrate the data of a running etcd or ZooKeeper.
    #[command(subcommand)]
    Import(import::ImportCommand),
    /// Manage the nodes that ZooKeeper's clients use: set-acl.
    #[command(subcommand)]
    Zookeeper(zookeeper::ZookeeperCommand),
    /// Measure a cluster's throughput and latency.
    Bench(bench::BenchArgs),
    /// Print a completion script for a shell.
    #[command(after_help = "\
Examples:
  ringfence completions bash > /etc/bash_completion.d/ringfence
  ringfence completions zsh  > ~/.zfunc/_ringfence
  ringfence completions fish > ~/.config/fish/completions/ringfence.fish")]
    Completions {
        /// The shell to print the script for.
        shell: clap_complete::Shell,
    },
    /// Write a man page for each command.
    #[command(after_help = "\
Examples:
  ringfence man-pages /usr/local/share/man/man1")]
    ManPages {
        /// The directory for the pages; created if missing.
        #[arg(value_parser = OsStringValueParser::new().try_map(|name| ringfence_input::typed::file(&name)))]
        directory: PathBuf,
    },
    /// List the exit codes.
    #[command(after_help = crate::output::exit::help())]
    ExitCodes,
    #[command(flatten)]
    Extra(Extra),
}

impl Command {
    /// Whether the command holds claims of its own. It then handles signals, so that it can release
    /// them.
    pub fn holds_claims(&self) -> bool {
        use elect::ElectCommand;
        use lock::LockCommand;
        match self {
            Self::Lock(LockCommand::Run(_) | LockCommand::Acquire(_) | LockCommand::Try(_))
            | Self::Elect(ElectCommand::Run(_))
            | Self::Once(_) => true,
            Self::Extra(extra) => extra.holds_claims(),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests;
