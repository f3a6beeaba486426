//! A stub that replaces the crate `base2histogram`, which openraft uses for statistics.
//!
//! openraft records batch sizes and timings even when its feature `runtime-stats` is off, as it is
//! here. Nothing can read those statistics. The real crate builds tables for all sixteen of its
//! scales when the first histogram is created, which costs each server 24 MiB. This stub records
//! nothing and reports 0 for every figure. It has only the API that openraft needs to compile.
//!
//! Remove this stub once the real crate builds only the tables that are used.

use std::{fmt, marker::PhantomData};

/// A histogram that discards all values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// Creates a histogram, which always stays empty.
    #[must_use]
    pub fn new() -> Self {
        Self(PhantomData)
    }

    /// Discards the value.
    pub fn record(&mut self, _value: u64) {}

    /// Discards the value and its count.
    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    /// Returns statistics that are all zero.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self::new()
    }
}

/// Percentiles of a histogram's values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PercentileStats {
    /// The number of recorded values.
    pub samples: u64,
    /// The 0.1th percentile.
    pub p0_1: u64,
    /// The 1st percentile.
    pub p1: u64,
    /// The 5th percentile.
    pub p5: u64,
    /// The 10th percentile.
    pub p10: u64,
    /// The median.
    pub p50: u64,
    /// The 90th percentile.
    pub p90: u64,
    /// The 99th percentile.
    pub p99: u64,
    /// The 99.9th percentile.
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not counted")
    }
}

/// A text chart of histograms.
#[derive(Debug, Clone, Copy, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// Creates a chart, which always stays empty.
    #[must_use]
    pub fn new() -> Self {
        Self
    }

    /// Ignores the histogram, and returns the chart unchanged.
    #[must_use]
    #[allow(clippy::needless_pass_by_value, reason = "as it is called")]
    pub fn add<T>(self, _name: &str, _histogram: Histogram<T>) -> Self {
        self
    }
}

impl fmt::Display for AsciiChart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not counted")
    }
}
