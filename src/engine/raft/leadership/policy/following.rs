//! Distinguishes a follower that is cut off from one that merely waits for an election.
//!
//! During an election, requests should wait, because they will succeed shortly. On a member that is
//! cut off, requests should fail at once, so that clients switch to another member before their
//! leases expire. In both cases the member hears no leader, so the other voters' answers decide:
//!
//! - If a majority answers and no voter has a leader, an election is in progress.
//! - If no majority answers, or a voter has a leader, this member is cut off.
//! - If a voter has a leader and doesn't list this member, this member was removed.
//!
//! A member is also cut off if it hears its leader but can't call it, because it then can't forward
//! requests. The same holds if its leader has lost the majority.

use std::time::{Duration, Instant};

use ringfence_proto::v1::MemberStatus;

use super::step::{Decisions, Step};
use crate::{leadership::timeouts::Timeouts, network::leader_contact::Isolation};

pub(super) struct Following {
    leader: Option<u64>,
    /// When `leader` last changed. Answers to earlier requests say nothing about it.
    since: Instant,
    /// Until then, a member that has had no leader yet doesn't count as cut off.
    grace_until: Instant,
    /// For how long this member has seemed cut off, or else to wait for an election.
    cut_off: Duration,
    electing: Duration,
    isolation: Option<Isolation>,
}

impl Following {
    pub(super) fn new(now: Instant, timeouts: &Timeouts) -> Self {
        let (grace_until, zero) = (now + timeouts.start, Duration::ZERO);
        Self { leader: None, since: now, grace_until, cut_off: zero, electing: zero, isolation: None }
    }

    /// Returns the last entry of the leader's log, if this member can use that leader.
    pub(super) fn step(&mut self, step: &Step<'_>, decisions: &mut Decisions) -> Option<u64> {
        if self.leader != step.own.leader {
            *self = Self { leader: step.own.leader, grace_until: step.now, ..Self::new(step.now, step.timeouts) };
        }
        let mut last = None;
        match self.leader {
            Some(_) if step.leads() => {}
            Some(leader) => last = self.follow(step, leader, decisions),
            None if step.voters().next().is_none() => {}
            None => {
                self.await_leader(step);
                decisions.ask = step.ask_voters(step.timeouts.ask_closely);
            }
        }
        decisions.isolation = self.isolation;
        last.filter(|_| self.isolation.is_none())
    }

    fn follow(&mut self, step: &Step<'_>, leader: u64, decisions: &mut Decisions) -> Option<u64> {
        let (Step { now, own, table, timeouts, .. }, row) = (*step, step.table.rows.get(&leader)?);
        // A leader that has also stopped sending is dead or paused. An election follows then, and
        // requests should wait for it.
        let is_heard = own.silence.is_some_and(|silence| silence < timeouts.overdue);
        self.cut_off = (self.cut_off + if is_heard { step.elapsed } else { Duration::ZERO }).min(row.silence(now));
        let status = table.answer(leader).filter(|answer| answer.asked >= self.since).map(|answer| &answer.status);
        if self.cut_off >= timeouts.cut_off {
            self.isolation = Some(Isolation::Unreachable(leader));
        } else if let Some(status) = status {
            let is_in_minority = status.cut_off && !step.is_majority(|id| id == own.id || id == leader);
            self.isolation = is_in_minority.then_some(Isolation::InMinorityWith(leader));
        }
        let is_in_minority = self.isolation == Some(Isolation::InMinorityWith(leader));
        decisions.ask.insert(leader, if is_in_minority { timeouts.tick } else { timeouts.ask_closely });
        status.map(|status| status.last_log_index)
    }

    fn await_leader(&mut self, step: &Step<'_>) {
        let Step { now, elapsed, own, table, timeouts, .. } = *step;
        let status = |id| table.answer(id).filter(|answer| answer.asked >= self.since).map(|answer| &answer.status);
        let any_voter = |test: &dyn Fn(&MemberStatus) -> bool| step.voters().filter_map(status).any(test);
        // A voter that doesn't list this member may simply lag, and not know yet that this member
        // was added. So believe the voter only if it has committed the configuration that this
        // member has. Older versions list no members at all.
        let is_omitted = any_voter(&|it| {
            let lists_others = !it.member_ids.is_empty() && !it.member_ids.contains(&own.id);
            it.leader != 0 && it.committed_index >= own.configuration && lists_others
        });
        let can_elect = step.is_majority(|id| id == own.id || status(id).is_some_and(|it| it.waits_for.is_empty()));
        (self.cut_off, self.electing) = match can_elect && !any_voter(&|it| it.leader != 0) {
            true => (Duration::ZERO, self.electing + elapsed),
            false => (self.cut_off + elapsed, Duration::ZERO),
        };
        let is_removed = (is_omitted || !own.is_member) && now - self.since >= timeouts.overdue;
        let is_cut_off = self.cut_off >= timeouts.cut_off || self.electing >= timeouts.electing;
        self.isolation = match self.isolation {
            Some(Isolation::Removed) => self.isolation,
            _ if is_removed => Some(Isolation::Removed),
            _ => (is_cut_off && now >= self.grace_until).then_some(Isolation::Unheard),
        };
    }
}
