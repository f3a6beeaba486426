//! Waits for a claim to be granted, even through outages.
//!
//! While the cluster is unreachable or has no leader, a waiting claim's session may expire. The CLI
//! then claims again with a new session as soon as a member answers. The wait's time limit covers
//! all attempts.

use std::time::Duration;

use nix::sys::signal::Signal;
use ringfence_client::{Error, LockGuard, LockMode, Loss, PendingLock, Session};
use tokio::time::Instant;

use super::claim_request::{Noun, Request};
use crate::child::environment::enclosing;
use crate::context::Context;
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::{escape, session_hex};
use crate::signals::Signals;

/// After this long, the CLI tells the user what it is waiting for.
const PATIENCE: Duration = Duration::from_secs(1);

/// Timeout for withdrawing the claim when this program exits.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(2);

/// The pause before a refused candidate tries again.
const REFUSAL_PAUSE: Duration = Duration::from_secs(1);

/// Why one attempt has ended without a grant.
enum Miss {
    Signal(Signal),
    /// No member answered the request to open a session.
    Unreachable(Error),
    /// The claim is gone: its session wasn't renewed in time, or the cluster was restored.
    Lapsed(Error),
    /// The cluster refuses a candidate for now, as with a stale token.
    Refused(Error),
    Fatal(Failure),
}

/// The state of a wait for a claim, which may take several attempts.
struct Wait<'a> {
    context: &'a Context,
    request: &'a Request<'a>,
    began: Instant,
    outage_reported: bool,
}

/// Waits until the claim is granted.
pub async fn granted(
    context: &Context,
    signals: &mut Signals,
    request: &Request<'_>,
) -> Result<(Session, LockGuard), Failure> {
    let mut wait = Wait { context, request, began: Instant::now(), outage_reported: false };
    loop {
        let (error, failure) = match wait.attempt(signals).await {
            Ok(granted) => return Ok(granted),
            Err(Miss::Signal(signal)) => return Err(request.interrupted(signal)),
            Err(Miss::Fatal(failure)) => return Err(failure),
            Err(Miss::Unreachable(error)) => (error.to_string(), error.into()),
            Err(Miss::Refused(error)) => {
                tokio::time::sleep(REFUSAL_PAUSE).await;
                (error.to_string(), error.into())
            }
            Err(Miss::Lapsed(error)) => (error.to_string(), wait.lapsed(error)),
        };
        if !wait.goes_on().await {
            return Err(failure);
        }
        wait.report_outage(&error);
    }
}

impl Wait<'_> {
    /// Returns the remaining wait time, or `None` if there is no limit.
    fn left(&self) -> Option<Duration> {
        self.request.wait.map(|wait| wait.saturating_sub(self.began.elapsed()))
    }

    fn only_tries(&self) -> bool {
        self.request.wait == Some(Duration::ZERO)
    }

    /// Whether to make another attempt. A wait without a time limit continues only if some member
    /// has answered before. If none has, the endpoints may be wrong.
    async fn goes_on(&self) -> bool {
        match self.left() {
            Some(left) => !left.is_zero(),
            None => self.context.is_answered().await,
        }
    }

    /// Opens a session, makes the claim, and waits for the grant.
    async fn attempt(&self, signals: &mut Signals) -> Result<(Session, LockGuard), Miss> {
        let pending = self.open(signals).await;
        if matches!(
            &pending,
            Err(Miss::Signal(_) | Miss::Fatal(Failure { code: exit::NOT_GRANTED | exit::REFUSED, .. }))
        ) {
            // The cluster may have opened the session anyway. The client closes such a session in
            // the background, so give the client time to finish.
            let _ = tokio::time::timeout(CLOSE_TIME_MAX, self.context.client.flush()).await;
        }
        let pending = pending?;
        let session = pending.session().clone();
        self.context.note_answer();
        let miss = match self.claim(signals, pending, &session).await {
            Ok(guard) => return Ok((session, guard)),
            Err(miss) => miss,
        };
        if !matches!(miss, Miss::Lapsed(_)) {
            // Closing the session removes the claim. If the cluster is unreachable, give up soon:
            // the session will expire anyway.
            let _ = tokio::time::timeout(CLOSE_TIME_MAX, session.close()).await;
        }
        Err(miss)
    }

    /// Opens a session together with its claim, in one log entry.
    async fn open(&self, signals: &mut Signals) -> Result<PendingLock, Miss> {
        let lock = self.request.lock(&self.context.client);
        // With `--wait 0s`, set no wait limit here, so that the single request keeps its normal
        // timeout.
        let lock = match self.left().filter(|_| !self.only_tries()) {
            Some(left) => lock.wait(left),
            None => lock,
        };
        let opening = lock.begin(self.only_tries());
        let telling = async {
            tokio::time::sleep(PATIENCE).await;
            self.context.output.progress("waiting for the cluster to answer");
            std::future::pending().await
        };
        let opened = tokio::select! {
            biased;
            signal = signals.next_end() => return Err(Miss::Signal(signal)),
            opened = opening => opened,
            never = telling => never,
        };
        opened.map_err(|error| match error {
            Error::Unavailable { .. } | Error::Timeout { .. } => Miss::Unreachable(error),
            other => self.refused(other),
        })
    }

    /// A candidate that has been admitted once outlasts refusals. Any other caller has probably
    /// made a mistake.
    fn refused(&self, error: Error) -> Miss {
        let is_candidate = self.request.noun == Noun::Leadership && self.context.was_answered();
        let is_refusal = matches!(error, Error::Refused { .. } | Error::Untrusted { .. });
        let age = if self.request.has_led { Duration::MAX } else { self.began.elapsed() };
        if is_candidate && is_refusal && !error.ends_campaign(age) {
            return Miss::Refused(error);
        }
        Miss::Fatal(self.not_granted(error))
    }

    async fn claim(&self, signals: &mut Signals, lock: PendingLock, session: &Session) -> Result<LockGuard, Miss> {
        let is_candidate = self.request.noun == Noun::Leadership;
        let changes = self.context.client.cluster_changes();
        let granting = async {
            if self.only_tries() {
                lock.try_acquire().await
            } else if is_candidate {
                lock.campaign().await
            } else {
                lock.acquire().await
            }
        };
        let telling = async {
            tokio::time::sleep(PATIENCE).await;
            match self.report_queue(session).await {
                Some(deadlock) => deadlock,
                None => std::future::pending().await,
            }
        };
        let granted = tokio::select! {
            biased;
            granted = granting => granted,
            signal = signals.next_end() => return Err(Miss::Signal(signal)),
            deadlock = telling => return Err(Miss::Fatal(deadlock)),
        };
        let error = match granted {
            Ok(guard) => return Ok(guard),
            Err(error) => error,
        };
        let is_gone = matches!(error, Error::SessionLost { .. } | Error::NotHeld { .. });
        // Retry if the claim was lost to an outage or a restore. If an operator removed the claim,
        // stop waiting. An election's candidate is the exception: it always campaigns again.
        let is_restored = self.context.client.cluster_changes() != changes;
        if is_gone && (is_candidate || is_restored || (!session.is_valid() && session.lost().await == Loss::Lapsed)) {
            return Err(Miss::Lapsed(error));
        }
        Err(self.refused(error))
    }

    /// Returns the failure to report when the claim was lost, and the wait timed out before a new
    /// claim could be made.
    fn lapsed(&self, error: Error) -> Failure {
        if self.request.wait.is_none() || self.only_tries() {
            return self.not_granted(error);
        }
        let what = self.request.words();
        Error::Unavailable { message: format!("{what} wasn't granted: {error}") }.into()
    }

    fn report_outage(&mut self, error: &str) {
        if !std::mem::replace(&mut self.outage_reported, true) {
            let what = self.request.words();
            self.context.output.warn(&format!("the wait for {what} goes on: {error}"));
        }
    }

    /// Prints what this program is waiting for, and the owner of the first lock that is in the way.
    /// Returns a failure if the wait could never end.
    async fn report_queue(&self, session: &Session) -> Option<Failure> {
        let what = self.request.words();
        let mut line = format!("waiting for {what}");
        for name in self.request.names() {
            let queue = match self.context.client.locks().describe(name, 0).await {
                Ok(queue) if queue.owners.iter().any(|owner| owner.session == session.id()) => continue,
                Ok(queue) => queue,
                Err(error) => {
                    line += &format!("; {error}");
                    break;
                }
            };
            let ahead = queue.waiters.iter().take_while(|claim| claim.session != session.id()).count();
            let holder = queue.owners.first().map_or_else(
                || "nobody".to_owned(),
                |owner| format!("{} (token {})", escape(owner.session_owner.as_bytes()), owner.token),
            );
            let part = if self.request.others.is_empty() {
                ",".to_owned()
            } else {
                format!("; `{}` is", escape(name.as_bytes()))
            };
            line += &format!("{part} held by {holder}, {ahead} ahead in the queue");
            break;
        }
        self.context.output.progress(&line);
        self.check_nesting().await
    }

    /// Fails or warns if an enclosing `run` command, which waits for this program, is in the way.
    async fn check_nesting(&self) -> Option<Failure> {
        let others = self.request.others.iter().map(|(name, mode)| (name.as_str(), *mode));
        for (name, mode) in [(self.request.name, self.request.mode)].into_iter().chain(others) {
            let outer = enclosing(name);
            if outer.is_empty() {
                continue;
            }
            let owners = self.context.client.locks().describe(name, 0).await.ok()?.owners;
            let Some(outer) = owners.iter().find(|owner| outer.contains(&(session_hex(owner.session), owner.token)))
            else {
                continue;
            };
            let message = format!("`{}` is held by a `run` that encloses this command", escape(name.as_bytes()));
            if self.request.wait.is_none() && [mode, outer.mode].contains(&LockMode::Exclusive) {
                let failure = Failure::new(exit::NOT_GRANTED, "LOCK_HELD", message + ", so the wait would never end");
                return Some(failure.next("leave the inner claim out: locks aren't reentrant"));
            }
            self.context.output.warn(&format!("{message}, so this command may wait for itself"));
        }
        None
    }

    fn not_granted(&self, error: Error) -> Failure {
        let what = self.request.words();
        let hint = |waiting: &str| format!("`ringfence lock show NAME` shows its owners and waiters; {waiting}");
        match (error, self.request.wait) {
            (Error::Timeout { .. } | Error::LockHeld { .. }, Some(wait)) if !wait.is_zero() => {
                let wait = humantime::format_duration(wait);
                Failure::new(exit::NOT_GRANTED, "WAIT_TIMEOUT", format!("{what} was not granted within {wait}"))
                    .next(hint("--wait waits longer"))
            }
            (Error::LockHeld { message }, _) => {
                let name = format!("{:?}: ", self.request.names().collect::<Vec<_>>().join(" + "));
                let why = message.strip_prefix(&name).unwrap_or(&message);
                Failure::new(exit::NOT_GRANTED, "LOCK_HELD", format!("{what} is not free: {why}"))
                    .next(hint("`lock acquire` and `lock run` can wait"))
            }
            (error @ (Error::SessionLost { .. } | Error::NotHeld { .. }), _) => {
                let message = format!("the claim to {what} was lost while it waited: {error}");
                Failure::new(exit::LOST, "CLAIM_LOST", message).next("try again")
            }
            (other, _) => other.into(),
        }
    }
}
