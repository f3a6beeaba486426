//! The results of a run.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;

use crate::{meter::Failures, plan::Plan};

/// The progress of a run.
#[derive(Clone, Debug)]
pub struct Progress {
    /// Time since the measurement began.
    pub at: Duration,
    /// Operations so far.
    pub done: u64,
    /// Operations since the previous progress report. That report was at most a second ago.
    pub since_last: u64,
    /// Failures so far.
    pub errors: u64,
}

/// The results of a run. Latencies cover only successful operations, and have three significant
/// digits.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The number of workers.
    pub clients: usize,
    /// The duration of the measurement.
    pub seconds: f64,
    /// The requested operations per second; `None` for a closed loop.
    pub rate: Option<f64>,
    /// Operations that succeeded.
    pub ops: u64,
    /// Successful operations per second.
    pub ops_per_s: f64,
    /// The mean latency.
    pub mean_ms: f64,
    /// The median latency.
    pub p50_ms: f64,
    /// The 90th percentile.
    pub p90_ms: f64,
    /// The 99th percentile.
    pub p99_ms: f64,
    /// The 99.9th percentile.
    pub p999_ms: f64,
    /// The longest latency.
    pub max_ms: f64,
    /// Operations that failed.
    pub errors: u64,
    /// The first failure's message.
    pub first_error: Option<String>,
}

/// The work that was left when the run was stopped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unfinished {
    /// Workers that were still in an operation.
    pub stuck: u64,
    /// Operations that were due at a fixed rate, but never began.
    pub left_out: u64,
}

impl Unfinished {
    fn error(self) -> Option<String> {
        let what = match self {
            Self { left_out: left_out @ 1.., .. } => {
                format!("the rate is too high: {left_out} operations had not begun")
            }
            Self { stuck: 1.., .. } => "an operation had not ended".to_owned(),
            _ => return None,
        };
        Some(format!("{what} ten seconds after the end of the run"))
    }
}

impl Report {
    pub(crate) fn new(
        plan: &Plan,
        measured: Duration,
        latencies: &Histogram<u64>,
        failures: Failures,
        unfinished: Unfinished,
    ) -> Self {
        let ms = |micros: u64| micros as f64 / 1000.0;
        let at = |quantile| ms(latencies.value_at_quantile(quantile));
        let seconds = measured.as_secs_f64();
        Self {
            clients: plan.clients,
            seconds: rounded(seconds),
            rate: plan.rate,
            ops: latencies.len(),
            ops_per_s: rounded(latencies.len() as f64 / seconds),
            mean_ms: rounded(latencies.mean() / 1000.0),
            p50_ms: at(0.5),
            p90_ms: at(0.9),
            p99_ms: at(0.99),
            p999_ms: at(0.999),
            max_ms: ms(latencies.max()),
            errors: failures.count + unfinished.stuck + unfinished.left_out,
            first_error: failures.first.or_else(|| unfinished.error()),
        }
    }
}

/// Rounds to three decimal places, which is finer than the measurements.
fn rounded(number: f64) -> f64 {
    (number * 1000.0).round() / 1000.0
}
