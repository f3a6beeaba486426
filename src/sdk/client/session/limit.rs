//! The limits of a hold: `max_hold` counts from the grant, and `max_idle` from the work's last sign
//! of progress.
//!
//! Invariant: the limit only moves later, and never after it was reached. So a task can sleep until
//! the limit that it has read, and needs no notice of progress.

use std::time::Duration;

use super::loss::Loss;
use crate::call::Moment;

/// The longest limit that counts. A longer time could overflow the clocks.
const LIMIT_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// The limits that a lock's options set.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HoldLimits {
    pub(crate) max_hold: Option<Duration>,
    pub(crate) max_idle: Option<Duration>,
}

impl HoldLimits {
    pub(crate) fn has_any(self) -> bool {
        self.max_hold.is_some() || self.max_idle.is_some()
    }
}

/// The limits of a granted lock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limit {
    limits: HoldLimits,
    granted: Moment,
    progressed: Moment,
    /// The number of sleeps and requests that are under way. Their time isn't idle.
    pauses: u32,
}

impl Limit {
    pub(super) fn new(limits: HoldLimits, granted: Moment) -> Self {
        Self { limits, granted, progressed: granted, pauses: 0 }
    }

    /// When the hold ends if the work makes no progress after `now`, and with which loss.
    pub(super) fn end(&self, now: Moment) -> (Moment, Loss) {
        let after = |start: Moment, limit: Option<Duration>| start.after(limit.unwrap_or(LIMIT_MAX).min(LIMIT_MAX));
        let hold_end = after(self.granted, self.limits.max_hold);
        let idle_end = after(if self.pauses > 0 { now } else { self.progressed }, self.limits.max_idle);
        if hold_end.is_after(idle_end) { (idle_end, Loss::Idle) } else { (hold_end, Loss::HeldTooLong) }
    }

    pub(super) fn reached(&self, now: Moment) -> Option<Loss> {
        let (end, loss) = self.end(now);
        end.left(now).is_zero().then_some(loss)
    }

    /// When the lease of an idle holder ends. Its work may hang, and never release the lock. So the
    /// client closes the session before that can expire, and the lock's history names the cause.
    pub(super) fn lease_end(&self, now: Moment, ttl: Duration) -> Option<Moment> {
        let (end, loss) = self.end(now);
        (loss == Loss::Idle).then(|| end.after(ttl / 3))
    }

    /// Records progress at the start (+1) or the end (-1) of a pause, or without one (0).
    pub(super) fn note_progress(&mut self, now: Moment, pauses: i32) {
        if self.reached(now).is_none() {
            self.progressed = now;
            self.pauses = self.pauses.saturating_add_signed(pauses);
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[test]
    fn progress_and_pauses_put_off_only_an_idle_limit_that_is_not_reached() {
        let granted = Moment::now();
        let at = |seconds| granted.after(Duration::from_secs(seconds));
        let limits = HoldLimits { max_hold: Some(Duration::from_secs(100)), max_idle: Some(Duration::from_secs(10)) };
        let mut limit = Limit::new(limits, granted);
        limit.note_progress(at(9), 0);
        assert_eq!([limit.reached(at(18)), limit.reached(at(19))], [None, Some(Loss::Idle)]);

        limit.note_progress(at(18), 1);
        assert_eq!([limit.reached(at(99)), limit.reached(at(100))], [None, Some(Loss::HeldTooLong)]);

        limit.note_progress(at(50), -1);
        limit.note_progress(at(60), 1);
        assert_eq!([limit.reached(at(59)), limit.reached(at(200))], [None, Some(Loss::Idle)]);
        assert_eq!(limit.lease_end(at(61), Duration::from_secs(9)), Some(at(63)));
    }
}
