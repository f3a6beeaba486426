//! `saga retry`, `skip` and `undo`, for one run or many.

use futures::{StreamExt as _, stream};
use ringfence_patterns::{Asked, Error, RunState, Runs};

use crate::args::saga::AskArgs;
use crate::context::{Context, Done};
use crate::exit;
use crate::failure::Failure;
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

    async fn send(self, runs: &Runs, id: &str) -> Result<Asked, Error> {
        match self {
            Self::Retry => runs.retry(id).await,
            Self::Skip => runs.skip(id).await,
            Self::Undo => runs.undo(id).await,
        }
    }
}

/// Sends the request for each selected run. A failure for one run doesn't stop the requests for the
/// other runs.
pub async fn run(context: &Context, verb: Verb, args: AskArgs) -> Done {
    let (output, name, asked) = (context.output, args.name.as_str(), verb.as_str());
    let reason = args.reason.as_deref().or((verb == Verb::Undo).then_some("an operator undid it"));
    let runs = reason.into_iter().fold(Runs::of(&context.client, name)?, Runs::because);
    let ids = if args.ids.is_empty() { select(&runs, verb, &args).await? } else { args.ids.clone() };
    let object = |id: &str| Object::new().field("name", name).field("id", id).field("asked", asked);
    if ids.is_empty() {
        output.warn("no open run matches; nothing was changed");
    }
    if args.dry_run {
        for id in &ids {
            output
                .either(|| object(id).field("applied", false), || format!("would {asked} {}", escape(id.as_bytes())))?;
        }
        return Ok(exit::DONE);
    }
    let (runs, is_single) = (&runs, args.ids.len() == 1);
    // If the saga has no worker, each request takes the lock of its run's share, and two requests
    // for the same share would conflict. So send the requests one at a time.
    let at_once = if is_single || runs.workers().await?.is_empty() { 1 } else { AT_ONCE };
    let mut answers = stream::iter(&ids).map(|id| async move { (id, verb.send(runs, id).await) }).buffered(at_once);
    let mut refused = 0;
    while let Some((id, answer)) = answers.next().await {
        match answer {
            Ok(answer) => {
                let state = if answer == Asked::Applied { "was applied" } else { "is stored, and waits for a worker" };
                let run = if is_single { String::new() } else { format!("{}: ", escape(id.as_bytes())) };
                let object = || object(id).field("applied", answer == Asked::Applied);
                output.either(object, || format!("{run}the {asked} {state}"))?;
            }
            Err(error) if is_single || matches!(error, Error::Client(_)) => return Err(error.into()),
            // Ignore a run that has ended since it was listed.
            Err(Error::Conflict { .. }) if args.ids.is_empty() && verb != Verb::Undo => {}
            Err(error) => {
                output.failure(&error.into());
                refused += 1;
            }
        }
    }
    if refused == 0 {
        return Ok(exit::DONE);
    }
    let message = format!("the {asked} failed for {refused} of {} runs", ids.len());
    Err(Failure::new(exit::REFUSED, "CONFLICT", message)
        .next("the errors above name them; the request was sent for the other runs"))
}

async fn select(runs: &Runs, verb: Verb, args: &AskArgs) -> Result<Vec<String>, Error> {
    let mut open = runs.open().await?;
    open.retain(|run| {
        // A run that no worker has started yet has no current step to retry or skip.
        let can_obey = verb == Verb::Undo || run.state != RunState::Waiting;
        // A retry cancels the call in flight, so don't retry a healthy run.
        let needs_it = verb != Verb::Retry || run.error.is_some();
        can_obey && needs_it && (args.all || run.stuck.is_some()) && (args.step.is_none() || run.step == args.step)
    });
    Ok(open.into_iter().map(|run| run.id).collect())
}
