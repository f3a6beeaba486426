//! The meter, on which a worker records its operations.

use std::{
    fmt::Display,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use hdrhistogram::Histogram;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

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
    /// At a fixed rate, the interval between consecutive operations, counting the operations of all
    /// workers.
    pub distance: Option<Duration>,
    /// The number of operations handed out at a fixed rate.
    tickets: AtomicU64,
    pub failures: Mutex<Failures>,
}

/// Operations that failed.
#[derive(Debug, Default, Clone)]
pub(crate) struct Failures {
    pub count: u64,
    pub first: Option<String>,
}

impl Stage {
    pub fn new(begins: Instant, warmup: Duration, lasts: Duration, rate: Option<f64>) -> Self {
        let counts_from = begins + warmup;
        Self {
            counts_from,
            ends: counts_from + lasts,
            begins,
            distance: rate.map(|rate| Duration::from_secs_f64(1.0 / rate)),
            tickets: AtomicU64::new(0),
            failures: Mutex::default(),
        }
    }

    /// The number of operations that were due in the measured time, but never began.
    pub fn left_out(&self) -> u64 {
        let Some(distance) = self.distance else { return 0 };
        let planned_until =
            |moment: Instant| ((moment - self.begins).as_secs_f64() / distance.as_secs_f64()).ceil() as u64;
        let begun = self.tickets.load(Ordering::Relaxed).max(planned_until(self.counts_from));
        planned_until(self.ends).saturating_sub(begun)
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
    /// time in the past. Tokio's timer wakes workers up to a millisecond late, and the latencies
    /// include that delay.
    pub async fn next(&self) -> Option<Instant> {
        let stage = &self.stage;
        let Some(distance) = stage.distance else {
            let now = Instant::now();
            return (now < stage.ends).then_some(now);
        };
        let ticket = stage.tickets.fetch_add(1, Ordering::Relaxed);
        let moment = stage.begins + Duration::from_secs_f64(distance.as_secs_f64() * ticket as f64);
        if moment >= stage.ends {
            return None;
        }
        sleep_until(moment).await;
        Some(moment)
    }

    /// Records the end of an operation whose latency counts from `begun`.
    pub fn ended<E: Display>(&self, begun: Instant, result: Result<(), E>) {
        if begun < self.stage.counts_from {
            return;
        }
        match result {
            Ok(()) => self.took(begun.elapsed()),
            Err(error) => {
                let mut failures = self.stage.failures.lock();
                failures.count += 1;
                failures.first.get_or_insert_with(|| error.to_string());
            }
        }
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
