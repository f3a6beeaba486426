//! Options that several commands share.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;

use crate::values::{any_number, duration};

/// How fresh a read must be.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct ReadArgs {
    /// Answer at once from one member's state, even if it is old or the member is cut off.
    #[arg(long)]
    pub stale: bool,
    /// Like --stale, but not older than this revision.
    #[arg(long, value_name = "REV", value_parser = any_number)]
    pub min_revision: Option<u64>,
}

/// How long a claim outlives its holder.
#[derive(Debug, Clone, Copy, Args)]
pub struct TtlArgs {
    /// Time after which the cluster frees the claims of a dead `ringfence`; 500ms to 1day.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub ttl: Duration,
}

/// The command of a `run`.
#[derive(Debug, Clone, Args)]
pub struct RunArgs {
    /// Time between TERM and KILL for a command that must stop.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration)]
    pub grace: Duration,
    /// The command, with its arguments.
    #[arg(last = true, required = true, value_name = "CMD")]
    pub command: Vec<OsString>,
}
