//! Limits the rate of attempts to contact an unreachable member.
//!
//! openraft backs off only between requests on an open stream. If the stream itself fails to open,
//! because the member's port is closed, openraft retries at once. Heartbeats
//! add more attempts. This limiter covers all of these attempts: after a failure, it allows only
//! one attempt per pause, shared among all callers. The first success lifts the limit.
//!
//! Votes and leadership transfers bypass the limiter, because they are rare and urgent.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tonic::{Code, Status};

/// The rate limiter for attempts to reach members. It identifies a member by its address.
#[derive(Debug)]
pub struct RetryLimiter {
    pause: Duration,
    /// The earliest time of the next attempt, for each address whose last attempt failed.
    closed: Mutex<HashMap<String, Instant>>,
}

impl RetryLimiter {
    /// Creates a limiter that keeps attempts `pause` apart.
    pub fn new(pause: Duration) -> Self {
        Self { pause, closed: Mutex::default() }
    }

    /// Asks for permission to make an attempt now. An admitted caller reports the result with
    /// [`Self::reached`] or [`Self::failed`].
    ///
    /// # Errors
    /// Returns how long to wait before asking again. Even then, another caller may be admitted
    /// first.
    pub fn enter(&self, address: &str, now: Instant) -> Result<(), Duration> {
        let mut closed = self.closed.lock();
        let Some(until) = closed.get_mut(address) else { return Ok(()) };
        let left = until.saturating_duration_since(now);
        if !left.is_zero() {
            return Err(left);
        }
        // Make other callers wait for this attempt's result.
        *until = now + self.pause;
        Ok(())
    }

    /// Whether the last attempt to reach this address failed.
    pub fn is_failing(&self, address: &str) -> bool {
        self.closed.lock().contains_key(address)
    }

    /// Records that the member answered, which lifts the limit.
    pub fn reached(&self, address: &str) {
        self.closed.lock().remove(address);
    }

    /// Records a failed attempt. Only a failed or broken connection starts a pause. A timeout
    /// doesn't: calls to a slow member open no new connections, and that member must keep getting
    /// heartbeats at the usual rate.
    pub fn failed(&self, address: &str, status: &Status, now: Instant) {
        if matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled) {
            self.closed.lock().insert(address.to_owned(), now + self.pause);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAUSE: Duration = Duration::from_millis(100);
    const ADDRESS: &str = "host:1";

    fn refused() -> Status {
        Status::unavailable("tcp connect error")
    }

    #[test]
    fn all_callers_share_one_attempt_per_pause() {
        let limiter = RetryLimiter::new(PAUSE);
        let began = Instant::now();
        let mut tries = 0;
        // Three callers try every millisecond for ten seconds.
        for ms in 0..10_000 {
            let now = began + Duration::from_millis(ms);
            for _ in 0..3 {
                if limiter.enter(ADDRESS, now).is_ok() {
                    tries += 1;
                    limiter.failed(ADDRESS, &refused(), now);
                }
            }
        }
        assert_eq!(tries, 100);
    }

    #[test]
    fn a_caller_is_admitted_after_the_pause() {
        let limiter = RetryLimiter::new(PAUSE);
        let now = Instant::now();
        limiter.failed(ADDRESS, &refused(), now);
        let left = limiter.enter(ADDRESS, now).unwrap_err();
        assert_eq!(left, PAUSE);
        assert_eq!(limiter.enter(ADDRESS, now + left), Ok(()));
        // During this attempt, other callers must wait.
        assert_eq!(limiter.enter(ADDRESS, now + left), Err(PAUSE));
        assert_eq!(limiter.enter("other:1", now), Ok(()));
    }

    #[test]
    fn a_success_lifts_the_limit_at_once() {
        let limiter = RetryLimiter::new(PAUSE);
        let now = Instant::now();
        limiter.failed(ADDRESS, &refused(), now);
        limiter.reached(ADDRESS);
        for _ in 0..10 {
            assert_eq!(limiter.enter(ADDRESS, now), Ok(()));
        }
    }

    #[test]
    fn timeouts_and_refusals_cause_no_pause() {
        let limiter = RetryLimiter::new(PAUSE);
        let now = Instant::now();
        for code in [Code::DeadlineExceeded, Code::FailedPrecondition, Code::InvalidArgument] {
            limiter.failed(ADDRESS, &Status::new(code, ""), now);
            assert_eq!(limiter.enter(ADDRESS, now), Ok(()), "{code:?}");
        }
    }
}
