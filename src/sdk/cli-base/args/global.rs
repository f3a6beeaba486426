//! The options of every command: how to reach the cluster, and how to print.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ringfence_client::environment::endpoints::{self, Endpoints};

use super::tls::{TlsArgs, file};
use crate::values::positive_duration;

/// The options of every command.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// Members of the cluster, separated by commas: URLs, host:port, or just a port, which reuses
    /// the previous host.
    #[arg(
        long,
        global = true,
        env = "RINGFENCE_ENDPOINTS",
        value_name = "LIST",
        default_value = endpoints::DEFAULT,
        value_parser = members
    )]
    pub endpoints: Endpoints,
    #[command(flatten)]
    pub tls: TlsArgs,
    #[command(flatten)]
    pub token: TokenArgs,
    /// Print results as JSON, one object a line, and errors as JSON on standard error.
    #[arg(long, global = true)]
    pub json: bool,
    /// Timeout for one request, including retries. Waiting for a lock or for events isn't counted
    /// [default: 10s, and longer while a transfer progresses].
    #[arg(long, global = true, value_name = "DURATION", value_parser = positive_duration)]
    pub timeout: Option<Duration>,
    /// Write even if an enclosing `run` or `once` has lost its lock. By default, such a write is
    /// refused (exit code 3). A `run` with this option fences its command only by its own lock.
    #[arg(long, global = true)]
    pub unfenced: bool,
}

fn members(text: &str) -> Result<Endpoints, String> {
    endpoints::parse(text).map_err(|error| error.describe("--endpoints or RINGFENCE_ENDPOINTS"))
}

/// The token that identifies the caller.
#[derive(Debug, Clone, Default, Args)]
pub struct TokenArgs {
    /// File with your token. By default, the one that `ringfence login` saved for these members.
    #[arg(long, global = true, env = "RINGFENCE_CREDENTIALS", value_name = "FILE", value_parser = file("--credentials or RINGFENCE_CREDENTIALS"))]
    pub credentials: Option<PathBuf>,
}
