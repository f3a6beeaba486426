//! The pause of a stream of watches after events, so that what changes quickly comes together in
//! one message.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::Mailbox;
use crate::limits::{WATCH_PAUSE_MS_MAX, WATCHES_PER_PAUSE_MS};

/// How much later than asked for a timer may ring.
const TICK: Duration = Duration::from_millis(1);

/// When a stream may tell of events again.
pub struct Pause {
    until: Instant,
}

impl Default for Pause {
    /// None yet.
    fn default() -> Self {
        Self { until: Instant::now() }
    }
}

impl Pause {
    /// Begins after the events of one watch, on a member with so many. Other watches of the stream
    /// that had something to say at the same time don't make it longer.
    pub fn begin(&mut self, watches: impl FnOnce() -> usize) {
        let now = Instant::now();
        if now < self.until {
            return;
        }
        let pause = Duration::from_millis(WATCH_PAUSE_MS_MAX.min(watches() as u64 / WATCHES_PER_PAUSE_MS));
        // Counted from when the last one was to end. Else each would be longer by what the timer
        // was late, and who watches what changes hardly more often than that would be told late
        // each time.
        self.until = now + pause.saturating_sub(TICK.min(now - self.until));
    }

    /// Waits until a watch has something to say: at once if others of the stream had, too, else not
    /// before the pause is over. Cancel safe.
    pub async fn turn(&self, mailbox: &Mailbox) {
        if mailbox.is_empty() {
            mailbox.wait().await;
            if Instant::now() < self.until {
                sleep_until(self.until).await;
            }
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use tokio::time::advance;

    use super::*;

    const MANY: usize = 1000;
    const LONGEST: Duration = Duration::from_millis(WATCH_PAUSE_MS_MAX);

    /// After how long a watch has its turn whose event comes after so long.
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
    async fn what_comes_at_once_again_waits_for_more_and_holds_up_no_other_watch() {
        let (mut pause, mailbox, begun) = (Pause::default(), Mailbox::default(), Instant::now());
        pause.begin(|| MANY);
        mailbox.ready(1);
        pause.turn(&mailbox).await;
        assert_eq!(begun.elapsed(), Duration::ZERO, "it had something to say while others said theirs");
        assert_eq!(turn_of_event_after(&pause, Duration::ZERO).await, LONGEST);
    }

    #[tokio::test(start_paused = true)]
    async fn a_few_watches_are_told_at_once() {
        let mut pause = Pause::default();
        pause.begin(|| 3);
        assert_eq!(turn_of_event_after(&pause, Duration::ZERO).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn who_waited_once_does_not_wait_for_ever() {
        let mut pause = Pause::default();
        pause.begin(|| MANY);
        // Each time the timer is late, and what changes comes a little more rarely than pauses
        // last.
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
