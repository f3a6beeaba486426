//! The arguments of `ringfence saga`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};

use crate::args::{TtlArgs, duration, name, number};

/// The subcommands of `saga`.
#[derive(Debug, Subcommand)]
pub enum SagaCommand {
    /// Execute the runs of a saga whose steps are HTTP calls.
    #[command(
        after_help = r#"Start it on as many machines as you like. If a worker dies, the others continue its runs.

  format = 2
  name = "shop/order"
  version = 1
  step = [
    { name = "charge", run = "shop/bank:/charge", undo = "shop/bank:/refund", refused = [402] },
    { name = "approval", wait = "signal", timeout = "3d" },
    { name = "ship", run = "https://parcels.example/orders/{run.id}", method = "PUT", body = "{input}" },
  ]

A step calls a URL or a registered service, with an Idempotency-Key. By default it posts
{"input": …, "results": {…}}. Status 2xx means done, and the body is the step's result; after 202
the worker polls the Location. A status in `refused` or the header `Ringfence-Refused: why` undoes
the run. After any other answer, or none, the worker tries again.

Examples:
  ringfence saga work order.toml
  ringfence saga work order.toml --check        only check the file"#
    )]
    Work(WorkArgs),
    /// Start a run, unless one with this id exists.
    #[command(after_help = r#"Examples:
  ringfence saga start shop/order 4711 '{"item":"tea"}'
  ringfence saga start shop/order 4712 --file order.json --wait
  ringfence saga start reports/nightly $(date +%F)        on every machine: it runs once"#)]
    Start(StartArgs),
    /// Send a signal to a step that is waiting for the signal or will wait for it later; exit code
    /// 3 if the run is unknown.
    #[command(after_help = r#"Examples:
  ringfence saga signal shop/order 4711 approval
  ringfence saga signal shop/order 4711 approval '{"by":"ada"}'"#)]
    Signal(SignalArgs),
    /// List the open runs, stuck ones first, and show why they are stuck.
    #[command(after_help = "\
Examples:
  ringfence saga list shop/order
  ringfence saga list shop/order --ended --limit 20
  ringfence --json saga list shop/order --stuck | jq -r .id")]
    List(ListArgs),
    /// Show a run's steps, data and history; exit code 3 if there is no such run.
    #[command(after_help = "\
Examples:
  ringfence saga show shop/order 4711")]
    Show(RunName),
    /// Retry a run's current step, or its undo, now.
    #[command(
        override_usage = "ringfence saga retry [OPTIONS] <NAME> <ID...|--stuck|--all>",
        after_help = "\
Examples:
  ringfence saga retry shop/order 4711
  ringfence saga retry shop/order --stuck        after a service was repaired"
    )]
    Retry(AskArgs),
    /// Mark a run's current step, or its undo, as done, and continue.
    #[command(
        override_usage = "ringfence saga skip [OPTIONS] <NAME> <ID...|--stuck|--all>",
        after_help = "\
Examples:
  ringfence saga skip shop/order 4711        after you did the step by hand
  ringfence saga skip shop/order --stuck --step charge --undoing --dry-run"
    )]
    Skip(AskArgs),
    /// Cancel an open run, and undo its steps in reverse order. A call under way ends first.
    #[command(
        override_usage = "ringfence saga undo [OPTIONS] <NAME> <ID...|--stuck|--all>",
        after_help = "\
Examples:
  ringfence saga undo shop/order 4711 --reason 'the customer cancelled'
  ringfence saga undo shop/order --all --step approval --dry-run"
    )]
    Undo(AskArgs),
}

/// The arguments of `saga retry`, `skip` and `undo`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("runs").required(true).args(["ids", "stuck", "all"])))]
pub struct AskArgs {
    /// Name of the saga.
    #[arg(value_parser = name())]
    pub name: String,
    /// Ids of the runs.
    #[arg(value_name = "ID", value_parser = name())]
    pub ids: Vec<String>,
    /// Select all stuck runs.
    #[arg(long)]
    pub stuck: bool,
    /// Select all open runs. `retry` skips runs that have a worker and no error.
    #[arg(long)]
    pub all: bool,
    /// With --stuck or --all: only the runs that are at this step.
    #[arg(long, value_name = "NAME", conflicts_with = "ids", value_parser = name())]
    pub step: Option<String>,
    /// With --stuck or --all: only the runs that are being undone. Without this option, `skip`
    /// leaves those runs out.
    #[arg(long, conflicts_with = "ids")]
    pub undoing: bool,
    /// The reason, which is recorded in each run's history, and in the outcome of an undone run.
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    /// List the runs, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
}

/// The arguments of `saga signal`.
#[derive(Debug, Args)]
pub struct SignalArgs {
    #[command(flatten)]
    pub run: RunName,
    /// Name of the step that waits for the signal.
    #[arg(value_name = "STEP", value_parser = name())]
    pub signal: String,
    /// The step's result, up to 64 KiB; null if not given.
    #[arg(value_name = "JSON", conflicts_with = "file")]
    pub data: Option<String>,
    /// Read the JSON from this file; - is standard input.
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
}

/// One run of a saga.
#[derive(Debug, Args)]
pub struct RunName {
    /// Name of the saga.
    #[arg(value_parser = name())]
    pub name: String,
    /// Id of the run.
    #[arg(value_parser = name())]
    pub id: String,
}

/// The arguments of `saga work`.
#[derive(Debug, Args)]
pub struct WorkArgs {
    /// The saga's definition in TOML; - is standard input.
    pub file: PathBuf,
    #[command(flatten)]
    pub ttl: TtlArgs,
    /// Maximum number of steps that this worker executes concurrently.
    #[arg(long, value_name = "N", default_value = "256", value_parser = number::<usize>(1..=10_000))]
    pub at_once: usize,
    /// How long calls in progress may take to finish after TERM. By default, each call gets the
    /// `within` limit of its step.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub grace: Option<Duration>,
    /// Serve /metrics and /health on this address. These paths need no authentication, so keep the
    /// address private.
    #[arg(long, value_name = "HOST:PORT")]
    pub admin: Option<String>,
    /// Send spans to this collector, with OTLP over gRPC. Default: OTEL_EXPORTER_OTLP_ENDPOINT.
    #[arg(long, value_name = "URL")]
    pub otlp_endpoint: Option<String>,
    /// Check the file and exit. Needs no cluster.
    #[arg(long)]
    pub check: bool,
}

/// The arguments of `saga start`.
#[derive(Debug, Args)]
pub struct StartArgs {
    #[command(flatten)]
    pub run: RunName,
    /// The run's input, up to 64 KiB; null if not given.
    #[arg(value_name = "JSON", conflicts_with = "file")]
    pub data: Option<String>,
    /// Read the data from this file; - is standard input.
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Wait until the run has ended, and show it; exit code 3 if it was undone.
    #[arg(long)]
    pub wait: bool,
}

/// The arguments of `saga list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Name of the saga.
    #[arg(value_parser = name())]
    pub name: String,
    /// List only the stuck runs.
    #[arg(long, conflicts_with = "ended")]
    pub stuck: bool,
    /// List the runs that have ended, newest first.
    #[arg(long)]
    pub ended: bool,
    /// Maximum number of runs to list. By default, all open runs or 100 ended runs.
    #[arg(long, value_name = "N", value_parser = number::<u32>(1..=10_000))]
    pub limit: Option<u32>,
}
