//! Sagas: start, list, show, retry, skip and undo runs. `work` is the worker, and `shown` has the
//! forms in which runs are printed.

mod shown;
mod work;

use std::path::Path;

use ringfence_patterns::{Asked, Error, Outcome, Runs};
use serde_json::value::RawValue;

use crate::args::saga::{ListArgs, RunName, SagaCommand, StartArgs};
use crate::context::{Context, Done};
use crate::exit;
use crate::failure::Failure;
use crate::output::{Object, escape};

/// Far above any definition or data, also in UTF-16.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// Ended runs that are listed without `--limit`.
const ENDED_LIMIT: u32 = 100;

/// Runs one of the verbs.
pub async fn run(context: &Context, command: SagaCommand) -> Done {
    match command {
        SagaCommand::Work(args) => work::run(context, args).await,
        SagaCommand::Start(args) => start(context, args).await,
        SagaCommand::List(args) => list(context, args).await,
        SagaCommand::Show(run) => show(context, &run).await,
        SagaCommand::Retry(run) => ask(context, &run, "retry", Runs::retry).await,
        SagaCommand::Skip(run) => ask(context, &run, "skip", Runs::skip).await,
        SagaCommand::Undo { run, reason } => {
            ask(context, &run, "undo", async |runs, id| runs.clone().because(reason).undo(id).await).await
        }
    }
}

/// Reads a file as text, whichever editor saved it.
fn read_text(file: &Path) -> Result<String, Failure> {
    let name = file.display().to_string();
    let path = ringfence_input::typed::file(file.as_os_str()).map_err(|why| Failure::usage(format!("{name} {why}")))?;
    let bytes = ringfence_input::read(&path, FILE_BYTES_MAX).map_err(|error| Failure::io(&name, &error))?;
    ringfence_input::text(&bytes).map_err(|why| Failure::usage(format!("{name} {why}")))
}

async fn start(context: &Context, args: StartArgs) -> Done {
    let RunName { name, id } = &args.run;
    let text = match &args.file {
        Some(file) => read_text(file)?,
        None => args.data.unwrap_or_else(|| "null".to_owned()),
    };
    let data: Box<RawValue> = serde_json::from_str(text.trim_start_matches('\u{feff}')).map_err(|error| {
        Failure::usage(format!("the data is not JSON: {error}"))
            .next(r#"write it like '{"item":"tea"}', with straight quotes, or name a file with --file"#)
    })?;
    let runs = Runs::of(&context.client, name)?;
    let run = runs.start(id, &data).await?;
    if run.is_new() {
        warn_without_workers(context, &runs, name).await;
    }
    if !args.wait {
        let object = || Object::new().field("name", name.as_str()).field("id", id.as_str()).field("new", run.is_new());
        let line = if run.is_new() { "started" } else { "a run with this id exists; nothing was changed" };
        context.output.either(object, || line.to_owned())?;
        return Ok(exit::DONE);
    }
    let outcome = run.outcome().await?;
    show(context, &args.run).await?;
    match outcome {
        Outcome::Done(_) => Ok(exit::DONE),
        Outcome::Undone { step, why } => {
            let message = escape(format!("the run was undone at the step `{step}`: {why}").as_bytes());
            Err(Failure::no("UNDONE", message).next("to try again, start a run with a new id"))
        }
    }
}

/// A mistyped name would otherwise wait without a word.
async fn warn_without_workers(context: &Context, runs: &Runs, name: &str) {
    if runs.workers().await.is_ok_and(|workers| workers.is_empty()) {
        context.output.warn(&format!("`{name}` has no worker now; its runs wait for one"));
    }
}

async fn list(context: &Context, args: ListArgs) -> Done {
    let runs = Runs::of(&context.client, &args.name)?;
    let (mut found, empty) = if args.ended {
        (runs.ended(args.limit.unwrap_or(ENDED_LIMIT)).await?, "no run has ended")
    } else {
        (runs.open().await?, if args.stuck { "no run is stuck" } else { "no run is open" })
    };
    found.retain(|run| !args.stuck || run.stuck.is_some());
    found.truncate(args.limit.map_or(usize::MAX, |limit| limit as usize));
    context.output.rows(&found, |run| shown::object(&args.name, run), &shown::TABLE, empty)?;
    if !args.ended {
        warn_without_workers(context, &runs, &args.name).await;
    }
    Ok(exit::DONE)
}

async fn show(context: &Context, RunName { name, id }: &RunName) -> Done {
    let run = Runs::of(&context.client, name)?.get(id).await?;
    let text = if context.output.is_json() { shown::json_with_data(name, &run) } else { shown::lines(name, &run) };
    context.output.line(&text)?;
    Ok(exit::DONE)
}

async fn ask(
    context: &Context,
    RunName { name, id }: &RunName,
    verb: &str,
    send: impl AsyncFnOnce(&Runs, &str) -> Result<Asked, Error>,
) -> Done {
    let applied = matches!(send(&Runs::of(&context.client, name)?, id).await?, Asked::Applied);
    let object = Object::new().field("name", name.as_str()).field("id", id.as_str()).field("asked", verb);
    let state = if applied { "was applied" } else { "is stored, and waits for a worker" };
    context.output.either(|| object.field("applied", applied), || format!("the {verb} {state}"))?;
    Ok(exit::DONE)
}
