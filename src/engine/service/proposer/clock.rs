//! The leader's view of the state's clock.
//!
//! It starts at the state's clock when this node takes over, and advances with this node's
//! monotonic clock. It must not run past renewals that the node couldn't read: a stopped process or
//! a suspended machine finds them in its sockets when it resumes. So a task reads the clock at
//! least every [`PULSE`]. A gap between two readings that exceeds this by more than [`LATE_MAX`] is
//! a pause, and counts as only one pulse.
//!
//! A quarter of a second is well above a busy machine's scheduling delays, so the clock doesn't
//! fall behind under load. It is also half of the shortest TTL, so a pause alone never expires a
//! session.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use tokio::time::Instant;

/// How often the clock is read.
pub const PULSE: Duration = Duration::from_millis(50);
/// How late a reading may be before the gap counts as a pause.
pub const LATE_MAX: Duration = Duration::from_millis(250);

/// The state's clock, as the leader of one term reads it.
pub struct Clock {
    term: u64,
    reading: Mutex<Reading>,
}

struct Reading {
    /// The clock at `looked`.
    at: Duration,
    looked: Instant,
    paused: Duration,
}

impl Clock {
    /// Starts the clock at `state_ms`: the state's clock after all entries of earlier terms were
    /// applied.
    pub fn take_over(term: u64, state_ms: u64, now: Instant) -> Self {
        Self {
            term,
            reading: Mutex::new(Reading { at: Duration::from_millis(state_ms), looked: now, paused: Duration::ZERO }),
        }
    }

    /// The term in which this node leads.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// The clock now, in milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.look(Instant::now())
    }

    /// The total length of the pauses that the clock has skipped since this node took over.
    pub fn paused(&self) -> Duration {
        self.reading.lock().paused
    }

    fn look(&self, now: Instant) -> u64 {
        let mut reading = self.reading.lock();
        let gap = now.saturating_duration_since(reading.looked);
        #[cfg(madsim)]
        let gap = ringfence_probes::hooks::drifted(gap);
        let counted = if gap > PULSE + LATE_MAX { PULSE } else { gap };
        reading.at += counted;
        reading.paused += gap - counted;
        // Concurrent callers may take the lock in another order than they read the time.
        reading.looked = reading.looked.max(now);
        u64::try_from(reading.at.as_millis()).unwrap_or(u64::MAX)
    }
}

/// The wall clock in milliseconds since 1970, for display. No decision depends on it.
pub fn wall_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn it_goes_on_from_the_states_clock() {
        let start = Instant::now();
        let clock = Clock::take_over(3, 10_000, start);
        assert_eq!(clock.look(start), 10_000);
        assert_eq!(clock.look(start + 40 * MS), 10_040);
        assert_eq!(clock.look(start + 90 * MS), 10_090);
        assert_eq!(clock.term(), 3);
    }

    #[test]
    fn a_pause_is_left_out_whichever_caller_reads_first() {
        let start = Instant::now();
        let clock = Clock::take_over(1, 0, start);
        assert_eq!(clock.look(start + 50 * MS), 50);
        // The process was stopped for a minute, and a write reads the clock before the pulse task
        // does.
        let resumed = start + 60_050 * MS;
        assert_eq!(clock.look(resumed), 100);
        assert_eq!(clock.paused(), 59_950 * MS);
        assert_eq!(clock.look(resumed + 50 * MS), 150);
    }

    #[test]
    fn the_delays_of_a_busy_machine_count() {
        let start = Instant::now();
        let clock = Clock::take_over(1, 0, start);
        assert_eq!(clock.look(start + PULSE + LATE_MAX), 300);
        assert_eq!(clock.paused(), Duration::ZERO);
        assert_eq!(clock.look(start + 2 * (PULSE + LATE_MAX) + MS), 350);
        assert_eq!(clock.paused(), 251 * MS);
    }

    #[test]
    fn readings_out_of_order_count_no_time_twice() {
        let start = Instant::now();
        let clock = Clock::take_over(1, 0, start);
        assert_eq!(clock.look(start + 20 * MS), 20);
        assert_eq!(clock.look(start + 10 * MS), 20);
        assert_eq!(clock.look(start + 30 * MS), 30);
    }
}
