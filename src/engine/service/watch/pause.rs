//! Pauses a watch stream after it has sent events, so that rapid changes are batched into one
//! message.
//!
//! The pause grows with the member's watches. A *busy* stream, which gets hundreds of changes a
//! second, takes the longest pause. It stays busy only while its pauses gather several changes, so
//! a caller that waits for each event before it causes the next isn't slowed down.
//!
//! With 64 watchers of one writer, the busy pause saves 12 % of an event's CPU time. The price is a
//! median delay 2.4 times as long.

use std::time::Duration;

use ringfence_replica::tunable;
use tokio::time::{Instant, sleep_until};

use super::Mailbox;
use crate::limits::{WATCH_PAUSE_MS_MAX, WATCHES_PER_PAUSE_MS};

/// How late a timer may fire.
const TICK: Duration = Duration::from_millis(1);

/// A stream becomes busy when changes wake it this often within [`BUSY_WINDOW`].
const BUSY_WAKES: usize = 64;
const BUSY_WINDOW: Duration = Duration::from_millis(200);
/// Each pause that gathers several changes excuses a later one that doesn't, up to this many.
/// Otherwise one slow write would end the pauses of all streams, whose sends then slow every write.
const EXCUSES_MAX: usize = 8;

/// The time at which a stream may send events again.
pub struct Pause {
    until: Instant,
    /// How often changes have woken the stream since `counted_from`.
    wakes: usize,
    counted_from: Instant,
    excuses: usize,
}

impl Default for Pause {
    fn default() -> Self {
        let now = Instant::now();
        Self { until: now, wakes: 0, counted_from: now, excuses: 0 }
    }
}

impl Pause {
    /// Notes that a change has woken the stream. Returns when the stream may send it, unless that
    /// is now.
    pub fn woken(&mut self) -> Option<Instant> {
        let now = Instant::now();
        if self.wakes < busy_wakes() && now - self.counted_from > BUSY_WINDOW {
            self.count_anew(now);
        }
        self.wakes += 1;
        (now < self.until).then_some(self.until)
    }

    /// Starts a pause after a watch has sent this many changes. `watches` is the number of watches
    /// on this member. Other watches of the stream that were ready at the same time don't extend
    /// the pause.
    pub fn begin(&mut self, changes: usize, watches: impl FnOnce() -> usize) {
        self.begin_with(changes, |is_busy| match pause_ms(watches()) {
            1.. if is_busy => WATCH_PAUSE_MS_MAX,
            pause_ms => pause_ms,
        });
    }

    /// Like [`Self::begin`], but a stream that isn't busy never pauses.
    pub fn begin_if_busy(&mut self, changes: usize, watches: impl FnOnce() -> usize) {
        self.begin_with(changes, |is_busy| if is_busy && pause_ms(watches()) > 0 { WATCH_PAUSE_MS_MAX } else { 0 });
    }

    fn begin_with(&mut self, changes: usize, length_ms: impl FnOnce(bool) -> u64) {
        let now = Instant::now();
        if now < self.until {
            return;
        }
        if self.wakes > busy_wakes() {
            match (changes, self.excuses) {
                (2.., _) => self.excuses = EXCUSES_MAX.min(self.excuses + 1),
                (_, 1..) => self.excuses -= 1,
                _ => self.count_anew(now),
            }
        }
        let pause = Duration::from_millis(length_ms(self.wakes >= busy_wakes()));
        // Count from the planned end of the last pause. Otherwise a late timer would lengthen each
        // pause, and changes that arrive about once per pause would always be sent late.
        self.until = now + pause.saturating_sub(TICK.min(now - self.until));
    }

    /// Waits until a watch is ready. Returns at once if a watch is ready already. Otherwise it also
    /// waits for the pause to end. Cancel safe.
    pub async fn turn(&mut self, mailbox: &Mailbox) {
        if mailbox.is_empty() {
            mailbox.wait().await;
            if let Some(until) = self.woken() {
                sleep_until(until).await;
            }
        }
    }

    fn count_anew(&mut self, now: Instant) {
        self.wakes = 0;
        self.counted_from = now;
    }
}

fn pause_ms(watches: usize) -> u64 {
    WATCH_PAUSE_MS_MAX.min((watches / tunable("watches-per-pause-ms", WATCHES_PER_PAUSE_MS as usize)) as u64)
}

fn busy_wakes() -> usize {
    tunable("watch-busy-wakes", BUSY_WAKES)
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const MANY: usize = 1000;
    const LONGEST: Duration = Duration::from_millis(WATCH_PAUSE_MS_MAX);

    /// Returns how long a watch waits for its turn, if its event arrives `after` from now.
    async fn turn_of_event_after(pause: &mut Pause, after: Duration) -> Duration {
        let (mailbox, begun) = (Mailbox::default(), Instant::now());
        let later = mailbox.clone();
        let event = tokio::spawn(async move {
            tokio::time::sleep(after).await;
            later.ready(1);
        });
        pause.turn(&mailbox).await;
        event.await.unwrap();
        begun.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn an_early_event_waits_for_the_pause_but_ready_watches_do_not() {
        let (mut pause, mailbox, begun) = (Pause::default(), Mailbox::default(), Instant::now());
        pause.begin(1, || MANY);
        mailbox.ready(1);
        pause.turn(&mailbox).await;
        assert_eq!(begun.elapsed(), Duration::ZERO, "it had events while other streams were sending");
        assert_eq!(turn_of_event_after(&mut pause, Duration::ZERO).await, LONGEST);
    }

    #[tokio::test(start_paused = true)]
    async fn few_watches_get_no_pause() {
        let mut pause = Pause::default();
        pause.begin(1, || 3);
        assert_eq!(turn_of_event_after(&mut pause, Duration::ZERO).await, Duration::ZERO);
    }

    /// Returns the waits of a stream whose next change always comes `gap` after its last message,
    /// and whose pauses gather `gathered` changes.
    async fn waits(watches: usize, gap: Duration, gathered: usize) -> Vec<Duration> {
        let mut pause = Pause::default();
        let mut waits = Vec::new();
        for _ in 0..200 {
            let waited = turn_of_event_after(&mut pause, gap).await - gap;
            pause.begin(if waited.is_zero() { 1 } else { gathered }, || watches);
            waits.push(waited);
        }
        waits
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_busy_stream_whose_changes_gather_keeps_the_longest_pause() {
        let paused = |waits: Vec<Duration>| waits.iter().filter(|wait| !wait.is_zero()).count();
        assert_eq!(paused(waits(20, TICK, 5).await), 200 - BUSY_WAKES);
        assert_eq!(paused(waits(20, 4 * TICK, 5).await), 0, "250 changes a second");
        assert_eq!(paused(waits(3, TICK, 5).await), 0, "few watches");
        assert_eq!(paused(waits(20, TICK, 1).await), 3, "each change waits for the previous event");
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_stream_outlasts_a_few_lone_changes() {
        let mut pause = Pause::default();
        let mut was_paused = async |changes| {
            let waited = turn_of_event_after(&mut pause, TICK).await - TICK;
            pause.begin(changes, || 20);
            !waited.is_zero()
        };
        for _ in 0..200 {
            was_paused(5).await;
        }
        for _ in 0..=EXCUSES_MAX {
            assert!(was_paused(1).await);
        }
        assert!(!was_paused(1).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_timer_does_not_delay_all_later_events() {
        let mut pause = Pause::default();
        pause.begin(1, || MANY);
        // The timer is always late, and changes come at intervals slightly longer than the pause.
        let (period, late) = (LONGEST + TICK, TICK);
        let mut event = Instant::now() + TICK;
        let mut waited = Vec::new();
        for _ in 0..20 {
            let after = event.saturating_duration_since(Instant::now());
            turn_of_event_after(&mut pause, after).await;
            if Instant::now() > event {
                advance(late).await;
            }
            waited.push(event.elapsed());
            pause.begin(1, || MANY);
            event += period;
        }
        assert!(waited[0] >= LONGEST - TICK, "{waited:?}");
        assert_eq!(waited.last(), Some(&Duration::ZERO), "{waited:?}");
    }
}
