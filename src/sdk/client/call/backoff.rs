//! Pauses between attempts: exponential, with jitter, so that clients that failed together don't
//! retry together.

use std::time::Duration;

use super::random::jitter;

/// How failed calls are repeated.
#[derive(Clone, Debug, PartialEq)]
pub struct RetryPolicy {
    /// The first pause; 20 ms by default. Jitter shortens each pause by up to half.
    pub pause_min: Duration,
    /// Pauses double up to this limit; 1 s by default.
    pub pause_max: Duration,
    /// Maximum number of attempts, including the first. By default only the deadline limits them.
    pub attempts_max: u32,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self { pause_min: Duration::from_millis(20), pause_max: Duration::from_secs(1), attempts_max: u32::MAX }
    }
}

/// The pauses of one call.
#[derive(Clone, Debug)]
pub(crate) struct Backoff {
    next: Duration,
    max: Duration,
    min: Duration,
}

impl Backoff {
    pub(crate) fn new(policy: &RetryPolicy) -> Self {
        Self::between(policy.pause_min.max(Duration::from_millis(1)), policy.pause_max)
    }

    pub(crate) fn between(min: Duration, max: Duration) -> Self {
        Self { next: min, min, max: max.max(min) }
    }

    /// Returns the length of the next pause before jitter, and doubles the length for the following
    /// pause.
    pub(crate) fn ceiling(&mut self) -> Duration {
        let now = self.next;
        self.next = (self.next * 2).min(self.max);
        now
    }

    /// The next pause.
    pub(crate) fn pause(&mut self) -> Duration {
        jitter(self.ceiling())
    }

    /// Returns to the shortest pause, after a success.
    pub(crate) fn reset(&mut self) {
        self.next = self.min;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest_and_start_over_after_a_success() {
        let policy = RetryPolicy {
            pause_min: Duration::from_millis(20),
            pause_max: Duration::from_millis(100),
            attempts_max: 3,
        };
        let mut backoff = Backoff::new(&policy);
        let ceilings: Vec<u128> = (0..5).map(|_| backoff.ceiling().as_millis()).collect();
        assert_eq!(ceilings, [20, 40, 80, 100, 100]);
        backoff.reset();
        assert_eq!(backoff.ceiling().as_millis(), 20);
    }
}
