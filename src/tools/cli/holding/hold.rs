//! Holds a claim for `lock run`, `lock acquire`, `elect run` and `once`, and runs a command while
//! the claim is held.

use std::future::pending;
use std::sync::OnceLock;
use std::time::Duration;

use futures::FutureExt;
use ringfence_client::{Claim, Error, JobEnd, LockGuard, Loss, Session};
use tokio::time::timeout;

use super::claim_request::{Noun, Request};
use super::waiting;
use crate::args::RunArgs;
use crate::child::run::{self, Ended, Finished};
use crate::context::{Context, Done};
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::{Output, escape};
use crate::signals::Signals;

/// A claim that was granted, with a session of its own.
pub struct Held {
    noun: Noun,
    /// The claim's description for messages.
    words: String,
    session: Session,
    guard: LockGuard,
    max_hold: Option<Duration>,
    yield_after: Option<Duration>,
    /// If the command exited by itself but left other processes running, its exit code.
    outlived_exit: OnceLock<u8>,
}

/// The end of a command that has exited under its claim.
#[derive(Clone, Copy)]
pub struct Exit {
    pub code: u8,
    pub end: JobEnd,
}

/// Why the work under a claim must stop.
pub enum End {
    Lost(Loss),
    /// The given candidate is next in line and has a higher priority, so this leader must yield.
    Outranked(Box<Claim>),
}

/// Makes a claim and waits for the grant. A signal ends the wait and withdraws the claim. The wait
/// continues through an outage: see [`waiting`].
pub async fn acquire(context: &Context, signals: &mut Signals, request: &Request<'_>) -> Result<Held, Failure> {
    let (session, guard) = waiting::granted(context, signals, request).await?;
    let (max_hold, yield_after) = (request.lease.max_hold, request.yield_after);
    Ok(Held {
        noun: request.noun,
        words: request.words(),
        session,
        guard,
        max_hold,
        yield_after,
        outlived_exit: OnceLock::new(),
    })
}

impl Held {
    /// The guard of the claim.
    pub fn guard(&self) -> &LockGuard {
        &self.guard
    }

    /// Runs a command, and returns its exit code or why it was stopped. `variable` is the
    /// environment variable in which the command receives the claim's name. The release then
    /// reports the command's end to the lock's history.
    pub async fn run(
        &self,
        context: &Context,
        args: &RunArgs,
        variable: &'static str,
        signals: &mut Signals,
    ) -> Result<Result<Exit, End>, Failure> {
        let claims = self.guard.claims().iter();
        let claims: Vec<_> =
            claims.map(|claim| (String::from_utf8_lossy(&claim.name).into_owned(), claim.token)).collect();
        let mut environment = context.enclosing.variables(variable, &self.session, &claims).await;
        environment.extend(context.cluster_variables());
        let lost = self.ended(context.output);
        self.guard.report(JobEnd::Failed);
        let Finished { ended, signal, outlived_exit, stopped } =
            run::run(args, context.output, &environment, Some(&self.session), signals, lost).await?;
        let code = match ended {
            Ended::Exited(code) => Ok(code),
            Ended::Lost(end) => Err(end),
            Ended::Expiring => Err(End::Lost(Loss::Lapsed)),
        };
        if let Some(code) = outlived_exit {
            let _ = self.outlived_exit.set(code);
        }
        self.session.note_stopped(&stopped);
        let was_signalled = signals.take_interruption();
        let exit = code.map(|code| match signal {
            Some(signal) => Exit { code, end: JobEnd::Killed { signal: signal.cast_unsigned() } },
            None => Exit { code, end: JobEnd::Exited { code, was_signalled } },
        });
        self.guard.report(exit.as_ref().map_or(JobEnd::Unknown, |exit| exit.end));
        Ok(exit)
    }

    /// Waits until the claim is lost, or should be handed over. Cancel safe.
    pub async fn ended(&self, output: Output) -> End {
        let warning = async {
            let error = self.guard.unchecked().await;
            output.warn(&format!("{} can't be checked, so a forced release would go unnoticed: {error}", self.words));
            pending().await
        };
        tokio::select! {
            biased;
            loss = self.guard.lost() => End::Lost(loss),
            successor = self.successor(output) => End::Outranked(Box::new(successor)),
            never = warning => never,
        }
    }

    async fn successor(&self, output: Output) -> Claim {
        let Some(after) = self.yield_after else { return pending().await };
        match self.guard.successor(after).await {
            Ok(successor) => return successor,
            // The lock was lost. `ended` learns of the loss from `guard.lost()`, so don't report
            // the loss here.
            Err(Error::NotHeld { .. } | Error::SessionLost { .. }) => {}
            Err(error) => output.warn(&format!("--yield-after has no effect during this term: {error}")),
        }
        pending().await
    }

    /// Returns the failure that explains why the work had to stop.
    pub fn failure(&self, end: &End) -> Failure {
        let failure = |message| Failure::new(exit::LOST, self.noun.lost_reason(), format!("{} {message}", self.words));
        let why = match end {
            End::Outranked(successor) => {
                let (owner, priority) = (escape(successor.session_owner.as_bytes()), successor.priority().unwrap_or(0));
                return failure(format!("was handed over to {owner}, which has priority {priority}"))
                    .next("leave --yield-after out to stay the leader");
            }
            End::Lost(Loss::HeldTooLong) if let Some(overrun) = self.overrun_after_exit() => return overrun,
            End::Lost(Loss::HeldTooLong) => {
                let limit = humantime::format_duration(self.max_hold.unwrap_or_default());
                return failure(format!("was lost: it was held for longer than --max-hold {limit}"))
                    .next("find out why the work took so long, or raise --max-hold");
            }
            End::Lost(Loss::Lapsed) => "no renewal was acknowledged in time",
            End::Lost(Loss::Expired) => "its session ended in the cluster",
            End::Lost(Loss::Revoked) => "its claim was taken away by a forced release, or its session was closed",
            End::Lost(_) => "it was given up",
        };
        failure(format!("was lost: {why}"))
            .next("the next owner has a higher token; let the protected resource check tokens")
    }

    /// Returns a failure for one special case: the command itself exited in time, but left
    /// processes running, and `--max-hold` passed before they had ended.
    fn overrun_after_exit(&self) -> Option<Failure> {
        let (code, limit) = (self.outlived_exit.get()?, humantime::format_duration(self.max_hold?));
        if self.guard.lost().now_or_never()? != Loss::HeldTooLong {
            return None;
        }
        let message = format!(
            "{} was held for longer than --max-hold {limit}: the command ended with exit code {code}, but left \
             processes running",
            self.words
        );
        let mut step = "make the command wait for its child processes or stop them, or lower --grace".to_owned();
        if !self.session.is_valid() {
            step += "; the lease ran out, so their last work may have overlapped with another owner's";
        }
        Some(Failure::new(exit::LOST, self.noun.lost_reason(), message).next(step))
    }

    /// Releases the claim. If the cluster can't be reached, this only prints a note, because the
    /// claim will expire with its session.
    ///
    /// # Errors
    /// If the claim was already lost, or `--max-hold` has passed.
    pub async fn give_up(self, output: Output) -> Result<(), Failure> {
        let overrun = self.overrun_after_exit();
        let Self { noun, words, session, guard, .. } = self;
        // Wait at most one TTL. After that, the claim has expired anyway.
        let ttl = session.ttl();
        let given = timeout(ttl, release(guard, &session)).await;
        match given.unwrap_or_else(|_| Err(Error::Timeout { message: "release".to_owned() })) {
            Ok(()) => Ok(()),
            Err(Error::NotHeld { .. } | Error::SessionLost { .. }) => {
                let message = format!("{words} was lost before it was given up");
                let step =
                    "the last work may have overlapped with another owner's; let the protected resource check tokens";
                Err(overrun.unwrap_or_else(|| Failure::new(exit::LOST, noun.lost_reason(), message).next(step)))
            }
            Err(error) => {
                output.progress(&format!("ringfence: {words} stays until its TTL has passed: {error}"));
                Ok(())
            }
        }
    }

    /// Frees what is left of the claim, after its work was stopped.
    pub async fn clean_up(self, end: &End, output: Output) {
        match end {
            End::Lost(Loss::Revoked | Loss::HeldTooLong) | End::Outranked(_) => drop(self.give_up(output).await),
            // The cluster may still be out of reach, and frees the claim itself at the lease's end.
            End::Lost(_) => drop(timeout(self.session.remaining(), self.session.close_unrenewed()).await),
        }
    }

    /// Lets the claim expire after its TTL, without renewing or releasing the claim.
    pub fn leave(self) {
        // Skip the destructors, which would release the claim.
        std::mem::forget(self.guard);
        std::mem::forget(self.session);
    }
}

async fn release(guard: LockGuard, session: &Session) -> Result<(), Error> {
    let released = guard.release().await;
    // Close the session even if the claim was released by force, because a forced release leaves
    // the session open. Skip the close if the release didn't reach the cluster, because the close
    // would fail too.
    let closed = match &released {
        Ok(()) | Err(Error::NotHeld { .. }) => session.close().await,
        Err(_) => Ok(()),
    };
    released.and(closed)
}

/// How a command under a claim has ended.
pub enum Outcome {
    /// The command exited with this code. The result is that of the claim's release.
    Exited(u8, Result<(), Failure>),
    /// This program stopped the command, because the claim was lost or handed over.
    Stopped(Failure),
}

impl Outcome {
    /// The result of a program that ends with its command.
    pub fn done(self) -> Done {
        match self {
            Self::Exited(code, released) => released.map(|()| code),
            Self::Stopped(failure) => Err(failure),
        }
    }
}

/// Runs a command while, and only while, the claim is held. Then gives the claim up.
pub async fn run_command(
    context: &Context,
    held: Held,
    args: &RunArgs,
    variable: &'static str,
    signals: &mut Signals,
) -> Result<Outcome, Failure> {
    match held.run(context, args, variable, signals).await {
        Ok(Ok(exit)) => Ok(Outcome::Exited(exit.code, held.give_up(context.output).await)),
        Ok(Err(end)) => {
            let failure = held.failure(&end);
            held.clean_up(&end, context.output).await;
            Ok(Outcome::Stopped(failure))
        }
        Err(failure) => {
            let _ = held.give_up(context.output).await;
            Err(failure)
        }
    }
}
