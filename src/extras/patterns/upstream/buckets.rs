//! Token buckets for calls and for retries.

use std::time::Duration;

use tokio::time::Instant;

/// A token bucket that starts empty and holds at most one second's worth of tokens.
pub(super) struct Bucket {
    per_second: f64,
    tokens: f64,
    filled: Instant,
    /// The number of calls admitted since this process last reviewed how many parts of the rate it
    /// needs.
    pub taken: u64,
    /// Whether a call has found the bucket empty since the last rebalancing.
    pub was_short: bool,
}

impl Bucket {
    pub fn new(per_second: f64, now: Instant) -> Self {
        Self { per_second, tokens: 0.0, filled: now, taken: 0, was_short: false }
    }

    fn fill(&mut self, now: Instant) {
        if self.tokens < self.per_second {
            let earned = now.saturating_duration_since(self.filled).as_secs_f64() * self.per_second;
            self.tokens = self.per_second.min(self.tokens + earned);
        }
        self.filled = self.filled.max(now);
    }

    /// Takes a token, or returns how long to wait before trying again.
    pub fn take(&mut self, now: Instant) -> Result<(), Duration> {
        self.fill(now);
        if self.tokens < 1.0 {
            self.was_short = true;
            return Err(Duration::from_secs_f64(((1.0 - self.tokens) / self.per_second).clamp(0.001, 1.0)));
        }
        self.tokens -= 1.0;
        self.taken += 1;
        Ok(())
    }

    /// Changes the rate. A higher rate adds no tokens, and a lower rate removes tokens in
    /// proportion. Otherwise the fleet's buckets together could hold more than one second's worth
    /// of tokens.
    pub fn set_rate(&mut self, per_second: f64, now: Instant) {
        self.fill(now);
        let before = std::mem::replace(&mut self.per_second, per_second);
        #[cfg(madsim)]
        ringfence_probes::plant!(PartLeavesTokens => return);
        if per_second < before {
            self.tokens *= per_second / before;
        }
    }
}

const CALLS_PER_RETRY: u32 = 10;
/// A new process starts with the retry budget that this many calls would earn, so that even its
/// first calls can be retried if they hit dead instances.
const ADVANCE_CALLS: u32 = 100;
/// The retry budget can't exceed what this many calls earn. Otherwise a long healthy period would
/// allow a storm of retries.
const SAVED_CALLS_MAX: u32 = 1000;

/// Keeps retries to a tenth of all calls.
pub(super) struct RetryBudget {
    saved_calls: u32,
    owed_calls: u32,
}

impl RetryBudget {
    pub fn new() -> Self {
        Self { saved_calls: ADVANCE_CALLS, owed_calls: ADVANCE_CALLS }
    }

    pub fn allows_retry(&self) -> bool {
        self.saved_calls >= CALLS_PER_RETRY
    }

    pub fn count(&mut self, is_retry: bool) {
        if is_retry {
            self.saved_calls = self.saved_calls.saturating_sub(CALLS_PER_RETRY);
        } else if self.owed_calls > 0 {
            self.owed_calls -= 1;
        } else {
            self.saved_calls = SAVED_CALLS_MAX.min(self.saved_calls + 1);
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[test]
    fn a_higher_rate_adds_no_tokens_and_a_lower_one_removes_some() {
        let start = Instant::now();
        let mut bucket = Bucket::new(100.0, start);
        assert_eq!(bucket.take(start), Err(Duration::from_millis(10)));
        let later = start + Duration::from_secs(60);
        bucket.set_rate(25.0, later);
        bucket.set_rate(100.0, later);
        assert_eq!((0..200).filter(|_| bucket.take(later).is_ok()).count(), 25);
    }
}
