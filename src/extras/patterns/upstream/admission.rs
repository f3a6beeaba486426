//! Admits one call to the service: checks the breaker and the limits, and lets the balancer pick an
//! instance.
//!
//! A call takes its rate-limit token last, after all other waiting. Otherwise calls that already
//! have tokens could pile up and start together.

use std::{
    convert::Infallible,
    fmt,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use ringfence_client::{Error as ClientError, LockGuard, Session};
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, timeout},
};

use super::{
    balancer::{Address, Choice, Target},
    breaker::Ticket,
    records::SLOTS,
    state::{Shared, State},
};
use crate::{error::Error, service::is_permanent};

/// The reason why a call has no result. The service was called only if the error is `Failed` or
/// `Lost`.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError<E = Infallible> {
    /// The breaker is open.
    #[error("the circuit breaker is open")]
    Open,
    /// A limit left no room for the call before the wait timed out. Also returned if this process
    /// has no session, and therefore no share of the limit.
    #[error("the limit on calls is reached, or the cluster that shares it is unreachable")]
    Full,
    /// No instance is ready.
    #[error("no instance is ready")]
    Nobody,
    /// The call returned this error.
    #[error("{0}")]
    Failed(E),
    /// The call was cancelled because this process's session ended. Another caller may now have the
    /// call's `at_once` slot.
    #[error("the call was dropped, because the session that held its slot has ended")]
    Lost,
    /// The settings are invalid, the cluster refuses this caller, or the cluster has never
    /// answered.
    #[error("{0}")]
    Unusable(Error),
}

impl CallError {
    pub(super) fn widen<E>(self) -> CallError<E> {
        match self {
            Self::Open => CallError::Open,
            Self::Full => CallError::Full,
            Self::Nobody => CallError::Nobody,
            Self::Lost => CallError::Lost,
            Self::Unusable(error) => CallError::Unusable(error),
        }
    }
}

struct Slot {
    guard: LockGuard,
    _counted: OwnedSemaphorePermit,
}

/// An admitted call, from [`Upstream::admit`](super::Upstream::admit). The call counts as in flight
/// until the permit is dropped.
#[must_use = "the call ends when this is dropped"]
pub struct Permit {
    shared: Arc<Shared>,
    target: Arc<Target>,
    ticket: Option<Ticket>,
    slot: Option<Box<Slot>>,
}

impl fmt::Debug for Permit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Permit").field(self.address()).finish()
    }
}

impl Permit {
    /// Returns the instance to call.
    pub fn address(&self) -> &Address {
        &self.target.address
    }

    /// Reports the call's outcome to the breaker and the balancer. Only the first report counts.
    pub fn record(&mut self, succeeded: bool) {
        if let Some(ticket) = self.ticket.take() {
            let now = Instant::now();
            let mut state = self.shared.state.lock();
            state.circuit.end(ticket, Some(succeeded), now);
            self.target.record(succeeded, now);
        }
    }

    /// Moves the call to an instance that isn't in `tried`, after the current instance refused the
    /// connection. The call doesn't have to pass the limits again, uses no retry budget, and
    /// doesn't count as a failure in the breaker. Returns `false`, and changes nothing, if no
    /// instance is left.
    pub fn move_on(&mut self, tried: &[Address]) -> bool {
        let now = Instant::now();
        let balancer = &mut self.shared.state.lock().balancer;
        let Some(choice) = balancer.choose(tried, now) else { return false };
        let refused = std::mem::replace(&mut self.target, balancer.take(choice));
        refused.record(false, now);
        refused.in_flight.fetch_sub(1, Ordering::Relaxed);
        self.target.begin(now);
        true
    }

    /// Waits until the call must be dropped, because its `at_once` slot is lost. Cancel safe.
    pub async fn lost(&self) {
        match &self.slot {
            Some(slot) => _ = slot.guard.session().lost().await,
            None => std::future::pending().await,
        }
    }

    pub(super) async fn run<T, E, A>(mut self, call: impl FnOnce(Address) -> A) -> Result<T, CallError<E>>
    where
        A: Future<Output = Result<T, E>>,
    {
        let result = tokio::select! {
            biased;
            () = self.lost() => return Err(CallError::Lost),
            result = call(self.address().clone()) => result,
        };
        self.record(result.is_ok());
        result.map_err(CallError::Failed)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.target.in_flight.fetch_sub(1, Ordering::Relaxed);
        if let Some(ticket) = self.ticket {
            self.shared.state.lock().circuit.end(ticket, None, Instant::now());
        }
    }
}

enum Admission {
    Now(Permit),
    After(Duration),
}

pub(super) async fn admit(shared: &Arc<Shared>, tried: &[Address]) -> Result<Permit, CallError> {
    // Yield regularly. Otherwise a caller that retries refused calls in a tight loop would starve
    // the background task, if both run on the same thread.
    #[cfg(not(madsim))]
    tokio::task::coop::consume_budget().await;
    if shared.settings.at_once.is_none()
        && shared.rate_queue.available_permits() > 0
        && let Admission::Now(permit) = try_admit(shared, tried)?
    {
        return Ok(permit);
    }
    // Box the slow path, so that the future stays small for calls that are admitted immediately.
    Box::pin(wait_for_limits(shared, tried)).await
}

/// Checks the breaker, the balancer and the retry budget, without consuming anything. The limits
/// are checked separately.
fn check(state: &mut State, tried: &[Address], now: Instant) -> Result<(Ticket, Choice), CallError> {
    let ticket = state.circuit.ticket(now).ok_or(CallError::Open)?;
    let choice = state.balancer.choose(tried, now).ok_or(CallError::Nobody)?;
    if !tried.is_empty() && !state.retries.allows_retry() {
        return Err(CallError::Full);
    }
    Ok((ticket, choice))
}

fn full(state: &State) -> CallError {
    state.refusal.clone().map_or(CallError::Full, CallError::Unusable)
}

fn try_admit(shared: &Arc<Shared>, tried: &[Address]) -> Result<Admission, CallError> {
    let state = &mut *shared.state.lock();
    let Some(started) = state.started() else { return Ok(Admission::After(Duration::ZERO)) };
    started.map_err(CallError::Unusable)?;
    let now = Instant::now();
    let (ticket, choice) = check(state, tried, now)?;
    if shared.settings.per_second.is_some() {
        let bucket = match state.session.as_ref().is_some_and(Session::is_valid) {
            true => &mut state.bucket,
            false if shared.settings.local_per_second.is_some() => &mut state.local_bucket,
            false => return Err(full(state)),
        };
        if let Err(pause) = bucket.take(now) {
            return Ok(Admission::After(pause));
        }
    }
    state.retries.count(!tried.is_empty());
    state.circuit.begin(ticket, now);
    let target = state.balancer.take(choice);
    target.begin(now);
    Ok(Admission::Now(Permit { shared: shared.clone(), target, ticket: Some(ticket), slot: None }))
}

async fn wait_for_limits(shared: &Arc<Shared>, tried: &[Address]) -> Result<Permit, CallError> {
    shared.started().await.map_err(CallError::Unusable)?;
    let began = Instant::now();
    check(&mut shared.state.lock(), tried, began)?;
    let slot = match shared.settings.at_once {
        Some(at_once) => Some(Box::new(take_slot(shared, at_once).await?)),
        None => None,
    };
    let in_turn = async {
        let _turn = shared.rate_queue.acquire().await;
        loop {
            let changed = shared.changed.notified();
            let admission = try_admit(shared, tried)?;
            match admission {
                Admission::Now(permit) => return Ok(permit),
                Admission::After(pause) => _ = timeout(pause, changed).await,
            }
        }
    };
    let admitted = timeout(shared.settings.wait().saturating_sub(began.elapsed()), in_turn).await;
    let mut permit = admitted.unwrap_or_else(|_| Err(full(&shared.state.lock())))?;
    if slot.as_ref().is_some_and(|slot| !slot.guard.is_valid()) {
        return Err(CallError::Full);
    }
    permit.slot = slot;
    Ok(permit)
}

async fn take_slot(shared: &Shared, at_once: u32) -> Result<Slot, CallError> {
    let counted = shared.slot_claims.clone().try_acquire_owned().map_err(|_| CallError::Full)?;
    let session = {
        let state = shared.state.lock();
        state.session.clone().filter(Session::is_valid).ok_or_else(|| full(&state))?
    };
    let (lock, wait) = (shared.lock(SLOTS, &session).permits(at_once), shared.settings.wait());
    match if wait.is_zero() { lock.try_acquire().await } else { lock.wait(wait).acquire().await } {
        Ok(guard) => Ok(Slot { guard, _counted: counted }),
        Err(ClientError::LockHeld { .. }) => Err(CallError::Full),
        Err(error) if is_permanent(&error) => Err(CallError::Unusable(error.into())),
        Err(_) => Err(CallError::Full),
    }
}
