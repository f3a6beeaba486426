//! `ringfence saga`. This file starts, signals, lists and shows runs. The module `ask` retries,
//! skips and undoes runs, `work` runs a worker, and `shown` formats runs for output.

mod ask;
mod file;
mod shown;
mod spans;
mod work;

use ringfence_patterns::{Error, Outcome, Runs};

use self::ask::Verb;
use crate::args::saga::{ListArgs, RunName, SagaCommand, SignalArgs, StartArgs};
use crate::context::{Context, Done};
use crate::errors::to_failure;
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::{Object, escape};

/// The default `--limit` for listing ended runs.
const ENDED_LIMIT: u32 = 100;

/// Runs a `saga` subcommand.
pub async fn run(context: &Context, command: SagaCommand) -> Done {
    match command {
        SagaCommand::Work(args) => work::run(context, args).await,
        SagaCommand::Start(args) => start(context, args).await,
        SagaCommand::List(args) => list(context, args).await,
        SagaCommand::Show(run) => show(context, &run).await,
        SagaCommand::Signal(args) => signal(context, args).await,
        SagaCommand::Retry(args) => ask::run(context, Verb::Retry, args).await,
        SagaCommand::Skip(args) => ask::run(context, Verb::Skip, args).await,
        SagaCommand::Undo(args) => ask::run(context, Verb::Undo, args).await,
    }
}

async fn start(context: &Context, args: StartArgs) -> Done {
    let RunName { name, id } = &args.run;
    let data = file::json(args.file.as_deref(), args.data.as_deref())?;
    let runs = Runs::of(&context.client, name).map_err(to_failure)?;
    let run = runs.start(id, &data).await.map_err(to_failure)?;
    if run.is_new() {
        warn_without_workers(context, &runs, name).await;
    }
    if !args.wait {
        let object = || Object::new().field("name", name.as_str()).field("id", id.as_str()).field("new", run.is_new());
        let line = if run.is_new() { "started" } else { "a run with this id exists; nothing was changed" };
        return context.finish(object, || line.to_owned());
    }
    let outcome = run.outcome().await.map_err(to_failure)?;
    show(context, &args.run).await?;
    match outcome {
        Outcome::Done(_) => Ok(exit::DONE),
        Outcome::Undone { step, why } => {
            let message = escape(format!("the run was undone at the step `{step}`: {why}").as_bytes());
            Err(Failure::no("UNDONE", message).next("to try again, start a run with a new id"))
        }
    }
}

async fn signal(context: &Context, args: SignalArgs) -> Done {
    let (RunName { name, id }, signal) = (&args.run, args.signal.as_str());
    let data = file::json(args.file.as_deref(), args.data.as_deref())?;
    let runs = Runs::of(&context.client, name).map_err(to_failure)?;
    let is_new = runs.signal(id, signal, &data).await.map_err(|error| match error {
        Error::Conflict { .. } => {
            to_failure(error).next("the signal was not stored; `ringfence saga show` has the run")
        }
        error => to_failure(error),
    })?;
    warn_without_workers(context, &runs, name).await;
    let object = Object::new().field("name", name.as_str()).field("id", id.as_str()).field("signal", signal);
    let line = if is_new { "the signal is stored" } else { "the run has this signal already; the first one counts" };
    context.finish(|| object.field("new", is_new), || line.to_owned())
}

/// Warns if the saga has no worker. Otherwise, runs that were started under a mistyped name would
/// wait unnoticed.
async fn warn_without_workers(context: &Context, runs: &Runs, name: &str) {
    if runs.workers().await.is_ok_and(|workers| workers.is_empty()) {
        context.output.warn(&format!("`{name}` has no worker now; its runs wait for one"));
    }
}

async fn list(context: &Context, args: ListArgs) -> Done {
    let runs = Runs::of(&context.client, &args.name).map_err(to_failure)?;
    let (mut found, empty) = if args.ended {
        (runs.ended(args.limit.unwrap_or(ENDED_LIMIT + 1)).await.map_err(to_failure)?, "no run has ended")
    } else {
        (runs.open().await.map_err(to_failure)?, if args.stuck { "no run is stuck" } else { "no run is open" })
    };
    if args.ended && args.limit.is_none() && found.len() > ENDED_LIMIT as usize {
        found.truncate(ENDED_LIMIT as usize);
        context.output.warn(&format!("these are the last {ENDED_LIMIT} runs; ask for more with --limit"));
    }
    found.retain(|run| !args.stuck || run.stuck.is_some());
    found.truncate(args.limit.map_or(usize::MAX, |limit| limit as usize));
    context.output.rows(&found, |run| shown::object(&args.name, run), &shown::TABLE, empty)?;
    if !args.ended {
        warn_without_workers(context, &runs, &args.name).await;
    }
    Ok(exit::DONE)
}

async fn show(context: &Context, RunName { name, id }: &RunName) -> Done {
    let run = Runs::of(&context.client, name).map_err(to_failure)?.get(id).await.map_err(to_failure)?;
    let text = if context.output.is_json() { shown::json_with_data(name, &run) } else { shown::lines(name, &run) };
    context.output.line(&text)?;
    Ok(exit::DONE)
}
