//! The pause between a candidate's terms. Without it, work that ends at once would keep the cluster
//! electing as fast as it commits.

use std::time::Duration;

use tokio::time::Instant;

/// The pause after an ordinary term.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The pause after a first failure. It doubles with each failure in a row.
pub(super) const FAILURE_PAUSE_MIN: Duration = Duration::from_millis(500);
/// A fleet works again within this time after the cause of its failures has gone.
const FAILURE_PAUSE_MAX: Duration = Duration::from_secs(5);
/// A failure after a term of this length counts as a first one.
const SOUND_TERM_MIN: Duration = Duration::from_secs(10);
/// Work that returns within this time has probably left its job to other tasks.
const WORK_TIME_MIN: Duration = Duration::from_millis(500);
/// A candidate warns of such work at most this often.
const WARNING_PAUSE: Duration = Duration::from_secs(10);

/// The cause of a term's end. Only the command line and the other languages' packages use it.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TermEnd {
    /// The work has failed while the candidate led.
    Failed,
    /// The work has returned while the candidate led.
    Returned,
    /// A loss or a hand-over has stopped the work.
    Stopped,
}

/// A candidate's past, as far as it affects its pauses. Public for the same callers.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default)]
pub struct Pace {
    /// Zero unless the last term has failed.
    failure_pause: Duration,
    warned: Option<Instant>,
}

impl Pace {
    /// Returns the pause after a term that has `lasted` this long.
    pub fn pause(&mut self, election: &str, end: TermEnd, lasted: Duration) -> Duration {
        let earlier = std::mem::take(&mut self.failure_pause);
        match end {
            TermEnd::Failed => {
                let doubled = if lasted < SOUND_TERM_MIN { earlier * 2 } else { Duration::ZERO };
                self.failure_pause = doubled.clamp(FAILURE_PAUSE_MIN, FAILURE_PAUSE_MAX);
                self.failure_pause
            }
            TermEnd::Returned if lasted < WORK_TIME_MIN => {
                self.warn(election);
                FAILURE_PAUSE_MIN
            }
            TermEnd::Returned | TermEnd::Stopped => PAUSE_MIN,
        }
    }

    fn warn(&mut self, election: &str) {
        if self.warned.is_none_or(|warned| warned.elapsed() >= WARNING_PAUSE) {
            self.warned = Some(Instant::now());
            tracing::warn!(
                ?election,
                "the leader's work returned at once, so the candidate resigned; keep the work running for as long \
                 as it should lead"
            );
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::{TermEnd::*, *};

    #[test]
    fn the_pause_grows_with_failures_in_a_row() {
        let mut pace = Pace::default();
        let mut pause = |end, seconds| pace.pause("e", end, Duration::from_secs(seconds)).as_millis();
        assert_eq!([0; 6].map(|seconds| pause(Failed, seconds)), [500, 1000, 2000, 4000, 5000, 5000]);
        assert_eq!([pause(Failed, 10), pause(Failed, 9)], [500, 1000]);
        assert_eq!([pause(Stopped, 0), pause(Failed, 0)], [100, 500]);
        assert_eq!([pause(Returned, 0), pause(Returned, 0), pause(Returned, 1)], [500, 500, 100]);
    }
}
