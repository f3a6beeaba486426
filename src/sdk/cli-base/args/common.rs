//! Options that several commands share.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;

use crate::values::{any_number, duration};

/// How fresh a read must be.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct ReadArgs {
    /// Read one member's local state without a quorum. The result may be out of date.
    #[arg(long)]
    pub stale: bool,
    /// Like --stale, but read a state that has at least this revision.
    #[arg(long, value_name = "REV", value_parser = any_number)]
    pub min_revision: Option<u64>,
}

/// The TTL option of commands that open a session.
#[derive(Debug, Clone, Copy, Args)]
pub struct TtlArgs {
    /// Session TTL: if `ringfence` dies, the cluster frees the session's claims after this time;
    /// at least 500ms. More than 100 years counts as 100 years.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub ttl: Duration,
}

/// The child command of `lock run` and similar commands, and its grace period.
#[derive(Debug, Clone, Args)]
pub struct RunArgs {
    /// Time for a command's last processes to finish after its exit, and between TERM and KILL. The
    /// end of its lease cuts both short.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration)]
    pub grace: Duration,
    /// The command, with its arguments.
    #[arg(last = true, required = true, value_name = "CMD")]
    pub command: Vec<OsString>,
}
