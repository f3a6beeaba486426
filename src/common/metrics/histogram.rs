//! Histograms with fixed buckets, which can be `static`.

use std::{sync::OnceLock, time::Duration};

use prometheus::{HistogramOpts, core::Metric as _, proto::Metric};

/// The upper bounds of a histogram's buckets.
#[derive(Debug)]
pub struct Bounds {
    /// The upper bounds in ascending order, in the unit that values are recorded in.
    pub limits: &'static [u64],
    /// Recorded units per exported unit, such as nanoseconds per second.
    pub per_unit: u64,
}

const MICRO: u64 = 1000;
const MILLI: u64 = 1000 * MICRO;
const SECOND: u64 = 1000 * MILLI;

impl Bounds {
    /// Bounds for latencies, which are recorded in nanoseconds and exported in seconds.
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
    /// Bounds for the time that clients wait for a lock, or hold it.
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
    /// Bounds for the number of requests in a log entry.
    pub const REQUESTS: Self = Self { limits: &[1, 2, 4, 8, 16, 32, 64, 128], per_unit: 1 };
}

/// Counts values in buckets.
#[derive(Debug)]
pub struct Histogram {
    bounds: &'static Bounds,
    counts: OnceLock<prometheus::Histogram>,
}

impl Default for Histogram {
    fn default() -> Self {
        Self::new(&Bounds::LATENCY)
    }
}

impl Histogram {
    /// Creates an empty histogram.
    pub const fn new(bounds: &'static Bounds) -> Self {
        Self { bounds, counts: OnceLock::new() }
    }

    /// Records a value.
    pub fn add(&self, value: u64) {
        if let Some(counts) = self.counts() {
            counts.observe(self.exported(value));
        }
    }

    /// Records a duration.
    pub fn took(&self, time: Duration) {
        self.add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Returns each bucket's upper bound in the exported unit, with the count of values up to that
    /// bound.
    pub fn cumulated(&self) -> impl Iterator<Item = (f64, u64)> + use<> {
        let metric = self.metric();
        let histogram = metric.get_histogram();
        let buckets = histogram.get_bucket().iter().map(|bucket| (bucket.upper_bound(), bucket.cumulative_count()));
        buckets.chain([(f64::INFINITY, histogram.get_sample_count())]).collect::<Vec<_>>().into_iter()
    }

    /// Returns the sum of all values, in the exported unit.
    pub fn sum(&self) -> f64 {
        self.counts().map_or(0.0, prometheus::Histogram::get_sample_sum)
    }

    pub(crate) fn metric(&self) -> Metric {
        self.counts().map(prometheus::Histogram::metric).unwrap_or_default()
    }

    /// Returns `None` in the simulation. The first call creates hash maps, which changes the order
    /// of all later ones on this thread. A world would then depend on the worlds before it.
    fn counts(&self) -> Option<&prometheus::Histogram> {
        if cfg!(madsim) {
            return None;
        }
        Some(self.counts.get_or_init(|| {
            let buckets = self.bounds.limits.iter().map(|limit| self.exported(*limit)).collect();
            // The name and help text are placeholders: the exported ones come from the metric
            // family.
            let options = HistogramOpts::new("unnamed", "unnamed").buckets(buckets);
            prometheus::Histogram::with_opts(options).expect("the limits ascend")
        }))
    }

    fn exported(&self, value: u64) -> f64 {
        value as f64 / self.bounds.per_unit as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative_and_include_their_upper_bound() {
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
    fn times_are_exported_in_seconds() {
        let histogram = Histogram::default();
        histogram.took(Duration::from_millis(300));
        assert!((histogram.sum() - 0.3).abs() < 1e-9);
        let ends: Vec<f64> = histogram.cumulated().filter(|(_, count)| *count > 0).map(|(end, _)| end).collect();
        assert!((ends[0] - 0.5).abs() < 1e-9, "{ends:?}");
    }
}
