//! Notices that a job has met a key whose time is up, although its expiry hasn't committed yet.
//!
//! The state's clock is that of its last entry. This member estimates the present one from the
//! entries that it applies. The estimate only decides whether a job waits for a new entry, so a
//! wrong one never makes a key expire early.

use std::time::Duration;

use parking_lot::Mutex;
use ringfence_core::{Entry, Outcome, State, query::Stats};
use ringfence_replica::{Observer, Replica};
use tokio::time::Instant;

use crate::overlay::Seen;

/// Covers the rounding of the clocks, and a near member that applies an entry later than the member
/// that has answered it.
const MARGIN_MS: u64 = 5;
/// An entry counts for one or two such periods. A slow commit then doesn't set the estimate back,
/// and a clock that has stood still is soon right again.
const PERIOD: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Expiry(Mutex<Readings>);

/// The entries that were applied soonest after their timestamps, in this period and the last.
#[derive(Default)]
struct Readings {
    period_began: Option<Instant>,
    present: Option<Reading>,
    last: Option<Reading>,
}

#[derive(Clone, Copy)]
struct Reading {
    clock_ms: u64,
    applied: Instant,
}

impl Reading {
    fn clock_ms_at(self, now: Instant) -> u64 {
        self.clock_ms.saturating_add(now.saturating_duration_since(self.applied).as_millis() as u64)
    }
}

impl Readings {
    fn add(&mut self, new: Reading) {
        let age = self.period_began.map_or(Duration::MAX, |began| new.applied.saturating_duration_since(began));
        if age >= PERIOD {
            self.last = self.present.take().filter(|_| age < PERIOD * 2);
            self.period_began = Some(new.applied);
        }
        if self.present.is_none_or(|best| best.clock_ms_at(new.applied) <= new.clock_ms) {
            self.present = Some(new);
        }
    }

    fn clock_ms_at(&self, now: Instant) -> Option<u64> {
        self.present.into_iter().chain(self.last).map(|reading| reading.clock_ms_at(now)).max()
    }
}

impl Expiry {
    /// Whether the time of a key that the jobs have read is probably up. Any key may be in a list.
    pub fn is_due(&self, seen: &Seen, replica: &Replica) -> bool {
        let ends_ms = seen.keys.values().map(|version| version.end_ms).filter(|end_ms| *end_ms != 0);
        let stats = (!seen.lists.is_empty()).then(|| replica.read(&Stats).unwrap_or_default());
        let listed_ms = stats.filter(|stats| stats.ends > 0).and_then(|stats| stats.next_deadline_ms);
        ends_ms.chain(listed_ms).min().is_some_and(|end_ms| {
            self.0.lock().clock_ms_at(Instant::now()).is_some_and(|now_ms| end_ms <= now_ms.saturating_add(MARGIN_MS))
        })
    }
}

impl Observer for Expiry {
    fn decided(&self, _: u64, _: u64, entry: &Entry, _: &Outcome) {
        self.0.lock().add(Reading { clock_ms: entry.clock_ms, applied: Instant::now() });
    }

    fn installed(&self, _: u64, _: &State) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_ignores_a_slow_commit_and_follows_a_clock_that_has_stood_still() {
        let began = Instant::now();
        let at = |ms| began + Duration::from_millis(ms);
        let mut readings = Readings::default();
        for (clock_ms, applied_ms, estimate_ms) in
            [(5000, 0, 5000), (5100, 400, 5400), (5900, 1100, 6100), (6000, 9000, 6000), (6500, 9400, 6500)]
        {
            readings.add(Reading { clock_ms, applied: at(applied_ms) });
            assert_eq!(readings.clock_ms_at(at(applied_ms + 7)), Some(estimate_ms + 7));
        }
    }
}
