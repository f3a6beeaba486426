//! Samples of the whole cluster's load. A fine series covers the last hour in steps of ten seconds,
//! and a coarse series covers the last day in steps of a minute.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use ringfence_metrics::Bounds;

use super::waiters::Waiters;
use crate::observe::keyset::KeySet;

/// The time between two fine samples.
pub(super) const FINE_STEP: Duration = Duration::from_secs(10);
const FINE_PER_COARSE: u32 = 6;
const FINE_SAMPLES: u32 = 360;
const COARSE_SAMPLES: u32 = 24 * 60;

/// The cluster's load during one sampling interval.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Load {
    /// The end of the interval, in milliseconds since 1970.
    pub wall_ms: u64,
    /// New revisions per second.
    pub writes: f64,
    /// Reads per second.
    pub reads: f64,
    /// The 99th percentile of the time from proposing a log entry until the leader has applied it.
    pub write_p99_ms: Option<f64>,
    /// The 99th percentile of the log sync time, over all members.
    pub sync_p99_ms: Option<f64>,
    /// The number of waiting claims at the end of the interval.
    pub waiting: Option<u64>,
}

/// The cumulative buckets of a histogram with [`Bounds::LATENCY`].
#[derive(Clone, Default)]
pub(super) struct Latencies(Vec<u64>);

impl Latencies {
    /// Adds the values that a histogram has recorded between the readings `before` and `now`.
    pub fn add(&mut self, now: &[u64], before: &[u64]) {
        self.0.resize(Bounds::LATENCY.limits.len() + 1, 0);
        for (bucket, (sum, now)) in self.0.iter_mut().zip(now).enumerate() {
            *sum = sum.saturating_add(now.saturating_sub(before.get(bucket).copied().unwrap_or(0)));
        }
    }

    /// Returns the 99th percentile, interpolated within its bucket as in Prometheus. `None` if the
    /// histogram is empty.
    pub fn p99_ms(&self) -> Option<f64> {
        let rank = *self.0.last().filter(|count| **count > 0)? as f64 * 0.99;
        let (mut start_ms, mut below) = (0.0, 0.0);
        for (limit_ns, count) in Bounds::LATENCY.limits.iter().zip(&self.0) {
            let (end_ms, count) = (*limit_ns as f64 / 1e6, *count as f64);
            if count >= rank {
                return Some(rounded(start_ms + (end_ms - start_ms) * (rank - below) / (count - below)));
            }
            (start_ms, below) = (end_ms, count);
        }
        Some(start_ms)
    }
}

fn rounded(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

/// The cluster's writes, reads and latencies during an interval.
#[derive(Default)]
pub(super) struct Work {
    pub time: Duration,
    pub writes: u64,
    pub reads: u64,
    pub commits: Latencies,
    pub syncs: Latencies,
}

impl Work {
    fn add(&mut self, other: &Self) {
        self.time += other.time;
        self.writes = self.writes.saturating_add(other.writes);
        self.reads = self.reads.saturating_add(other.reads);
        self.commits.add(&other.commits.0, &[]);
        self.syncs.add(&other.syncs.0, &[]);
    }

    fn load(&self, wall_ms: u64) -> Load {
        let [writes, reads] = [self.writes, self.reads].map(|count| rounded(count as f64 / self.time.as_secs_f64()));
        let (write_p99_ms, sync_p99_ms) = (self.commits.p99_ms(), self.syncs.p99_ms());
        Load { wall_ms, writes, reads, write_p99_ms, sync_p99_ms, waiting: None }
    }
}

type Sample = (Load, Arc<Waiters>);

/// The fine and the coarse series of samples, oldest first.
#[derive(Default)]
pub(crate) struct Samples {
    fine: VecDeque<Sample>,
    coarse: VecDeque<Sample>,
    /// The cluster's writes, reads and latencies since the last coarse sample.
    minute: Work,
    steps: u32,
}

impl Samples {
    /// Adds the sample for the `FINE_STEP` interval that has just ended.
    pub(super) fn push(&mut self, wall_ms: u64, work: &Work, waiters: Waiters) {
        let waiters = Arc::new(waiters);
        let push = |series: &mut VecDeque<Sample>, most: u32, work: &Work| {
            if series.len() == most as usize {
                series.pop_front();
            }
            series.push_back((work.load(wall_ms), waiters.clone()));
        };
        push(&mut self.fine, FINE_SAMPLES, work);
        self.minute.add(work);
        self.steps += 1;
        if self.steps.is_multiple_of(FINE_PER_COARSE) {
            push(&mut self.coarse, COARSE_SAMPLES, &std::mem::take(&mut self.minute));
        }
    }

    /// Returns the samples in this time range and the time between two samples. Uses the fine
    /// series if the range is short enough, and the coarse series otherwise.
    pub fn between(&self, from_wall_ms: u64, to_wall_ms: u64, names: &KeySet) -> (Duration, Vec<Load>) {
        let is_short = Duration::from_millis(to_wall_ms.saturating_sub(from_wall_ms)) <= FINE_STEP * FINE_SAMPLES;
        let (step, series) =
            if is_short { (FINE_STEP, &self.fine) } else { (FINE_STEP * FINE_PER_COARSE, &self.coarse) };
        let wanted = series.iter().filter(|(load, _)| (from_wall_ms..=to_wall_ms).contains(&load.wall_ms));
        (step, wanted.map(|(load, waiters)| Load { waiting: waiters.among(names), ..*load }).collect())
    }
}
