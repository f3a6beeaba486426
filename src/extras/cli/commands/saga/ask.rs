//! `saga retry`, `skip` and `undo`, for one run or many.

use std::collections::BTreeSet;

use futures::{FutureExt as _, StreamExt as _, stream};
use ringfence_patterns::{Asked, Error, RunInfo, RunState, Runs};

use crate::args::saga::AskArgs;
use crate::context::{Context, Done};
use crate::errors::to_failure;
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::{Object, escape};

/// Maximum number of requests in flight.
const AT_ONCE: usize = 32;

/// The action that an operator asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    /// Retry the current step.
    Retry,
    /// Mark the current step as done.
    Skip,
    /// Undo the run.
    Undo,
}

impl Verb {
    fn as_str(self) -> &'static str {
        match self {
            Self::Retry => "retry",
            Self::Skip => "skip",
            Self::Undo => "undo",
        }
    }

    /// Whether the command succeeds in spite of this conflict. A run that has moved on has reached
    /// the goal of a retry by itself.
    fn tolerates(self, conflict: &str, is_bulk: bool) -> bool {
        (is_bulk && self != Self::Undo) || (self == Self::Retry && conflict.ends_with("moved on"))
    }

    /// Sends the request. With `seen`, it applies only if the run hasn't moved on since then.
    async fn send(self, runs: &Runs, id: &str, seen: Option<&RunInfo>) -> Result<Asked, Error> {
        match (self, seen) {
            (Self::Retry, None) => runs.retry(id).await,
            (Self::Skip, None) => runs.skip(id).await,
            (Self::Undo, None) => runs.undo(id).await,
            (Self::Retry, Some(seen)) => runs.retry_at(seen).await,
            (Self::Skip, Some(seen)) => runs.skip_at(seen).await,
            (Self::Undo, Some(seen)) => runs.undo_at(seen).await,
        }
    }
}

/// A run's id, and the run as the command found it before it sent its first request.
type Selected = (String, Result<RunInfo, Error>);

/// Sends the request for each selected run. A failure for one run doesn't stop the requests for the
/// other runs.
pub async fn run(context: &Context, verb: Verb, args: AskArgs) -> Done {
    let (output, name, asked) = (context.output, args.name.as_str(), verb.as_str());
    let reason = args.reason.as_deref().or((verb == Verb::Undo).then_some("an operator undid it"));
    let runs = &reason.into_iter().fold(Runs::of(&context.client, name).map_err(to_failure)?, Runs::because);
    let selected = if args.ids.is_empty() {
        select(context, runs, verb, &args).await.map_err(to_failure)?
    } else {
        named(runs, &args).await
    };
    let object = |(id, seen): &Selected, applied: bool| {
        let (seen, object) = (seen.as_ref().ok(), Object::new().field("name", name).field("id", id.as_str()));
        let object = object.field("asked", asked).field("applied", applied);
        object
            .field("step", seen.and_then(|run| run.step.as_deref()))
            .field("state", seen.map(|run| run.state.as_str()))
    };
    if args.dry_run {
        for run @ (id, seen) in &selected {
            output.either(|| object(run, false), || escape(format!("would {asked} {id}{}", place(seen)).as_bytes()))?;
        }
        return Ok(exit::DONE);
    }
    // A cancellation means the whole run, unless the operator has selected by step or state.
    let (is_single, is_bound) = (args.ids.len() == 1, verb != Verb::Undo || args.stuck || args.step.is_some());
    // If the saga has no worker, each request takes the lock of its run's share, and two requests
    // for the same share would conflict. So send the requests one at a time.
    let at_once = if is_single || runs.workers().await.map_err(to_failure)?.is_empty() { 1 } else { AT_ONCE };
    let send = async |(id, seen): &Selected| {
        verb.send(runs, id, is_bound.then_some(seen.as_ref().map_err(Error::clone)?)).await
    };
    let mut answers = stream::iter(&selected).map(|run| send(run).map(move |answer| (run, answer))).buffered(at_once);
    let (mut refused, mut left_out) = (0, 0);
    while let Some((run, answer)) = answers.next().await {
        let id = if is_single { String::new() } else { format!("{}: ", escape(run.0.as_bytes())) };
        match answer {
            Ok(answer) => {
                let state = match (answer, verb) {
                    (Asked::Applied, _) => "was applied",
                    (Asked::Pending, Verb::Undo) => {
                        "is stored, and waits for a worker or for the outcome of the last step"
                    }
                    (Asked::Pending, _) => "is stored, and waits for a worker",
                };
                output.either(|| object(run, answer == Asked::Applied), || format!("{id}the {asked} {state}"))?;
            }
            Err(Error::Conflict { message }) if verb.tolerates(&message, args.ids.is_empty()) => {
                output.either(
                    || object(run, false).field("why", message.as_str()),
                    || format!("{id}left out: {message}"),
                )?;
                left_out += 1;
            }
            Err(error) if is_single => return Err(to_failure(error)),
            Err(error @ Error::Client(_)) => {
                let unanswered = selected.iter().skip_while(|other| other.0 != run.0);
                let ids = Vec::from_iter(unanswered.map(|(id, _)| escape(id.as_bytes())));
                let failure = to_failure(error);
                let message = format!("{}; the {asked} isn't confirmed for: {}", failure.message, ids.join(" "));
                return Err(Failure { message, ..failure });
            }
            Err(error) => {
                output.failure(&to_failure(error));
                refused += 1;
            }
        }
    }
    if left_out > 0 && !is_single {
        output.warn(&format!(
            "left out {left_out} of {} runs, which had moved on or have another request",
            selected.len()
        ));
    }
    if refused == 0 {
        return Ok(exit::DONE);
    }
    let message = format!("the {asked} failed for {refused} of {} runs", selected.len());
    Err(Failure::new(exit::REFUSED, "CONFLICT", message)
        .next("the errors above name them; the request was sent for the other runs"))
}

fn place(seen: &Result<RunInfo, Error>) -> String {
    match seen.as_ref().map(|run| (run, &run.step)) {
        Err(error) => format!(", but {error}"),
        Ok((run, None)) => format!(", which is {}", run.state.as_str()),
        Ok((run, Some(step))) if run.awaits_outcome() => format!(" at the wait for the outcome of {step}"),
        Ok((run, Some(step))) if run.state == RunState::Undoing => format!(" at the undo of {step}"),
        Ok((_, Some(step))) => format!(" at {step}"),
    }
}

/// Reads the runs that the operator has named. A repeated id counts once.
async fn named(runs: &Runs, args: &AskArgs) -> Vec<Selected> {
    let mut known = BTreeSet::new();
    let ids = stream::iter(args.ids.iter().filter(|id| known.insert(*id)));
    ids.map(|id| async move { (id.clone(), runs.get(id).await) }).buffered(AT_ONCE).collect().await
}

async fn select(context: &Context, runs: &Runs, verb: Verb, args: &AskArgs) -> Result<Vec<Selected>, Error> {
    let mut open = runs.open().await?;
    open.retain(|run| {
        // A run that no worker has started yet has no current step to retry or skip.
        let can_obey = verb == Verb::Undo || run.state != RunState::Waiting;
        // A retry cancels the call in flight, so don't retry a healthy run.
        let needs_it = verb != Verb::Retry || run.error.is_some();
        can_obey && needs_it && (args.all || run.stuck.is_some()) && (args.step.is_none() || run.step == args.step)
    });
    let both = open.len();
    if args.undoing || verb == Verb::Skip {
        open.retain(|run| (run.state == RunState::Undoing) == args.undoing);
    }
    if !args.undoing && open.len() < both {
        let undoing = both - open.len();
        context
            .output
            .warn(&format!("left out {undoing} of {both} runs, which are being undone; --undoing selects those"));
    }
    if open.is_empty() {
        context.output.warn("no open run matches; nothing was changed");
    }
    Ok(open.into_iter().map(|run| (run.id.clone(), Ok(run))).collect())
}
