//! `ringfence saga …`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{TtlArgs, name, number};

/// The verbs of `saga`.
#[derive(Debug, Subcommand)]
pub enum SagaCommand {
    /// Execute the runs of a saga whose steps are HTTP calls.
    #[command(
        after_help = r#"Start it on as many machines as you like. If a worker dies, the others continue its runs.

  name = "shop/order"
  version = 1
  step = [
    { name = "charge", run = "shop/bank:/charge", undo = "shop/bank:/refund" },
    { name = "ship", run = "https://parcels.example/orders", within = "30s" },
  ]

A step is a POST of the run's data to a URL or a registered service, with an Idempotency-Key.
Status 2xx means done, and a JSON body is the new data. The header `Ringfence-Refused: why` undoes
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
    /// List the open runs, stuck ones first, with the reason.
    #[command(after_help = "\
Examples:
  ringfence saga list shop/order
  ringfence saga list shop/order --ended --limit 20
  ringfence --json saga list shop/order --stuck | jq -r .id")]
    List(ListArgs),
    /// Show a run's steps and data; exit code 3 if there is no such run.
    #[command(after_help = "\
Examples:
  ringfence saga show shop/order 4711")]
    Show(RunName),
    /// Try a run's current step, or its undo, again now.
    #[command(after_help = "\
Examples:
  ringfence saga retry shop/order 4711")]
    Retry(RunName),
    /// Count a run's current step, or its undo, as done, and continue.
    #[command(after_help = "\
Examples:
  ringfence saga skip shop/order 4711        after you did the step by hand")]
    Skip(RunName),
    /// Give up an open run, and undo its steps in reverse order.
    #[command(after_help = "\
Examples:
  ringfence saga undo shop/order 4711 --reason 'the customer cancelled'")]
    Undo {
        #[command(flatten)]
        run: RunName,
        /// The reason that the run's outcome gives.
        #[arg(long, value_name = "TEXT", default_value = "an operator undid it")]
        reason: String,
    },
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

/// `saga work`.
#[derive(Debug, Args)]
pub struct WorkArgs {
    /// The saga's definition in TOML; - is standard input.
    pub file: PathBuf,
    #[command(flatten)]
    pub ttl: TtlArgs,
    /// Most steps that this worker executes at the same time.
    #[arg(long, value_name = "N", default_value = "256", value_parser = number::<usize>(1..=10_000))]
    pub at_once: usize,
    /// Check the file and exit. Needs no cluster.
    #[arg(long)]
    pub check: bool,
}

/// `saga start`.
#[derive(Debug, Args)]
pub struct StartArgs {
    #[command(flatten)]
    pub run: RunName,
    /// The run's data, up to 64 KiB; null if not given.
    #[arg(value_name = "JSON", conflicts_with = "file")]
    pub data: Option<String>,
    /// Read the data from this file; - is standard input.
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Wait until the run has ended, and show it; exit code 3 if it was undone.
    #[arg(long)]
    pub wait: bool,
}

/// `saga list`.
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
    /// Most runs to list. Without it: all open runs, or 100 ended ones.
    #[arg(long, value_name = "N", value_parser = number::<u32>(1..=10_000))]
    pub limit: Option<u32>,
}
