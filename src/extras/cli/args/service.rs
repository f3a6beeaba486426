//! The arguments of `ringfence service` and `ringfence upstream`.

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};

use crate::args::{RunArgs, TtlArgs, duration, name};

/// Parses a value, and strips the surrounding spaces and quotes that an environment file may leave.
pub fn trimmed(text: &str) -> Result<String, String> {
    Ok(crate::values::bare(text).to_owned())
}

/// The subcommands of `service`.
#[derive(Debug, Subcommand)]
pub enum ServiceCommand {
    /// Run a command, and keep it registered as an instance of a service.
    #[command(after_help = "\
The instance gets calls once --ready answers with 2xx, or, without --ready, once its port accepts
connections. It gets no calls after two failed checks in a row, until a check succeeds again.

On TERM the instance drains: callers stop choosing it, and the command gets the signal after
--drain. The command keeps running while the cluster is unreachable, and is registered again
afterwards. It finds RINGFENCE_SERVICE and RINGFENCE_ADDRESS in its environment.

Examples:
  ringfence service run shop/bank --address 10.0.0.7:80 --ready /health -- python3 bank.py")]
    Run(ServiceRunArgs),
    /// List the instances of a service, or of all services.
    #[command(after_help = "\
Examples:
  ringfence service list shop/bank
  ringfence service list shop/          all services whose names begin like this")]
    List {
        /// A service, or a prefix that ends with a slash.
        #[arg(value_parser = name())]
        name: Option<String>,
    },
}

/// The arguments of `service run`.
#[derive(Debug, Args)]
pub struct ServiceRunArgs {
    /// Name of the service.
    #[arg(value_parser = name())]
    pub name: String,
    /// This instance's address for callers: host:port, or a URL without a path.
    #[arg(long, value_parser = trimmed)]
    pub address: String,
    /// A path at --address that answers GET with 2xx while the instance is ready.
    #[arg(long, value_name = "PATH", value_parser = trimmed)]
    pub ready: Option<String>,
    /// Callers in the same zone prefer this instance.
    #[arg(long, value_parser = trimmed)]
    pub zone: Option<String>,
    /// Time between deregistering the instance and signalling the command, so that callers can move
    /// away.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration)]
    pub drain: Duration,
    #[command(flatten)]
    pub ttl: TtlArgs,
    #[command(flatten)]
    pub run: RunArgs,
}

/// The text that `upstream --help` prints after the options.
pub const UPSTREAM_HELP: &str = "\
Examples:
  ringfence upstream shop/bank                            show the breaker and the limits
  ringfence upstream shop/bank open --reason migration    stop all calls at once
  ringfence upstream shop/bank auto                       let the callers decide again";

/// The arguments of `upstream`.
#[derive(Debug, Args)]
pub struct UpstreamArgs {
    /// Name of the upstream, which is the name of its service.
    #[arg(value_parser = name())]
    pub name: String,
    /// Override the breaker in all processes.
    #[arg(ignore_case = true)]
    pub action: Option<Action>,
    /// A note for other operators.
    #[arg(long, requires = "action")]
    pub reason: Option<String>,
}

/// An override of the breaker.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Action {
    /// Stop all calls.
    Open,
    /// Let calls pass, no matter how many of them fail.
    Close,
    /// End the override.
    Auto,
}
