//! Claims that this program makes and holds: for `lock run`, `lock acquire`, `elect run` and `once`
//! alike.
//!
//! A lock and an election are the same queue of claims, and the owner of a claim learns the same
//! things about it; only the words for people differ, see [`Noun`].

use std::time::Duration;

use nix::sys::signal::Signal;
use ringfence_client::{Claim, Error, LockGuard, LockMode, Loss, Session};

use crate::args::RunArgs;
use crate::context::{Context, Done};
use crate::exit;
use crate::failure::Failure;
use crate::output::{Output, escape};
use crate::run::{self, Ended};
use crate::signals::{Signals, exit_code};
use crate::surroundings;
use crate::waiting;

/// What is held, in words.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Noun {
    /// A lock.
    Lock,
    /// The leadership of an election.
    Leadership,
    /// The lock of a run that is to succeed once.
    Run,
}

impl Noun {
    /// What is held or waited for.
    pub fn words(self, name: &str) -> String {
        let name = escape(name.as_bytes());
        match self {
            Self::Lock => format!("the lock `{name}`"),
            Self::Leadership => format!("the leadership of `{name}`"),
            Self::Run => format!("the lock of the run `{name}`"),
        }
    }

    fn lost_reason(self) -> &'static str {
        match self {
            Self::Lock | Self::Run => "LOCK_LOST",
            Self::Leadership => "LEADERSHIP_LOST",
        }
    }
}

/// What to claim.
pub struct Request<'a> {
    pub noun: Noun,
    pub name: &'a str,
    pub mode: LockMode,
    pub value: &'a [u8],
    pub ttl: Duration,
    /// Zero: only if it is free. `None`: as long as it takes.
    pub wait: Option<Duration>,
    /// What it is for, in the session's description.
    pub purpose: String,
}

/// A claim that was granted, with a session of its own.
pub struct Held {
    noun: Noun,
    name: String,
    session: Session,
    guard: LockGuard,
}

/// Claims, and waits for the grant. A signal ends the wait and withdraws the claim. An outage
/// doesn't: see [`waiting`].
pub async fn acquire(context: &Context, signals: &mut Signals, request: &Request<'_>) -> Result<Held, Failure> {
    let (session, guard) = waiting::granted(context, signals, request).await?;
    Ok(Held { noun: request.noun, name: request.name.to_owned(), session, guard })
}

/// The failure of a wait that a signal has ended.
pub fn interrupted(request: &Request<'_>, signal: Signal) -> Failure {
    let message = format!("{signal} while waiting for {}; the claim is withdrawn", request.noun.words(request.name));
    Failure::new(exit_code(signal as i32), "INTERRUPTED", message)
        .next("run it again to wait again, at the end of the queue")
}

impl Held {
    /// The claim.
    pub fn claim(&self) -> &Claim {
        self.guard.claim()
    }

    /// The guard of the claim.
    pub fn guard(&self) -> &LockGuard {
        &self.guard
    }

    /// Waits until it is lost. Cancel safe.
    pub async fn lost(&self) -> Loss {
        self.guard.lost().await
    }

    /// The failure that tells of a loss.
    pub fn loss(&self, loss: Loss) -> Failure {
        let why = match loss {
            Loss::Lapsed => "no renewal was acknowledged in time",
            Loss::Expired => "its session ended in the cluster",
            Loss::Revoked => "its claim was taken away, by a forced release or with its session",
            _ => "it was given up",
        };
        let message = format!("{} was lost: {why}", self.noun.words(&self.name));
        Failure::new(exit::LOST, self.noun.lost_reason(), message)
            .next("whoever has it now has a higher token; give tokens to what it protects")
    }

    /// Gives it up.
    ///
    /// # Errors
    /// That it was lost before. If the cluster can't be told, people are, since it goes with its
    /// session then.
    pub async fn give_up(self, output: Output) -> Result<(), Failure> {
        let Self { noun, name, session, guard } = self;
        // When its TTL has passed there is nothing left to give up.
        let ttl = session.ttl();
        let given = tokio::time::timeout(ttl, release(guard, &session)).await;
        match given.unwrap_or_else(|_| Err(Error::Timeout { message: "release".to_owned() })) {
            Ok(()) => Ok(()),
            Err(Error::NotHeld { .. } | Error::SessionLost { .. }) => {
                let message = format!("{} was lost before it was given up", noun.words(&name));
                Err(Failure::new(exit::LOST, noun.lost_reason(), message)
                    .next("what was done last may have met another owner; give tokens to what it protects"))
            }
            Err(error) => {
                output.progress(&format!("ringfence: {} goes when its TTL has passed: {error}", noun.words(&name)));
                Ok(())
            }
        }
    }

    /// Leaves it to its TTL: nobody renews it, nobody gives it up.
    pub fn leave(self) {
        // Their destructors would give it up.
        std::mem::forget(self.guard);
        std::mem::forget(self.session);
    }
}

async fn release(guard: LockGuard, session: &Session) -> Result<(), Error> {
    let released = guard.release().await;
    // What was taken away from a session leaves it behind. Where the cluster can't be told of the
    // one, it can't be told of the other.
    let closed = match &released {
        Ok(()) | Err(Error::NotHeld { .. }) => session.close().await,
        Err(_) => Ok(()),
    };
    released.and(closed)
}

/// The variables for a command that runs under the claim. `variable` is the one for the name.
pub fn environment(context: &Context, held: &Held, variable: &'static str) -> Vec<(&'static str, String)> {
    let claim = held.claim();
    let mut environment = surroundings::variables(variable, &held.name, claim.session, claim.token);
    environment.extend(cluster_variables(context));
    environment
}

/// The variables with which a command reaches the same cluster as the same user.
pub fn cluster_variables(context: &Context) -> Vec<(&'static str, String)> {
    let mut environment = vec![("RINGFENCE_ENDPOINTS", context.endpoints.0.join(","))];
    environment.extend(context.tls.environment());
    let credentials = context.credentials.as_ref().and_then(|file| std::path::absolute(file).ok());
    if let Some(file) = credentials.as_ref().and_then(|file| file.to_str()) {
        environment.push(("RINGFENCE_CREDENTIALS", file.to_owned()));
    }
    environment
}

/// Runs a command while, and only while, the claim is held. The exit code is the command's. A
/// candidate that loses the leadership stands again, and the command is started anew when it leads.
pub async fn run_command(context: &Context, request: &Request<'_>, args: &RunArgs, variable: &'static str) -> Done {
    let mut signals = Signals::new()?;
    let mut lost = None;
    loop {
        let held = match (acquire(context, &mut signals, request).await, lost) {
            // The loss says more than the end of the wait after it.
            (Err(failure), Some(lost)) if [exit::NOT_GRANTED, exit::UNAVAILABLE].contains(&failure.code) => {
                return Err(lost);
            }
            (held, _) => held?,
        };
        let environment = environment(context, &held, variable);
        let loss = match run::run(args, &environment, &mut signals, held.lost()).await {
            Ok(Ended::Exited(code)) => return held.give_up(context.output).await.map(|()| code),
            Ok(Ended::Lost(loss)) => loss,
            Err(failure) => {
                let _ = held.give_up(context.output).await;
                return Err(failure);
            }
        };
        let failure = held.loss(loss);
        // After a release by force the session lives on.
        if loss == Loss::Revoked {
            let _ = held.give_up(context.output).await;
        }
        if request.noun != Noun::Leadership || signals.asked_to_end() {
            return Err(failure);
        }
        context.output.warn(&format!("{}; it stands again", failure.message));
        lost = Some(failure);
    }
}
