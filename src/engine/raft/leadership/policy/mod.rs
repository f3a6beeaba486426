//! Decides everything about this member's leadership, from its own state and the table of peers.
//!
//! [`Policy::step`] is pure: it reads no clock, sends nothing, and waits for nothing. It asks five
//! questions, each in a file of its own:
//!
//! - [`leading`]: does a majority answer this leader, and should the leader fall silent?
//! - [`handover`]: should another voter lead instead?
//! - [`lease_clock`]: can renewals commit, so that time counts against leases?
//! - [`following`]: is this follower cut off, or does it merely wait for an election?
//! - [`standing`]: should this follower stand for election?

mod following;
mod handover;
mod leading;
mod lease_clock;
mod ranking;
mod standing;
#[cfg(test)]
mod standing_tests;
mod step;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use self::{
    following::Following, handover::Handover, leading::Leading, lease_clock::LeaseClock, standing::Standing, step::Step,
};
pub use self::{
    standing::Sign,
    step::{Cause, Contact, Decisions, Disk, Own, Trust, fit_to_lead},
};
use super::{table::Table, timeouts::Timeouts};

/// The memory that the policy keeps between steps.
pub struct Policy {
    timeouts: Timeouts,
    stepped: Instant,
    leading: Leading,
    handover: Handover,
    lease_clock: LeaseClock,
    following: Following,
    standing: Standing,
    /// The last applied entry, and the time for which later ones have waited.
    applied: (u64, Duration),
    standstill: Option<(u64, u64)>,
}

impl Policy {
    /// Creates the policy of a member that starts now.
    pub fn new(now: Instant, timeouts: Timeouts) -> Self {
        Self {
            timeouts,
            stepped: now,
            leading: Leading::default(),
            handover: Handover::default(),
            lease_clock: LeaseClock::default(),
            following: Following::new(now, &timeouts),
            standing: Standing::default(),
            applied: (0, Duration::ZERO),
            standstill: None,
        }
    }

    /// Takes the next decisions. Call it after each change of its inputs, and at least every tick.
    pub fn step(&mut self, now: Instant, own: &Own, table: &Table, sign: Option<Sign>) -> Decisions {
        let timeouts = self.timeouts;
        let gap = now - std::mem::replace(&mut self.stepped, now);
        let elapsed = gap.min(timeouts.tick * 2);
        let step = Step { now, gap, elapsed, own, table, timeouts: &timeouts };
        let mut decisions = Decisions::default();
        self.leading.step(&step, &mut decisions);
        self.handover.step(&step, &mut decisions);
        decisions.stops_clock = self.lease_clock.step(&step);
        self.standing.step(&step, sign, &mut decisions);
        let leaders_last = self.following.step(&step, &mut decisions);
        let last =
            if step.leads() { Some(own.last).filter(|_| decisions.contact != Contact::Lost) } else { leaders_last };
        // A full disk and a lost log have their own reports.
        decisions.standstill = self.standstill(&step, last.filter(|_| !own.disk.refuses_entries()));
        decisions
    }

    /// Finds out whether this member applies none of the entries up to the leader's `last`. An
    /// overloaded member still applies some.
    fn standstill(&mut self, step: &Step<'_>, last: Option<u64>) -> Option<(u64, u64)> {
        let applied = step.own.applied;
        if self.applied.0 != applied || last.is_some_and(|last| last <= applied) {
            (self.applied, self.standstill) = ((applied, Duration::ZERO), None);
        } else if let Some(last) = last {
            // The wait outlasts elections, because no leader may be able to commit.
            self.applied.1 += step.elapsed;
            self.standstill = (self.applied.1 >= step.timeouts.standstill).then_some((applied, last));
        }
        self.standstill
    }
}
