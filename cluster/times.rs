//! Formats latencies for reports.

use std::time::Duration;

/// Returns the quantile `permille` / 1000 of `sorted`, by the nearest-rank method. `sorted` must be
/// in ascending order. Returns zero if `sorted` is empty.
#[must_use]
pub fn within(sorted: &[Duration], permille: usize) -> Duration {
    let rank = (sorted.len() * permille).div_ceil(1000).saturating_sub(1);
    sorted.get(rank).copied().unwrap_or_default()
}

/// Formats the minimum, median, 90th percentile and maximum, in milliseconds.
#[must_use]
pub fn spread(mut times: Vec<Duration>) -> String {
    times.sort_unstable();
    let [least, p50, p90, most] = [0, 500, 900, 1000].map(|permille| ms(within(&times, permille)));
    format!("least {least:.1}, p50 {p50:.1}, p90 {p90:.1}, most {most:.1}")
}

/// Converts a time to milliseconds.
#[must_use]
pub fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}
