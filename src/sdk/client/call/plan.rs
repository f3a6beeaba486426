//! A call's routing, retry safety and deadlines.

use std::time::Duration;

use tokio::time::Instant;

use super::{router::Toward, verdict::Subject};

/// The timeout of a retryable call's first attempt: about as long as a leader election. The timeout
/// doubles with each attempt, up to `ATTEMPT_MAX`. So the client gives up quickly on a hung member,
/// but a slow member eventually gets enough time.
const ATTEMPT_MIN: Duration = Duration::from_secs(1);
const ATTEMPT_MAX: Duration = Duration::from_secs(4);
/// A plain write's longest attempt at a member that shows a majority. Syncs of a second make a
/// write take up to four, and a copy would only queue behind it.
const PLAIN_WRITE_MAX: Duration = Duration::from_secs(8);
/// The minimum time that a call gets for an answer. With less time, the call could report an outage
/// although the cluster is healthy.
const ANSWER_TIME_MIN: Duration = Duration::from_secs(2);
/// The maximum that [`Plan::reserve`] returns.
const RESERVE_MAX: Duration = Duration::from_millis(250);

/// Whether a call may be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Safety {
    /// A read: changes nothing.
    Read,
    /// A write that has the same effect when applied twice, even with other writes in between.
    /// Overwriting a value doesn't qualify: an abandoned attempt may arrive late and undo a later
    /// write.
    Idempotent,
    /// A write that may be repeated only if it certainly wasn't applied.
    Once,
}

/// How to make a call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    /// The call's name in error messages.
    pub(crate) what: &'static str,
    pub(crate) safety: Safety,
    pub(crate) toward: Toward,
    pub(crate) deadline: Instant,
    /// The deadline also ends a transfer that progresses.
    pub(crate) is_firm: bool,
    /// After this time, the call doesn't start another round of attempts. A round tries each member
    /// once.
    pub(crate) last_round: Instant,
    pub(crate) subject: Subject,
    /// The call carries a password. It needs no token, and its refusal says nothing about one.
    pub(crate) has_password: bool,
    /// The call serves a plain write. No lease waits for it, so it can wait for slow disks.
    pub(crate) is_plain_write: bool,
}

impl Plan {
    pub(crate) fn read(what: &'static str, deadline: Instant) -> Self {
        Self {
            what,
            safety: Safety::Read,
            toward: Toward::Home,
            deadline,
            is_firm: true,
            last_round: deadline,
            subject: Subject::default(),
            has_password: false,
            is_plain_write: false,
        }
    }

    pub(crate) fn write(what: &'static str, safety: Safety, deadline: Instant) -> Self {
        Self { safety, toward: Toward::Leader, ..Self::read(what, deadline) }
    }

    /// Shortens the deadline of a call that is part of a longer wait. `left` is the time that
    /// remains of that wait. The call still gets at least `ANSWER_TIME_MIN`, so that the cluster
    /// can answer once.
    pub(crate) fn within(mut self, left: Option<Duration>) -> Self {
        let now = Instant::now();
        self.is_firm |= left.is_some();
        if let Some(left) = left.filter(|left| *left < self.deadline.saturating_duration_since(now)) {
            self.last_round = now + left;
            self.deadline = self.deadline.min(now + left.max(ANSWER_TIME_MIN));
        }
        self
    }

    pub(crate) fn with_password(self) -> Self {
        Self { has_password: true, ..self }
    }

    pub(crate) fn about(mut self, session: u64, token: u64) -> Self {
        self.subject = Subject { session, token };
        self
    }

    /// The timeout of the attempt with this `number`. The first attempt has number 1.
    pub(super) fn attempt_timeout(&self, number: u32, now: Instant) -> Duration {
        match self.safety {
            Safety::Once => self.deadline.saturating_duration_since(now),
            Safety::Read | Safety::Idempotent => self.patience(number, now),
        }
    }

    /// The timeout of that attempt at a member that shows a majority meanwhile.
    pub(super) fn slow_attempt_timeout(&self, number: u32, now: Instant) -> Duration {
        let usual = self.attempt_timeout(number.max(2), now);
        #[cfg(madsim)]
        ringfence_probes::plant!(PlainWriteImpatient => return usual);
        // Leave time for one more attempt, in case the answer is lost.
        let spare = self.deadline.saturating_duration_since(now + ANSWER_TIME_MIN);
        if self.is_plain_write { usual.max(spare.min(PLAIN_WRITE_MAX)) } else { usual }
    }

    /// Returns how long before the deadline the call stops starting attempts. The response to a
    /// later attempt would probably come too late.
    pub(super) fn reserve(&self, begun: Instant) -> Duration {
        (self.deadline.saturating_duration_since(begun) / 10).min(RESERVE_MAX)
    }

    /// The timeout of an attempt that can be retried.
    pub(super) fn patience(&self, number: u32, now: Instant) -> Duration {
        let left = self.deadline.saturating_duration_since(now);
        let doublings = number.saturating_sub(1).min(8);
        left.min((ATTEMPT_MIN * (1 << doublings)).min(ATTEMPT_MAX))
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn attempts_get_more_time_each_and_never_more_than_is_left() {
        let now = Instant::now();
        let second = Duration::from_secs(1);
        let plan = Plan::read("test", now + second * 10);
        let times: Vec<Duration> = (1..=4).map(|number| plan.attempt_timeout(number, now)).collect();
        assert_eq!(times, [second, second * 2, second * 4, second * 4]);
        assert_eq!(plan.attempt_timeout(9, now + second * 9), second);
        let once = Plan::write("test", Safety::Once, now + second * 10);
        assert_eq!(once.attempt_timeout(1, now), second * 10, "it can't be repeated, so it may as well wait");
    }
}
