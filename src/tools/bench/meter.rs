//! The meter, on which a worker records its operations.

use std::{fmt::Display, sync::Arc, time::Duration};

use hdrhistogram::Histogram;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::{arrivals::Arrivals, plan::Plan};

/// Tokio's timer rounds both a deadline and its own sleep up to whole milliseconds.
const TIMER_LATE_MAX: Duration = Duration::from_millis(2);

/// Creates a histogram for latencies in microseconds, with three significant digits.
pub(crate) fn histogram() -> Histogram<u64> {
    match Histogram::new(3) {
        Ok(histogram) => histogram,
        Err(error) => unreachable!("hdrhistogram supports three significant digits: {error}"),
    }
}

/// The state that all workers of a run share.
#[derive(Debug)]
pub(crate) struct Stage {
    /// Operations that begin from this time on are measured.
    pub counts_from: Instant,
    /// No operation begins after this time.
    pub ends: Instant,
    /// The start of the warm-up.
    pub begins: Instant,
    /// `None` in a closed loop.
    arrivals: Option<Mutex<Arrivals>>,
    /// Whether workers wake at the exact time. The timer alone would bunch independent arrivals.
    exact: bool,
    pub failures: Mutex<Failures>,
}

/// Operations that failed.
#[derive(Debug, Default, Clone)]
pub(crate) struct Failures {
    pub count: u64,
    pub first: Option<String>,
}

impl Stage {
    pub fn new(begins: Instant, plan: &Plan) -> Self {
        let counts_from = begins + plan.warmup;
        Self {
            counts_from,
            ends: counts_from + plan.lasts,
            begins,
            arrivals: plan.rate.map(|rate| Mutex::new(Arrivals::new(rate, plan.poisson_seed))),
            exact: plan.poisson_seed.is_some(),
            failures: Mutex::default(),
        }
    }

    /// The number of operations that were due in the measured time, but never began.
    pub fn left_out(&self) -> u64 {
        let Some(arrivals) = &self.arrivals else { return 0 };
        arrivals.lock().left(self.counts_from - self.begins, self.ends - self.begins)
    }
}

/// A worker's view of a run. Clones share one histogram.
#[derive(Clone, Debug)]
pub struct Meter {
    stage: Arc<Stage>,
    histogram: Arc<Mutex<Histogram<u64>>>,
}

impl Meter {
    pub(crate) fn new(stage: Arc<Stage>) -> Self {
        Self { stage, histogram: Arc::new(Mutex::new(histogram())) }
    }

    pub(crate) fn histogram(&self) -> &Mutex<Histogram<u64>> {
        &self.histogram
    }

    /// Waits until the next operation is due, and returns the time from which its latency counts.
    /// Returns `None` when the run is over. At a fixed rate, cancelling this future skips the
    /// operation.
    ///
    /// At a fixed rate, if the worker is behind schedule, this call returns at once, with a due
    /// time in the past. At equal intervals, tokio's timer wakes workers about a millisecond late,
    /// and the latencies include that delay.
    pub async fn next(&self) -> Option<Instant> {
        let stage = &self.stage;
        let Some(arrivals) = &stage.arrivals else {
            let now = Instant::now();
            return (now < stage.ends).then_some(now);
        };
        let moment = stage.begins + arrivals.lock().take();
        if moment >= stage.ends {
            return None;
        }
        if stage.exact {
            sleep_until(moment - TIMER_LATE_MAX).await;
            // This fails only when the runtime shuts down.
            tokio::task::spawn_blocking(move || std::thread::sleep(moment - Instant::now())).await.ok()?;
        } else {
            sleep_until(moment).await;
        }
        Some(moment)
    }

    /// Records the end of an operation whose latency counts from `begun`.
    pub fn ended<E: Display>(&self, begun: Instant, result: Result<(), E>) {
        if begun < self.stage.counts_from {
            return;
        }
        match result {
            Ok(()) => self.took(begun.elapsed()),
            Err(error) => self.failed(error),
        }
    }

    /// Records a failure, even during the warm-up.
    pub fn failed(&self, error: impl Display) {
        let mut failures = self.stage.failures.lock();
        failures.count += 1;
        failures.first.get_or_insert_with(|| error.to_string());
    }

    /// Records a duration that isn't an operation's latency, such as the age of a lease's last
    /// renewal. Does nothing during the warm-up or after the end of the run.
    pub fn lasted(&self, time: Duration) {
        let now = Instant::now();
        if now >= self.stage.counts_from && now < self.stage.ends {
            self.took(time);
        }
    }

    /// Records a success whose latency counts from `begun`, such as the arrival of another worker's
    /// write.
    pub fn arrived(&self, begun: Instant) {
        self.ended(begun, Ok::<(), &str>(()));
    }

    /// Waits until the run is over.
    pub async fn over(&self) {
        sleep_until(self.stage.ends).await;
    }

    fn took(&self, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        // This can't fail, because the histogram resizes itself.
        let _ = self.histogram.lock().record(micros.max(1));
    }
}
