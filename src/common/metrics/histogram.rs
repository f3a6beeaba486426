//! How values are distributed, in buckets that are fixed.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

const LIMITS_MAX: usize = 16;

/// The upper ends of a histogram's buckets.
#[derive(Debug)]
pub struct Bounds {
    /// In order.
    pub limits: &'static [u64],
    /// How many of what is counted make one of what is told.
    pub per_unit: u64,
}

const MICRO: u64 = 1000;
const MILLI: u64 = 1000 * MICRO;
const SECOND: u64 = 1000 * MILLI;

impl Bounds {
    /// What a machine does: nanoseconds, told in seconds.
    pub const LATENCY: Self = Self {
        limits: &[
            100 * MICRO,
            250 * MICRO,
            500 * MICRO,
            MILLI,
            2500 * MICRO,
            5 * MILLI,
            10 * MILLI,
            25 * MILLI,
            50 * MILLI,
            100 * MILLI,
            250 * MILLI,
            500 * MILLI,
            SECOND,
            2500 * MILLI,
            5 * SECOND,
            10 * SECOND,
        ],
        per_unit: SECOND,
    };
    /// What programs wait for, and do with a lock.
    pub const LOCK: Self = Self {
        limits: &[
            10 * MILLI,
            100 * MILLI,
            SECOND,
            10 * SECOND,
            60 * SECOND,
            600 * SECOND,
            3600 * SECOND,
            86_400 * SECOND,
        ],
        per_unit: SECOND,
    };
    /// Requests of an entry.
    pub const REQUESTS: Self = Self { limits: &[1, 2, 4, 8, 16, 32, 64, 128], per_unit: 1 };
}

/// See the module.
#[derive(Debug)]
pub struct Histogram {
    bounds: &'static Bounds,
    /// One more than there are limits, for what is above all of them.
    buckets: [AtomicU64; LIMITS_MAX + 1],
    sum: AtomicU64,
}

impl Default for Histogram {
    fn default() -> Self {
        Self::new(&Bounds::LATENCY)
    }
}

impl Histogram {
    /// An empty one.
    pub const fn new(bounds: &'static Bounds) -> Self {
        assert!(bounds.limits.len() <= LIMITS_MAX);
        Self { bounds, buckets: [const { AtomicU64::new(0) }; LIMITS_MAX + 1], sum: AtomicU64::new(0) }
    }

    /// Counts a value.
    pub fn add(&self, value: u64) {
        let bucket = self.bounds.limits.partition_point(|limit| *limit < value);
        if let Some(bucket) = self.buckets.get(bucket) {
            bucket.fetch_add(1, Ordering::Relaxed);
        }
        self.sum.fetch_add(value, Ordering::Relaxed);
    }

    /// Counts something that took so long.
    pub fn took(&self, time: Duration) {
        self.add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
    }

    /// The upper end of each bucket with how many values are no greater, in what is told.
    pub fn cumulated(&self) -> impl Iterator<Item = (f64, u64)> {
        let ends = self.bounds.limits.iter().map(|limit| self.told(*limit)).chain([f64::INFINITY]);
        ends.zip(&self.buckets).scan(0, |below, (end, bucket)| {
            *below += bucket.load(Ordering::Relaxed);
            Some((end, *below))
        })
    }

    /// All values together, in what is told.
    pub fn sum(&self) -> f64 {
        self.told(self.sum.load(Ordering::Relaxed))
    }

    #[expect(clippy::cast_precision_loss, reason = "nobody reads so many digits")]
    fn told(&self, value: u64) -> f64 {
        value as f64 / self.bounds.per_unit as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_in_the_bucket_that_ends_with_it_and_in_all_above() {
        let histogram = Histogram::new(&Bounds::REQUESTS);
        for value in [1, 2, 3, 1000] {
            histogram.add(value);
        }
        let counts: Vec<_> = histogram.cumulated().collect();
        assert_eq!(counts[..3], [(1.0, 1), (2.0, 2), (4.0, 3)]);
        assert_eq!(counts.last(), Some(&(f64::INFINITY, 4)));
        assert!((histogram.sum() - 1006.0).abs() < 0.1);
    }

    #[test]
    fn times_are_told_in_seconds() {
        let histogram = Histogram::default();
        histogram.took(Duration::from_millis(300));
        assert!((histogram.sum() - 0.3).abs() < 1e-9);
        let ends: Vec<f64> = histogram.cumulated().filter(|(_, count)| *count > 0).map(|(end, _)| end).collect();
        assert!((ends[0] - 0.5).abs() < 1e-9, "{ends:?}");
    }
}
