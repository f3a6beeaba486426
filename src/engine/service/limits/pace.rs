//! Decides when the next batch of writes or reads leaves.
//!
//! A batch costs much CPU time however little it holds, so requests should share batches while the
//! CPUs or disks are busy, and never wait otherwise. An answer's latency tells the two cases apart,
//! as in TCP Vegas: distance adds the same time to every answer, and only load adds more. So the
//! gap between two batches follows the latency that exceeds that of a quiet cluster.
//!
//! The gap saves 11 % of a put's CPU time with 64 clients, on ext4 with a journal. It saves nothing
//! between regions.

use std::time::Duration;

use tokio::time::Instant;

/// The gap, as a multiple of the latency that load adds.
const GAP_PER_EXCESS: u32 = 3;
/// The longest gap that load causes. Longer gaps would save little CPU time.
const GAP_MAX: Duration = Duration::from_millis(10);
/// Timers can't measure shorter gaps.
const GAP_MIN: Duration = Duration::from_micros(500);
/// Each unanswered batch widens the gap by this much, which bounds their number during an outage.
const GAP_PER_BATCH: Duration = Duration::from_micros(20);
/// The quiet latency follows a lasting rise within about this many lone requests.
const LONE_REQUESTS: u32 = 32;
/// A batch is overdue after twice the quiet latency and this time.
const OVERDUE_AFTER: Duration = Duration::from_millis(50);

/// The latencies of one kind of batch, under one leader.
#[derive(Default)]
pub(crate) struct Pace {
    /// The latency without load.
    quiet: Option<Duration>,
    /// By how much the last two answers exceeded it. One slow answer alone is no sign of load.
    excess: [Duration; 2],
    last_sent: Option<Instant>,
}

impl Pace {
    pub fn sent(&mut self, now: Instant) {
        self.last_sent = Some(now);
    }

    /// Records that a batch of this many requests succeeded.
    pub fn answered(&mut self, requests: usize, latency: Duration) {
        let quiet = self.quiet.map_or(latency, |quiet| quiet.min(latency));
        let excess = latency - quiet;
        self.excess = [self.excess[1], excess];
        let rise = if requests == 1 { excess.min(quiet) / LONE_REQUESTS } else { Duration::ZERO };
        self.quiet = Some(quiet + rise);
    }

    /// Returns the time that the next batch waits for, or `None` if it may leave now.
    pub fn next_at(&self, unanswered: usize, now: Instant) -> Option<Instant> {
        // A gap after the last answer would leave the CPUs idle.
        if unanswered == 0 {
            return None;
        }
        let load = (self.excess[0].min(self.excess[1]) * GAP_PER_EXCESS).min(GAP_MAX);
        let gap = load + GAP_PER_BATCH * u32::try_from(unanswered).unwrap_or(u32::MAX);
        Some(self.last_sent? + gap).filter(|at| gap >= GAP_MIN && *at > now)
    }

    /// Whether a batch of this age should have been answered.
    pub fn is_overdue(&self, age: Duration) -> bool {
        age > self.quiet.unwrap_or_default() * 2 + OVERDUE_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// The gap after answers with these latencies, to batches of this size.
    fn gap(requests: usize, latencies_ms: impl IntoIterator<Item = u32>) -> Duration {
        let (mut pace, now) = (Pace::default(), Instant::now());
        latencies_ms.into_iter().for_each(|latency| pace.answered(requests, MS * latency));
        pace.sent(now);
        pace.next_at(1, now).map_or(Duration::ZERO, |at| at - now)
    }

    #[test]
    fn load_causes_a_gap_but_distance_and_one_slow_answer_do_not() {
        assert_eq!(gap(8, [300, 300, 300]), Duration::ZERO);
        assert_eq!(gap(8, [30, 30, 90]), Duration::ZERO);
        assert!((2 * MS..GAP_MAX).contains(&gap(8, [1, 3, 3])));
        assert_eq!(gap(8, [1, 500, 500]), GAP_MAX + GAP_PER_BATCH);
    }

    #[test]
    fn a_batch_leaves_at_once_if_all_earlier_ones_are_answered() {
        let (mut pace, now) = (Pace::default(), Instant::now());
        [1, 3, 3].into_iter().for_each(|latency| pace.answered(64, MS * latency));
        pace.sent(now);
        assert!(pace.next_at(1, now).is_some());
        assert_eq!(pace.next_at(0, now), None);
    }

    #[test]
    fn only_lone_requests_show_that_the_distance_has_grown() {
        let latencies = || [2].into_iter().chain([70; 400]);
        assert_eq!(gap(1, latencies()), Duration::ZERO);
        assert!(gap(8, latencies()) >= GAP_MAX);
    }
}
