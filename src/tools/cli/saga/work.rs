//! `saga work`: a worker whose steps are HTTP calls.

use std::sync::Arc;
use std::time::Duration;

use ringfence_gateway::steps::{Caller, Definition, Setback};
use ringfence_patterns::{Error, Step, Worker};

use crate::args::saga::WorkArgs;
use crate::context::{Context, Done};
use crate::failure::Failure;
use crate::output::{Object, Output, escape};
use crate::signals::{Signals, exit_code};
use crate::{exit, owner};

/// The pause between attempts to join, and between checks of the worker's condition.
const POLL: Duration = Duration::from_secs(1);

/// Works until a signal asks it to end.
pub async fn run(context: &Context, args: WorkArgs) -> Done {
    let definition =
        Definition::parse(&super::read_text(&args.file)?, ringfence_input::typed::variable).map_err(|why| {
            Failure::usage(escape(format!("{}: {why}", args.file.display()).as_bytes()))
                .next("`ringfence help saga work` shows a definition")
        })?;
    if args.check {
        announce(context.output, "valid", &definition)?;
        return Ok(exit::DONE);
    }
    let mut signals = Signals::new()?;
    let worker = tokio::select! {
        worker = join(context, &definition, &args) => worker?,
        _ = signals.next_end() => return Ok(exit::DONE),
    };
    announce(context.output, "working", &definition)?;
    tokio::select! {
        error = supervise(context.output, &worker) => return Err(error.into()),
        _ = signals.next_end() => {}
    }
    context.output.progress("finishing the calls in progress; Ctrl-C again stops at once");
    tokio::select! {
        () = worker.stop() => Ok(exit::DONE),
        signal = signals.next_end() => Ok(exit_code(signal as i32)),
    }
}

fn announce(output: Output, event: &str, definition: &Definition) -> Result<(), Failure> {
    let (name, version, steps) = (definition.name(), definition.version(), definition.step_names());
    let line = format!("{event}: {name}, version {version}: {}", steps.join(", "));
    let object = Object::new().field("event", event).field("name", name).field("version", version);
    output.either(|| object.field("steps", steps), || line)
}

/// Waits out an outage, unless no member answers at all: that is more likely a wrong address.
async fn join(context: &Context, definition: &Definition, args: &WorkArgs) -> Result<Worker, Error> {
    let output = context.output;
    let caller = Arc::new(Caller::new(&context.client, definition, move |step, setback| report(output, step, setback)));
    let saga = definition.saga().ttl(args.ttl.ttl).at_once(args.at_once).owner(owner::owner("saga work"));
    let attempt = async || {
        caller.ready().await?;
        saga.work(&context.client, caller.clone()).await
    };
    loop {
        match attempt().await {
            Err(error) if error.is_transient() && context.is_answered().await => {
                output.warn(&format!("waiting for the cluster: {error}"));
            }
            result => return result,
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Reports each change of the worker's condition, and returns when the worker gives up.
async fn supervise(output: Output, worker: &Worker) -> Error {
    let mut reported = None;
    loop {
        if let Ok(error) = tokio::time::timeout(POLL, worker.failed()).await {
            return error;
        }
        let trouble = worker.trouble().map(|error| error.to_string());
        if trouble != reported {
            let event = if trouble.is_some() { "waiting" } else { "resumed" };
            let line = trouble.as_ref().map_or_else(|| event.to_owned(), |why| format!("{event}: {why}"));
            log(output, Object::new().field("event", event).field("why", trouble.as_deref()), &line);
            reported = trouble;
        }
    }
}

fn report(output: Output, step: &Step, setback: &Setback) {
    let (event, why) = match setback {
        Setback::Refused(why) => ("refused", why),
        // A service that stays down must not flood the log.
        Setback::Failed(_) if !step.attempt().is_power_of_two() => return,
        Setback::Failed(why) => ("failed", why),
    };
    let object = Object::new().field("event", event).field("id", step.id()).field("step", step.name());
    let object = object.field("undo", step.is_undo()).field("attempt", step.attempt()).field("why", why.as_str());
    let undo = if step.is_undo() { "undo of " } else { "" };
    log(
        output,
        object,
        &format!("{event}: run {}, {undo}{}, attempt {}: {why}", step.id(), step.name(), step.attempt()),
    );
}

fn log(output: Output, object: Object, line: &str) {
    // A closed log is no reason to stop the runs.
    let _ = output.either(|| object, || escape(line.as_bytes()));
}
