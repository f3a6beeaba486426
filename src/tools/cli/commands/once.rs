//! `ringfence once`: runs a command until it has succeeded once, on any machine of a fleet.

use std::time::Duration;

use nix::sys::signal::Signal;
use ringfence_client::{Error, FinishedRun, JobEnd, Once, OnceRun, OnceTurn};

use crate::args::holding::HoldArgs;
use crate::args::once::OnceArgs;
use crate::child::environment;
use crate::context::{Context, Done};
use crate::holding::claim_request::{Noun, Request};
use crate::holding::hold::{self, Exit, Held};
use crate::options::Optional;
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::{Object, escape, wall_time};
use crate::owner::program;
use crate::signals::{Signals, exit_code};

/// After a termination signal, how long this program keeps trying to record that the command has
/// succeeded.
const LAST_TRY: Duration = Duration::from_secs(2);

/// Runs the command, unless it has succeeded before.
pub async fn run(context: &Context, mut args: OnceArgs) -> Done {
    let mut once = context.client.once(&args.name).with_option(args.keep, Once::keep);
    if let Some(period) = args.per {
        once = once.per(period, args.zone.as_deref())?;
        args.name = String::from_utf8_lossy(once.name()).into_owned();
        args.zone = once.zone();
    }
    let mut signals = Signals::new()?;
    let wait = if args.skip_if_busy { Some(Duration::ZERO) } else { args.hold.wait };
    let request = Request::new(Noun::Run, &args.name, HoldArgs { wait, ..args.hold }, program(&args.run.command));
    let Some((held, run)) = begin(context, &mut signals, &request, &once, &args).await? else { return Ok(exit::DONE) };
    let ended = held.run(context, &args.run, environment::LOCK, &mut signals).await;
    let code = match ended {
        Ok(Ok(Exit { end, .. })) if end.is_success() => return finish(context, &mut signals, &args, held, run).await,
        Ok(Ok(Exit { code: exit::DONE, .. })) => Err(cut_short(&args)),
        Ok(Ok(Exit { code, .. })) => Ok(code),
        Ok(Err(end)) => {
            let failure =
                held.failure(&end).next("the next caller runs it again; fence the command's writes with its token");
            // The mark keeps no caller from the job, so it isn't worth a wait beyond the lease.
            let unmarked = tokio::time::timeout(held.guard().session().remaining(), run.give_up());
            let _ = tokio::join!(unmarked, held.clean_up(&end, context.output));
            return Err(failure);
        }
        Err(failure) => Err(failure),
    };
    // Release right away, so that the next caller doesn't have to wait.
    let (_, given) = tokio::join!(run.give_up(), held.give_up(context.output));
    code.and_then(|code| given.map(|()| code))
}

/// The failure for a command that exited with 0 after a termination signal. Many programs exit with
/// 0 on a signal even though their work isn't done.
fn cut_short(args: &OnceArgs) -> Failure {
    let name = escape(args.name.as_bytes());
    let message = format!("the command of `{name}` was asked to end, so its exit code 0 doesn't count as a success");
    Failure::new(exit_code(Signal::SIGTERM as i32), "INTERRUPTED", message).next("the next caller runs it again")
}

/// Waits for this caller's turn. If the run has already succeeded or is skipped, reports that and
/// returns `None`.
async fn begin(
    context: &Context,
    signals: &mut Signals,
    request: &Request<'_>,
    once: &Once,
    args: &OnceArgs,
) -> Result<Option<(Held, OnceRun)>, Failure> {
    // Check first whether the run has finished, because that check needs no lock. If the check
    // fails due to an outage, continue and wait for the lock.
    let impatient = context.impatient().once(&args.name);
    let finished = tokio::select! {
        biased;
        signal = signals.next_end() => return Err(request.interrupted(signal)),
        finished = impatient.finished() => finished,
    };
    match finished {
        Ok(Some(run)) => return finished_before(context, args, &run).map(|()| None),
        Ok(None) | Err(Error::Unavailable { .. } | Error::Timeout { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    loop {
        let held = match hold::acquire(context, signals, request).await {
            Err(failure) if args.skip_if_busy && failure.reason == "LOCK_HELD" => {
                return skipped(context, args).map(|()| None);
            }
            held => held?,
        };
        if let Err(failure) = context.enclosing.require_held().await {
            let _ = held.give_up(context.output).await;
            return Err(failure);
        }
        match once.begin(held.guard()).await {
            Ok(OnceTurn::Ours(run)) => return Ok(Some((held, run))),
            Ok(OnceTurn::Finished(run)) => {
                let _ = held.give_up(context.output).await;
                return finished_before(context, args, &run).map(|()| None);
            }
            // The lock was lost before the command began, because this program was suspended or
            // disconnected. Another caller may be running the command by now, so queue again.
            Err(Error::NotHeld { .. } | Error::SessionLost { .. } | Error::Unknown { .. }) => {}
            Err(error) => {
                let _ = held.give_up(context.output).await;
                return Err(error.into());
            }
        }
    }
}

/// Records in the cluster that the command has succeeded.
async fn finish(context: &Context, signals: &mut Signals, args: &OnceArgs, held: Held, run: OnceRun) -> Done {
    let asked_to_end = async {
        let signal = signals.next_end().await;
        tokio::time::sleep(LAST_TRY).await;
        signal
    };
    let finished = tokio::select! {
        biased;
        finished = run.finish() => finished,
        signal = asked_to_end => Err(Error::Unknown { message: signal.to_string() }),
    };
    let name = escape(args.name.as_bytes());
    let failure = match finished {
        Ok(()) => {
            held.guard().report(JobEnd::Exited { code: 0, was_signalled: false });
            // The success is recorded, so a failed release doesn't matter.
            let _ = held.give_up(context.output).await;
            return Ok(exit::DONE);
        }
        Err(Error::NotHeld { .. }) => {
            let message = format!("the command of `{name}` ended with 0, after the lock had been lost");
            Failure::new(exit::LOST, "LOCK_LOST", message).next("the next caller runs it again")
        }
        Err(Error::Refused { reason, message, .. }) => {
            let message =
                format!("the command of `{name}` ended with 0, but the cluster refused to record that: {message}");
            Failure::new(exit::REFUSED, &reason, message).next("the next caller runs it again, unless you fix that")
        }
        Err(error) => {
            let message =
                format!("the command of `{name}` ended with 0, but the cluster may not have recorded that: {error}");
            Failure::new(exit::UNKNOWN, "UNKNOWN", message).next(format!(
                "the next caller runs it again, unless `ringfence kv get '{name}~once'` says done; to keep it from running again, \
                 use a longer --ttl, which outlasts longer outages"
            ))
        }
    };
    Err(failure)
}

fn skipped(context: &Context, args: &OnceArgs) -> Result<(), Failure> {
    if context.output.is_json() {
        context.output.object(Object::new().field("name", args.name.as_str()).field("skipped", true))?;
    } else if !args.quiet {
        context.output.warn(&format!("skipped `{}`, because another caller runs it", escape(args.name.as_bytes())));
    }
    Ok(())
}

fn finished_before(context: &Context, args: &OnceArgs, run: &FinishedRun) -> Result<(), Failure> {
    let (name, by) = (args.name.as_str(), run.by.as_str());
    if context.output.is_json() {
        let object = Object::new().field("name", name).field("zone", args.zone.as_deref()).field("by", by);
        context.output.object(object.field("finished_wall_ms", run.finished_wall_ms))?;
    } else if !args.quiet {
        let (name, by) = (escape(name.as_bytes()), escape(by.as_bytes()));
        let when = wall_time(run.finished_wall_ms);
        let zone = args.zone.as_ref().map(|zone| format!(" (in the time zone {zone})")).unwrap_or_default();
        context.output.warn(&format!("`{name}`{zone} has succeeded before, at {when} by {by}"));
    }
    Ok(())
}
