//! `saga work`: a worker whose steps are HTTP calls.

use std::sync::Arc;
use std::time::Duration;

use ringfence_gateway::steps::{Caller, Data, Definition, Metrics, Setback};
use ringfence_patterns::{Error, Saga, Step, Worker};

use super::{file, spans};
use crate::args::saga::WorkArgs;
use crate::context::{Context, Done};
use crate::errors::to_failure;
use crate::output::failure::Failure;
use crate::output::{Object, Output, escape};
use crate::signals::{Signals, exit_code};
use crate::{output::exit, owner};

/// Interval between attempts to start the worker, and between checks of its health.
const POLL: Duration = Duration::from_secs(1);

/// Runs the worker until it gets a termination signal.
pub async fn run(context: &Context, args: WorkArgs) -> Done {
    let definition = Definition::parse(&file::text(&args.file)?, ringfence_input::typed::variable).map_err(|why| {
        Failure::usage(escape(format!("{}: {why}", args.file.display()).as_bytes()))
            .next("`ringfence help saga work` shows a definition")
    })?;
    for warning in definition.warnings() {
        context.output.warn(&escape(format!("{}: {warning}", args.file.display()).as_bytes()));
    }
    if args.check {
        announce(context.output, "valid", &definition, None);
        return Ok(exit::DONE);
    }
    let mut signals = Signals::new()?;
    crate::output::log::start(context.output.is_json());
    ringfence_listen::open_files::raise_limit();
    let metrics = Metrics::new(definition.name());
    let admin = match &args.admin {
        Some(address) => Some(serve(&metrics, address).await?),
        None => None,
    };
    let (spans, export) = match spans::start(definition.name(), args.otlp_endpoint.as_deref()) {
        Err(why) if args.otlp_endpoint.is_some() => return Err(Failure::usage(format!("--otlp-endpoint: {why}"))),
        // Only warn about invalid `OTEL_…` variables, because they may be meant for other programs
        // on this machine.
        started => started.inspect_err(|why| tracing::warn!("no spans are sent: {why}")).ok().flatten().unzip(),
    };
    let counted = metrics.clone();
    let saga = definition.saga().ttl(args.ttl.ttl).at_once(args.at_once).owner(owner::owner("saga work"));
    let saga = args.grace.into_iter().fold(saga, Saga::grace).observe(move |report| {
        counted.count(report);
        spans.iter().for_each(|spans| spans.add(report));
    });
    let worker = tokio::select! {
        worker = join(context, &definition, saga) => worker.map_err(to_failure)?,
        _ = signals.next_end() => return Ok(exit::DONE),
    };
    metrics.sample(&worker);
    announce(context.output, "working", &definition, admin.as_deref());
    tokio::select! {
        error = supervise(context.output, &worker, &metrics) => return Err(to_failure(error)),
        _ = signals.next_end() => {}
    }
    if let calls @ 1.. = worker.load().calls {
        let line = format!("stopping: waiting for {calls} calls in progress; a second signal stops at once");
        log(context.output, Object::new().field("event", "stopping").field("calls", calls), &line);
    }
    let stop = async {
        worker.stop().await;
        if let Some(export) = export {
            export.finish().await;
        }
    };
    tokio::select! {
        () = stop => Ok(exit::DONE),
        signal = signals.next_end() => Ok(exit_code(signal as i32)),
    }
}

/// Serves the metrics in the background. Returns the bound address, which differs from the given
/// address if the given port is 0.
async fn serve(metrics: &Arc<Metrics>, address: &str) -> Result<String, Failure> {
    let failed = |error| {
        Failure::io(&format!("--admin {address:?}"), &error)
            .next("give a free port on this machine, such as 127.0.0.1:9464")
    };
    let listener = ringfence_listen::bind(address.trim()).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    tokio::spawn(metrics.clone().serve(listener));
    Ok(bound.to_string())
}

fn announce(output: Output, event: &str, definition: &Definition, admin: Option<&str>) {
    let (name, version, steps) = (definition.name(), definition.version(), definition.step_names());
    let metrics = admin.map(|admin| format!("; metrics on http://{admin}/metrics")).unwrap_or_default();
    let line = format!("{event}: {name}, version {version}: {}{metrics}", steps.join(", "));
    let object =
        Object::new().field("event", event).field("name", name).field("version", version).field("steps", steps);
    output.announce(|| admin.into_iter().fold(object, |object, admin| object.field("admin", admin)), || line);
}

/// Starts the worker, and retries during an outage. Fails if no member has ever answered, because a
/// wrong address is then more likely than an outage.
async fn join(context: &Context, definition: &Definition, saga: Saga<Caller, Data>) -> Result<Worker, Error> {
    let output = context.output;
    let caller = Arc::new(Caller::new(&context.client, definition, move |step, setback| report(output, step, setback)));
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

/// Logs when the worker starts or stops waiting for the cluster. Returns the error if the worker
/// fails permanently.
async fn supervise(output: Output, worker: &Worker, metrics: &Metrics) -> Error {
    let mut reported = None;
    loop {
        if let Ok(error) = tokio::time::timeout(POLL, worker.failed()).await {
            return error;
        }
        metrics.sample(worker);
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
        // Log only attempts 1, 2, 4, 8 and so on, so that a service that stays down doesn't flood
        // the log.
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
    // A standard output that is closed or full must not stop the runs.
    output.announce(|| object, || escape(line.as_bytes()));
}
