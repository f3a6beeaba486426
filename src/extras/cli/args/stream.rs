//! The arguments of `ringfence stream`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use ringfence_patterns::Position;

use super::gateway::file;
use crate::args::{TtlArgs, any_number, duration, name, number, positive_duration};

fn position(text: &str) -> Result<Position, String> {
    let parts = crate::values::bare(text).split_once('-');
    let position = parts.and_then(|(revision, index)| revision.parse().ok().zip(index.parse::<u16>().ok()));
    let (revision, index) = position.ok_or("write a position as `follow` and `parked` print it, such as 812-0")?;
    Ok(Position { revision, index: index.into() })
}

/// The subcommands of `stream`.
#[derive(Debug, Subcommand)]
pub enum StreamCommand {
    /// Append events to a stream atomically, and print its new version.
    #[command(after_help = "\
With --expect, the exit code is 3 if another writer appended first: read again, and decide again.

Examples:
  ringfence stream append shop/stock tea Added 5
  ringfence stream append shop/stock tea Reserved '{\"cups\": 2}' --expect 1
  ringfence stream append shop/stock tea --file events.jsonl")]
    Append(AppendArgs),
    /// Print the events of one stream: version, kind and data.
    #[command(after_help = "\
Examples:
  ringfence stream read shop/stock tea
  ringfence --json stream read shop/stock tea --to 7 | jq -s 'map(.data) | add'")]
    Read(ReadArgs),
    /// Print the events of all streams in order and wait for more, or run a command for each event.
    #[command(after_help = "\
Each line has the position, stream, version, kind and data. Store the position with your own state,
and continue with --after. That fails with exit code 3 if a trim has deleted a later event.

With --consumer the cluster stores the position, and one of the processes with that name runs the
command for each event. The command gets the event as JSON in RINGFENCE_EVENT, and may get it twice.
It runs under the consumer's lock, as under `ringfence lock run`, so its writes are fenced.
The consumer repeats a failed event until the command succeeds, and the later events wait. With
--park-after it sets the event aside instead, but exit code 75 (an outage) never counts as a failure.

Examples:
  ringfence --json stream follow shop/stock --after 812-0
  ringfence stream follow shop/stock --consumer mail -- ./send-mail.py")]
    Follow(FollowArgs),
    /// List the events that a consumer gave up on, deliver them again, or dismiss them.
    #[command(after_help = "\
Examples:
  ringfence stream parked shop/stock mail
  ringfence stream parked shop/stock mail --retry
  ringfence stream parked shop/stock mail 812-0 --dismiss")]
    Parked(ParkedArgs),
    /// List the streams of a store, with the versions that they have.
    #[command(after_help = "\
Examples:
  ringfence stream list shop/stock")]
    List {
        /// Name of the store.
        #[arg(value_parser = name())]
        name: String,
    },
    /// Delete old events. A stream's last event stays, and so do those that a consumer still needs.
    #[command(after_help = "\
Examples:
  ringfence stream trim shop/stock --keep 1000
  ringfence stream trim shop/stock tea --through 41")]
    Trim(TrimArgs),
    /// Show how many events each consumer has yet to handle.
    #[command(after_help = "\
ATTEMPTS above 1 means that the consumer's next event fails, and blocks the later ones.

Examples:
  ringfence stream lag shop/stock
  ringfence --json stream lag shop/stock mail | jq .lag")]
    Lag {
        /// Name of the store.
        #[arg(value_parser = name())]
        name: String,
        /// Show only this consumer.
        consumer: Option<String>,
    },
    /// Move or remove the position of a stopped consumer.
    #[command(after_help = "\
Examples:
  ringfence stream reset shop/stock mail --after 812-0
  ringfence stream reset shop/stock audit --to-end --create
  ringfence stream reset shop/stock mail --remove")]
    Reset(ResetArgs),
}

/// The arguments of `stream trim`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("limit").required(true).args(["keep", "through"])))]
pub struct TrimArgs {
    /// Name of the store.
    #[arg(value_parser = name())]
    pub name: String,
    /// Trim only this stream.
    pub stream: Option<String>,
    /// Keep this many of each stream's newest events.
    #[arg(long, value_name = "N", value_parser = number::<u64>(1..=u64::MAX))]
    pub keep: Option<u64>,
    /// Delete the stream's events up to and including this version.
    #[arg(long, value_name = "VERSION", requires = "stream", value_parser = any_number)]
    pub through: Option<u64>,
}

/// The arguments of `stream reset`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("to").required(true).args(["to_start", "to_end", "after", "remove"])))]
pub struct ResetArgs {
    /// Name of the store.
    #[arg(value_parser = name())]
    pub name: String,
    /// Name of the consumer.
    pub consumer: String,
    /// Handle all stored events again.
    #[arg(long)]
    pub to_start: bool,
    /// Skip all stored events.
    #[arg(long)]
    pub to_end: bool,
    /// Continue after the event at this position.
    #[arg(long, value_name = "POSITION", value_parser = position)]
    pub after: Option<Position>,
    /// Forget the consumer, so that it no longer holds up `trim`.
    #[arg(long)]
    pub remove: bool,
    /// Create the consumer if it is unknown.
    #[arg(long, conflicts_with = "remove")]
    pub create: bool,
}

/// The arguments of `stream append`.
#[derive(Debug, Args)]
pub struct AppendArgs {
    /// Name of the store, such as shop/stock.
    #[arg(value_parser = name())]
    pub name: String,
    /// Name of the stream.
    pub stream: String,
    /// Kind of the event, such as Reserved.
    #[arg(required_unless_present = "file")]
    pub kind: Option<String>,
    /// The event's data, as JSON.
    pub data: Option<String>,
    /// Read up to 100 events such as {"kind":"Added","data":5}, one a line; - for standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "kind", value_parser = file())]
    pub file: Option<PathBuf>,
    /// Append only if the stream is at this version; 0 for a new stream.
    #[arg(long, value_name = "VERSION", value_parser = any_number)]
    pub expect: Option<u64>,
}

/// The arguments of `stream read`.
#[derive(Debug, Args)]
pub struct ReadArgs {
    /// Name of the store.
    #[arg(value_parser = name())]
    pub name: String,
    /// Name of the stream.
    pub stream: String,
    /// First version to print. Without this option, the command fails if the stream's first events
    /// were deleted.
    #[arg(long, value_name = "VERSION", value_parser = any_number)]
    pub from: Option<u64>,
    /// Last version to print.
    #[arg(long, value_name = "VERSION", value_parser = any_number)]
    pub to: Option<u64>,
}

/// The arguments of `stream follow`.
#[derive(Debug, Args)]
pub struct FollowArgs {
    /// Name of the store.
    #[arg(value_parser = name())]
    pub name: String,
    /// Follow only this stream.
    pub stream: Option<String>,
    /// Begin after the event at this position, instead of with the oldest.
    #[arg(long, value_name = "POSITION", conflicts_with = "consumer", value_parser = position)]
    pub after: Option<Position>,
    /// Exit after this many events.
    #[arg(long, value_name = "N", conflicts_with = "consumer", value_parser = number::<u64>(1..=u64::MAX))]
    pub count: Option<u64>,
    /// Run the command as this consumer. A name serves either one stream or all streams. `stream
    /// reset` sets its position.
    #[arg(long, value_name = "NAME", requires = "command")]
    pub consumer: Option<String>,
    /// Park an event after this many failed attempts, and go on with the later events.
    #[arg(long, value_name = "ATTEMPTS", requires = "consumer", value_parser = number::<u32>(1..=u32::MAX.into()))]
    pub park_after: Option<u32>,
    /// Time limit for the command.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = positive_duration)]
    pub within: Duration,
    /// Time between TERM and KILL for a command that must stop.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration)]
    pub grace: Duration,
    #[command(flatten)]
    pub ttl: TtlArgs,
    /// The consumer's command, with its arguments.
    #[arg(last = true, requires = "consumer", value_name = "CMD")]
    pub command: Vec<OsString>,
}

/// The arguments of `stream parked`.
#[derive(Debug, Args)]
pub struct ParkedArgs {
    /// Name of the store.
    #[arg(value_parser = name())]
    pub name: String,
    /// Name of the consumer.
    pub consumer: String,
    /// Only the events at these positions.
    #[arg(value_name = "POSITION", value_parser = position)]
    pub positions: Vec<Position>,
    /// Ask the consumer to handle the parked events again.
    #[arg(long, conflicts_with = "dismiss")]
    pub retry: bool,
    /// Discard the parked events at the given positions.
    #[arg(long, requires = "positions")]
    pub dismiss: bool,
}
