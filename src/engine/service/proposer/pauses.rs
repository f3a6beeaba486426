//! Notices that this process didn't run, as under SIGSTOP or while its machine was frozen.
//!
//! Requests wait in the sockets during a pause. Afterwards they look new, although their callers
//! may have given up long ago.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// How often a running process reads the clock.
const PULSE: Duration = Duration::from_millis(100);
/// The shortest gap between two readings that counts as a pause. A busy machine causes shorter
/// ones.
const PAUSE_MIN: Duration = Duration::from_millis(400);
/// The time that connections get after a pause to read the waiting requests and cancellations.
const CATCH_UP: Duration = Duration::from_millis(50);

/// The last pause of this process.
#[derive(Default)]
pub struct Pauses(Mutex<Readings>);

#[derive(Default)]
struct Readings {
    newest: Option<Instant>,
    /// The readings before and after the last pause.
    pause: Option<(Instant, Instant)>,
}

impl Pauses {
    /// Reads the clock regularly. Never returns.
    pub async fn watch(&self) {
        loop {
            self.last();
            sleep(PULSE).await;
        }
    }

    /// Whether a pause ended less than `time` ago.
    pub fn ended_within(&self, time: Duration) -> bool {
        self.last().is_some_and(|(_, end)| end.elapsed() < time)
    }

    /// The time since `began`, without the last pause.
    pub fn ran_since(&self, began: Instant) -> Duration {
        let paused = self.last().map(|(start, end)| end.saturating_duration_since(start.max(began)));
        began.elapsed().saturating_sub(paused.unwrap_or_default())
    }

    /// Just after a pause, returns when the connections will have read their cancellations.
    pub fn catch_up_end(&self) -> Option<Instant> {
        self.last().map(|(_, end)| end + CATCH_UP).filter(|end| Instant::now() < *end)
    }

    /// The earliest time at which a request can have arrived, if it was read at `read`.
    pub fn earliest_arrival(&self, read: Instant) -> Instant {
        match self.0.lock().pause {
            Some((start, end)) if read < end + CATCH_UP => start.min(read),
            _ => read,
        }
    }

    /// Returns the last pause. It takes a reading too, because any task may be the first to run
    /// after a pause.
    fn last(&self) -> Option<(Instant, Instant)> {
        let (mut readings, now) = (self.0.lock(), Instant::now());
        if let Some(before) = readings.newest.replace(now).filter(|before| now >= *before + PAUSE_MIN) {
            readings.pause = Some((before, now));
        }
        readings.pause
    }
}
