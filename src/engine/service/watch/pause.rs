//! Pauses a watch stream after it has sent events, so that rapid changes are batched into one
//! message.

use std::time::Duration;

use ringfence_replica::tunable;
use tokio::time::{Instant, sleep_until};

use super::Mailbox;
use crate::limits::{WATCH_PAUSE_MS_MAX, WATCHES_PER_PAUSE_MS};

/// How late a timer may fire.
const TICK: Duration = Duration::from_millis(1);

/// The time at which a stream may send events again.
pub struct Pause {
    until: Instant,
}

impl Default for Pause {
    fn default() -> Self {
        Self { until: Instant::now() }
    }
}

impl Pause {
    /// Starts a pause after a watch has sent events. The pause's length depends on `watches`, the
    /// number of watches on this member. Other watches of the stream that were ready at the same
    /// time don't extend the pause.
    pub fn begin(&mut self, watches: impl FnOnce() -> usize) {
        let now = Instant::now();
        if now < self.until {
            return;
        }
        let pause_ms = watches() / tunable("watches-per-pause-ms", WATCHES_PER_PAUSE_MS as usize);
        let pause = Duration::from_millis(WATCH_PAUSE_MS_MAX.min(pause_ms as u64));
        // Count from the planned end of the last pause. Otherwise a late timer would lengthen each
        // pause, and changes that arrive about once per pause would always be sent late.
        self.until = now + pause.saturating_sub(TICK.min(now - self.until));
    }

    /// Waits until a watch is ready. Returns at once if a watch is ready already. Otherwise it also
    /// waits for the pause to end. Cancel safe.
    pub async fn turn(&self, mailbox: &Mailbox) {
        if mailbox.is_empty() {
            mailbox.wait().await;
            if Instant::now() < self.until {
                sleep_until(self.until).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const MANY: usize = 1000;
    const LONGEST: Duration = Duration::from_millis(WATCH_PAUSE_MS_MAX);

    /// Returns how long a watch waits for its turn, if its event arrives `after` from now.
    async fn turn_of_event_after(pause: &Pause, after: Duration) -> Duration {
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
        pause.begin(|| MANY);
        mailbox.ready(1);
        pause.turn(&mailbox).await;
        assert_eq!(begun.elapsed(), Duration::ZERO, "it had events while other streams were sending");
        assert_eq!(turn_of_event_after(&pause, Duration::ZERO).await, LONGEST);
    }

    #[tokio::test(start_paused = true)]
    async fn few_watches_get_no_pause() {
        let mut pause = Pause::default();
        pause.begin(|| 3);
        assert_eq!(turn_of_event_after(&pause, Duration::ZERO).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_timer_does_not_delay_all_later_events() {
        let mut pause = Pause::default();
        pause.begin(|| MANY);
        // The timer is always late, and changes come at intervals slightly longer than the pause.
        let (period, late) = (LONGEST + TICK, TICK);
        let mut event = Instant::now() + TICK;
        let mut waited = Vec::new();
        for _ in 0..20 {
            let after = event.saturating_duration_since(Instant::now());
            turn_of_event_after(&pause, after).await;
            if Instant::now() > event {
                advance(late).await;
            }
            waited.push(event.elapsed());
            pause.begin(|| MANY);
            event += period;
        }
        assert!(waited[0] >= LONGEST - TICK, "{waited:?}");
        assert_eq!(waited.last(), Some(&Duration::ZERO), "{waited:?}");
    }
}
