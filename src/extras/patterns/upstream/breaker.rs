//! The circuit breaker of one process. Besides counting local failures, it obeys the fleet's
//! verdict and the operator's override.

use std::time::Duration;

use tokio::time::Instant;

use super::records::{Force, Verdict};

/// A process needs at least this many recent calls before it opens its breaker or votes on the
/// fleet's breaker.
const CALLS_MIN: u64 = 20;
const WINDOW_SECONDS: usize = 10;
const WINDOW: Duration = Duration::from_secs(WINDOW_SECONDS as u64);

/// The state of a breaker in one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Breaker {
    /// Calls pass.
    Closed,
    /// Too many of the calls that this process made have failed.
    OpenHere,
    /// Most callers have opened their breakers, so the whole fleet has stopped calling.
    OpenForFleet,
    /// An operator has stopped all calls.
    ForcedOpen,
    /// An operator lets calls pass, no matter how many of them fail.
    ForcedClosed,
}

/// The state of the single test call that the holder of the lock `probe` lets through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    None,
    Offered,
    Running,
    Ended { succeeded: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Normal,
    /// A test call whose result decides whether this process's breaker closes.
    Trial,
    /// A test call whose result decides whether the fleet's breaker closes.
    Probe,
}

/// Permission for one call. The call's result is ignored if the breaker's epoch has changed since
/// the ticket was issued.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket {
    kind: Kind,
    epoch: u64,
}

#[derive(Clone, Copy, Default)]
struct Second {
    number: u64,
    calls: u64,
    failures: u64,
}

pub(super) struct Circuit {
    failure_ratio: Option<f64>,
    open_for: Duration,
    began: Instant,
    window: [Second; WINDOW_SECONDS],
    epoch: u64,
    forced: Force,
    /// Without a session this process takes no part in the fleet's probes, so it tests the service
    /// by itself.
    has_session: bool,
    /// When this process last had enough recent calls to be allowed to vote.
    busy_at: Option<Instant>,
    pub is_open_here: bool,
    pub verdict: Verdict,
    /// When an open breaker may let a test call through.
    pub retry_at: Instant,
    pub probe: Probe,
    /// Whether a call was refused since the last verdict or probe.
    pub has_demand: bool,
}

impl Circuit {
    pub fn new(failure_ratio: Option<f64>, open_for: Duration, now: Instant) -> Self {
        Self {
            failure_ratio,
            open_for,
            began: now,
            window: Default::default(),
            epoch: 0,
            forced: Force::Auto,
            has_session: false,
            busy_at: None,
            is_open_here: false,
            verdict: Verdict::default(),
            retry_at: now,
            probe: Probe::None,
            has_demand: false,
        }
    }

    pub fn state(&self) -> Breaker {
        match self.forced {
            Force::Open => Breaker::ForcedOpen,
            Force::Closed => Breaker::ForcedClosed,
            Force::Auto if self.verdict.is_open && self.has_session => Breaker::OpenForFleet,
            Force::Auto if self.is_open_here => Breaker::OpenHere,
            Force::Auto => Breaker::Closed,
        }
    }

    /// Checks whether the breaker lets a call pass. If the limits admit the call too, the caller
    /// must call [`Self::begin`].
    pub fn ticket(&mut self, now: Instant) -> Option<Ticket> {
        let kind = match self.state() {
            Breaker::Closed | Breaker::ForcedClosed => Kind::Normal,
            Breaker::OpenHere if now >= self.retry_at => Kind::Trial,
            Breaker::OpenForFleet if self.probe == Probe::Offered => Kind::Probe,
            Breaker::OpenHere | Breaker::OpenForFleet | Breaker::ForcedOpen => {
                self.has_demand = true;
                return None;
            }
        };
        Some(Ticket { kind, epoch: self.epoch })
    }

    pub fn begin(&mut self, ticket: Ticket, now: Instant) {
        match ticket.kind {
            Kind::Normal => {}
            Kind::Trial => self.retry_at = now + self.open_for,
            Kind::Probe => self.probe = Probe::Running,
        }
    }

    /// Records the result of a call. `succeeded` is `None` if the caller cancelled the call.
    pub fn end(&mut self, ticket: Ticket, succeeded: Option<bool>, now: Instant) {
        if ticket.epoch != self.epoch {
            return;
        }
        match (ticket.kind, succeeded) {
            (Kind::Normal, Some(succeeded)) => self.count(succeeded, now),
            (Kind::Trial, Some(true)) => self.restart(false, now),
            (Kind::Trial, Some(false)) => self.restart(true, now),
            (Kind::Probe, Some(succeeded)) => self.probe = Probe::Ended { succeeded },
            (Kind::Probe, None) => self.probe = Probe::None,
            (Kind::Normal | Kind::Trial, None) => {}
        }
    }

    fn count(&mut self, succeeded: bool, now: Instant) {
        let Some(ratio) = self.failure_ratio.filter(|_| self.forced == Force::Auto) else { return };
        let number = now.saturating_duration_since(self.began).as_secs();
        let second = &mut self.window[number as usize % WINDOW_SECONDS];
        if second.number != number {
            *second = Second { number, ..Second::default() };
        }
        second.calls += 1;
        second.failures += u64::from(!succeeded);
        let recent = self.window.iter().filter(|second| second.number + WINDOW.as_secs() > number);
        let (calls, failures) = recent.fold((0, 0), |sum, second| (sum.0 + second.calls, sum.1 + second.failures));
        if calls >= CALLS_MIN {
            self.busy_at = Some(now);
            if failures as f64 >= ratio * calls as f64 {
                self.restart(true, now);
            }
        }
    }

    /// Opens or closes the local breaker, clears the window of recent calls, and restarts the
    /// `open_for` timer.
    fn restart(&mut self, is_open_here: bool, now: Instant) {
        self.is_open_here = is_open_here;
        self.window = Default::default();
        self.retry_at = now + self.open_for;
        // Keep counting this process as an active caller, even while an open breaker blocks its
        // calls.
        self.busy_at = self.busy_at.map(|_| now);
        self.end_probe();
    }

    pub fn end_probe(&mut self) {
        self.epoch += 1;
        self.probe = Probe::None;
        self.has_demand = false;
    }

    /// Applies the operator's override and the fleet's verdict, as read from the cluster.
    pub fn observe(&mut self, forced: Force, verdict: Verdict, now: Instant) {
        if std::mem::replace(&mut self.forced, forced) != forced {
            self.restart(false, now);
        }
        if self.failure_ratio.is_some() && std::mem::replace(&mut self.verdict, verdict) != verdict {
            self.restart(verdict.is_open && (self.is_open_here || !self.has_session), now);
        }
    }

    pub fn set_session(&mut self, has_session: bool) {
        self.is_open_here |= self.state() == Breaker::OpenForFleet;
        self.has_session = has_session;
        self.end_probe();
    }

    /// Stops counting this process as a caller or voter once it has made no calls for a while.
    pub fn expire(&mut self, now: Instant) {
        match self.state() {
            Breaker::OpenHere if now > self.retry_at + WINDOW => self.restart(false, now),
            Breaker::Closed => self.busy_at = self.busy_at.filter(|at| now < *at + WINDOW),
            _ => {}
        }
    }

    pub fn is_calling(&self) -> bool {
        self.busy_at.is_some()
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    const WAIT: Duration = Duration::from_secs(5);

    /// Makes calls, and counts the calls that the breaker lets through.
    fn call(circuit: &mut Circuit, calls: usize, succeed: bool, now: Instant) -> usize {
        let one = |_| {
            let ticket = circuit.ticket(now)?;
            circuit.begin(ticket, now);
            circuit.end(ticket, Some(succeed), now);
            Some(())
        };
        (0..calls).filter_map(one).count()
    }

    #[test]
    fn recent_failures_open_it_and_one_trial_closes_it() {
        let start = Instant::now();
        let mut circuit = Circuit::new(Some(0.5), WAIT, start);
        assert_eq!(call(&mut circuit, 19, false, start), 19);
        let now = start + WINDOW;
        assert_eq!(call(&mut circuit, 15, true, now), 15);
        assert_eq!(call(&mut circuit, 99, false, now), 15);
        assert_eq!(call(&mut circuit, 99, false, now + WAIT), 1);
        assert_eq!(call(&mut circuit, 99, true, now + WAIT * 2), 99);
    }

    #[test]
    fn a_process_without_a_session_tests_the_fleets_verdict_itself() {
        let start = Instant::now();
        let mut circuit = Circuit::new(Some(0.5), WAIT, start);
        circuit.set_session(true);
        circuit.observe(Force::Auto, Verdict { is_open: true, revision: 7 }, start);
        assert_eq!(call(&mut circuit, 9, true, start + WAIT), 0);
        circuit.set_session(false);
        assert_eq!(call(&mut circuit, 9, false, start + WAIT), 1);
        assert_eq!(call(&mut circuit, 9, true, start + WAIT * 2), 9);
    }
}
