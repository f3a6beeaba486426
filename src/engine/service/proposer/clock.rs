//! The leader's view of the state's clock.
//!
//! When this node becomes leader, its clock starts at the time stored in the state, and then
//! advances with the node's monotonic clock. Time in which the process is stopped or the machine is
//! suspended must not count. During such a pause, renewals wait unread in the sockets, so counting
//! the pause would expire their sessions. To detect such pauses, a task reads the clock every
//! [`PULSE`]. If a reading is more than [`LATE_MAX`] late, the clock advances by only one pulse
//! instead of the whole gap.
//!
//! That threshold, a quarter of a second, is well above a busy machine's scheduling delays, so the
//! clock doesn't fall behind under load. It is also half of the shortest TTL, so a pause alone
//! never expires a session.
//!
//! The same task [stops](Clock::set_stopped) the clock while the leader's commits stall, and while
//! another thread needs more than [`LATE_MAX`] to apply one entry.
//!
//! A leader that doubts its majority stops the clock too, and [resumes](Clock::resume) it if it
//! still leads that term. So the time in which a stuttering leader serves adds up.

use std::time::Duration;

use parking_lot::Mutex;
pub use ringfence_replica::wall_ms;
use tokio::time::Instant;

/// How often the clock is read.
pub const PULSE: Duration = Duration::from_millis(50);
/// How late a reading may be before the gap counts as a pause.
pub const LATE_MAX: Duration = Duration::from_millis(250);
/// After a doubt, the clock stands still for this long, so that the waiting renewals go before any
/// expiry. A follower sends them again after the next heartbeat.
const GRACE: Duration = Duration::from_millis(250);
/// The clock runs for this long between two graces, so that frequent doubts can't freeze it.
const BETWEEN_GRACES: Duration = Duration::from_secs(2);

/// The state's clock, as the leader of one term reads it.
pub struct Clock {
    term: u64,
    reading: Mutex<Reading>,
}

struct Reading {
    /// The clock's value at `last_read`.
    at: Duration,
    last_read: Instant,
    paused: Duration,
    is_stopped: bool,
    /// The clock's value in the last grace, and the end of that grace.
    grace: Option<(Duration, Instant)>,
}

impl Clock {
    /// Starts the clock at `state_ms`: the state's clock after all entries of earlier terms were
    /// applied.
    pub fn take_over(term: u64, state_ms: u64, now: Instant) -> Self {
        Self {
            term,
            reading: Mutex::new(Reading {
                at: Duration::from_millis(state_ms),
                last_read: now,
                paused: Duration::ZERO,
                is_stopped: false,
                grace: None,
            }),
        }
    }

    /// The term in which this node leads.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// The clock now, in milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.read_at(Instant::now())
    }

    /// Returns the length of the pauses that the clock has skipped since the last call.
    pub fn take_paused(&self) -> Duration {
        std::mem::take(&mut self.reading.lock().paused)
    }

    /// Reads the clock, and then stops or starts it. Returns whether it was stopped before.
    pub fn set_stopped(&self, is_stopped: bool) -> bool {
        self.now_ms();
        std::mem::replace(&mut self.reading.lock().is_stopped, is_stopped)
    }

    /// Starts the clock again after a doubt. The time since its last reading doesn't count.
    pub fn resume(&self, now: Instant) {
        let mut reading = self.reading.lock();
        reading.last_read = reading.last_read.max(now);
        reading.is_stopped = false;
        if reading.grace.is_none_or(|(at, _)| reading.at >= at + BETWEEN_GRACES) {
            reading.grace = Some((reading.at, now + GRACE));
        }
    }

    fn read_at(&self, now: Instant) -> u64 {
        let mut reading = self.reading.lock();
        let gap = now.saturating_duration_since(reading.last_read);
        #[cfg(madsim)]
        let gap = ringfence_probes::hooks::drifted(gap);
        let counted = if gap > PULSE + LATE_MAX { PULSE } else { gap };
        #[cfg(madsim)]
        ringfence_probes::plant!(PauseCounted => let counted = gap);
        if !reading.is_stopped {
            let grace = reading.grace.map(|(_, end)| end.min(now).saturating_duration_since(reading.last_read));
            reading.at += counted.saturating_sub(grace.unwrap_or_default());
        }
        reading.paused += gap - counted;
        // Never go backwards: concurrent callers may get the lock in a different order from the one
        // in which they read the time.
        reading.last_read = reading.last_read.max(now);
        u64::try_from(reading.at.as_millis()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_clock_continues_from_the_states_clock() {
        let start = Instant::now();
        let clock = Clock::take_over(3, 10_000, start);
        assert_eq!(clock.read_at(start), 10_000);
        assert_eq!(clock.read_at(start + 40 * MS), 10_040);
        assert_eq!(clock.read_at(start + 90 * MS), 10_090);
        assert_eq!(clock.term(), 3);
    }

    #[test]
    fn a_pause_is_skipped_whichever_caller_reads_first() {
        let start = Instant::now();
        let clock = Clock::take_over(1, 0, start);
        assert_eq!(clock.read_at(start + 50 * MS), 50);
        // The process was stopped for a minute, and a write reads the clock before the pulse task
        // does.
        let resumed = start + 60_050 * MS;
        assert_eq!(clock.read_at(resumed), 100);
        assert_eq!(clock.take_paused(), 59_950 * MS);
        assert_eq!(clock.read_at(resumed + 50 * MS), 150);
    }

    #[test]
    fn short_scheduling_delays_count_as_elapsed_time() {
        let start = Instant::now();
        let clock = Clock::take_over(1, 0, start);
        assert_eq!(clock.read_at(start + PULSE + LATE_MAX), 300);
        assert_eq!(clock.take_paused(), Duration::ZERO);
        assert_eq!(clock.read_at(start + 2 * (PULSE + LATE_MAX) + MS), 350);
        assert_eq!(clock.take_paused(), 251 * MS);
    }

    #[test]
    fn only_one_of_two_close_doubts_has_a_grace() {
        let start = Instant::now();
        let clock = Clock::take_over(1, 7000, start);
        clock.resume(start + 1000 * MS);
        assert_eq!(clock.read_at(start + 1200 * MS), 7000);
        assert_eq!(clock.read_at(start + 1400 * MS), 7150);
        clock.resume(start + 2000 * MS);
        assert_eq!(clock.read_at(start + 2200 * MS), 7350);
        assert_eq!(clock.take_paused(), Duration::ZERO);
    }

    #[test]
    fn readings_out_of_order_count_no_time_twice() {
        let start = Instant::now();
        let clock = Clock::take_over(1, 0, start);
        assert_eq!(clock.read_at(start + 20 * MS), 20);
        assert_eq!(clock.read_at(start + 10 * MS), 20);
        assert_eq!(clock.read_at(start + 30 * MS), 30);
    }
}
