//! The times at which operations are due at a fixed rate.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

/// The planned arrivals of all workers' operations, as times since the start of the run.
#[derive(Debug)]
pub(crate) struct Arrivals {
    interval_s: f64,
    poisson_seed: Option<u64>,
    /// The number of arrivals so far.
    taken: u64,
    /// The time of the next arrival, in mean intervals.
    next: f64,
}

impl Arrivals {
    pub fn new(rate: f64, poisson_seed: Option<u64>) -> Self {
        Self { interval_s: Duration::from_secs_f64(1.0 / rate).as_secs_f64(), poisson_seed, taken: 0, next: 0.0 }
    }

    /// Returns the next arrival.
    pub fn take(&mut self) -> Duration {
        let due = Duration::from_secs_f64(self.interval_s * self.next);
        self.taken += 1;
        self.next += self.poisson_seed.map_or(1.0, |seed| -uniform(seed, self.taken).ln());
        due
    }

    /// The expected number of arrivals between two times that no worker has taken.
    pub fn left(&self, from: Duration, until: Duration) -> u64 {
        let before = |time: Duration| (time.as_secs_f64() / self.interval_s).ceil() as u64;
        before(until).saturating_sub(before(from).max(self.next as u64))
    }
}

/// A repeatable random number above 0, and at most 1.
fn uniform(seed: u64, number: u64) -> f64 {
    let mut hasher = DefaultHasher::new();
    (seed, number).hash(&mut hasher);
    hasher.finish().max(1) as f64 / u64::MAX as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn independent_arrivals_keep_the_rate_with_exponential_gaps() {
        let of = |seed| {
            let mut arrivals = Arrivals::new(100.0, Some(seed));
            (0..=10_000).map(|_| arrivals.take()).collect::<Vec<_>>()
        };
        let times = of(1);
        assert!((96..104).contains(&times[10_000].as_secs()));
        let over = |ms| times.windows(2).filter(|pair| pair[1] - pair[0] > Duration::from_millis(ms)).count();
        // Of exponential gaps, 36.8 % exceed the mean, and 5 % exceed three times the mean.
        assert!((3480..3880).contains(&over(10)) && (400..600).contains(&over(30)));
        assert!(times == of(1) && times != of(2));
    }
}
