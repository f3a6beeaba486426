//! Decides whether a majority answers this leader, and whether the leader falls silent.
//!
//! In openraft, a leader that can't commit doesn't step down, and a voter that hears a leader
//! elects no other. So such a leader must stop its heartbeats for long enough that the others can
//! elect. If they don't, it tries to lead again.
//!
//! **A leader stays while a majority answers, and each member of it has the log or is catching
//! up.** Each time it gives way although a majority answers, it waits twice as long the next time,
//! so that no mistaken judgement stops a majority for ever. A commit resets that.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use ringfence_proto::peer::Motive;

use super::step::{Contact, Decisions, Step, fit_to_lead};
use crate::network::traffic::transfer_time;

/// With the default timeouts, the longest wait is about an hour.
const DOUBLINGS_MAX: u32 = 10;

#[derive(Default)]
pub(super) struct Leading {
    term: Option<Term>,
    committed: u64,
    /// The times since the last commit that this member gave way although a majority answered.
    doublings: u32,
}

/// A term in which this member leads.
struct Term {
    number: u64,
    began: Instant,
    contact: Contact,
    /// The length of this process's pauses in the majority's silence, and the end of the last.
    paused: (Duration, Instant),
    /// For how long the contact has been lost.
    lost: Duration,
    /// Why the leader is silent, and for how long it has been.
    silent: Option<(Motive, Duration)>,
    waits: BTreeMap<u64, Wait>,
}

/// A voter's best progress since the last commit, and the time since then.
#[derive(Default)]
struct Wait {
    /// The last entry, and then the bytes of a snapshot. A transfer that starts anew must get
    /// further than the last one to count.
    reached: (u64, u64),
    waited: Duration,
}

impl Leading {
    pub(super) fn step(&mut self, step: &Step<'_>, decisions: &mut Decisions) {
        let Step { now, own, timeouts, .. } = *step;
        let has_committed = std::mem::replace(&mut self.committed, own.committed) < own.committed;
        if has_committed {
            self.doublings = 0;
        }
        let leads_others = step.leads() && step.voters().any(|id| id != own.id);
        self.term.take_if(|term| !leads_others || term.number != own.term);
        if !leads_others {
            return;
        }
        let term = self.term.get_or_insert_with(|| Term {
            number: own.term,
            began: now,
            contact: Contact::Answering,
            paused: (Duration::ZERO, now),
            lost: Duration::ZERO,
            silent: None,
            waits: BTreeMap::new(),
        });
        term.judge_contact(step, decisions);
        #[cfg(madsim)]
        ringfence_probes::plant!(LeaderNeverGivesWay => return);
        if has_committed || term.silent.is_some_and(|silent| term.may_resume(step, silent)) {
            (term.lost, term.silent) = (Duration::ZERO, None);
            term.waits.clear();
        }
        if let Some((_, silent)) = &mut term.silent {
            *silent += step.elapsed;
        } else if term.lost > timeouts.election && !can_elect_this_member(step) {
            term.silent = Some((Motive::NoMajority, Duration::ZERO));
        } else if term.is_stuck(step, self.doublings, decisions) {
            term.silent = Some((Motive::NoCommits, Duration::ZERO));
            self.doublings = (self.doublings + u32::from(term.contact != Contact::Lost)).min(DOUBLINGS_MAX);
        }
        decisions.falls_silent = term.silent.map(|(motive, _)| motive);
    }
}

impl Term {
    fn judge_contact(&mut self, step: &Step<'_>, decisions: &mut Decisions) {
        let Step { now, own, table, timeouts, .. } = *step;
        // The votes that elected a new leader count as an answer.
        let silence = own.silence.unwrap_or(Duration::MAX).min(now - self.began);
        let is_excused = self.without_pauses(step, silence) < timeouts.election;
        // Status requests bypass the log, so slow disks don't delay them.
        let follows = |id| {
            let answer = table.answer(id).filter(|answer| now - answer.arrived <= timeouts.election / 2);
            id == own.id || answer.is_some_and(|answer| answer.status.term == own.term)
        };
        self.contact = match self.contact {
            _ if silence < timeouts.election => Contact::Answering,
            Contact::Answering | Contact::Late if is_excused || step.is_majority(follows) => Contact::Late,
            _ => Contact::Lost,
        };
        self.lost = if self.contact == Contact::Lost { self.lost + step.elapsed } else { Duration::ZERO };
        // Ask early, so that the answers have arrived when the timeout ends.
        let until_doubt = (timeouts.election * 3 / 4).saturating_sub(silence);
        if until_doubt.is_zero() {
            decisions.ask = step.ask_voters(timeouts.tick);
        }
        (decisions.contact, decisions.next) = (self.contact, Some(until_doubt));
    }

    /// Returns the part of the majority's silence in which this process ran, and could ask.
    fn without_pauses(&mut self, step: &Step<'_>, silence: Duration) -> Duration {
        let (length, end) = &mut self.paused;
        *length = silence.saturating_sub(step.now - *end).min(*length);
        if let Some(pause) = step.pause() {
            *length += pause;
            *end = step.now;
        }
        silence.saturating_sub(*length)
    }

    fn may_resume(&self, step: &Step<'_>, (motive, silent): (Motive, Duration)) -> bool {
        let has_majority = self.contact == Contact::Answering || can_elect_this_member(step);
        silent >= step.timeouts.silent || (motive == Motive::NoMajority && has_majority)
    }

    /// Whether too few voters have this leader's entries or are getting them, although the others
    /// could elect.
    fn is_stuck(&mut self, step: &Step<'_>, doublings: u32, decisions: &mut Decisions) -> bool {
        let Step { own, table, timeouts, .. } = *step;
        if own.last <= own.committed {
            self.waits.clear();
            return false;
        }
        let sending = |id: u64| {
            let sending = own.sending.get(&id);
            #[cfg(madsim)]
            ringfence_probes::plant!(SnapshotIsNoProgress => let sending = sending.filter(|it| it.snapshot_bytes == 0));
            sending.copied().unwrap_or_default()
        };
        #[cfg(madsim)]
        ringfence_probes::plant!(SnapshotIsNoProgress => let doublings = 0);
        // A voter that this member can't reach may well reach the others.
        let others_may_elect =
            step.is_majority(|id| id != own.id && table.answer(id).is_none_or(|it| fit_to_lead(&it.status).is_ok()));
        let waits = step.voters().map(|id| {
            let matched = own.matched.get(&id).copied().unwrap_or(0);
            let (reached, before) = ((matched, sending(id).snapshot_bytes), self.waits.get(&id));
            let stands = before.filter(|it| reached <= it.reached && matched < own.last && others_may_elect);
            let waiting = |it: &Wait| Wait { reached: it.reached, waited: it.waited + step.elapsed };
            (id, stands.map_or(Wait { reached, waited: Duration::ZERO }, waiting))
        });
        self.waits = waits.collect();
        let waited = |id| self.waits.get(&id).map_or(Duration::ZERO, |wait| wait.waited);
        if decisions.ask.is_empty() && !step.is_majority(|id| waited(id) < timeouts.election) {
            decisions.ask = step.ask_voters(timeouts.ask_closely);
        }
        !step.is_majority(|id| {
            let drops_large = table.rows.get(&id).is_some_and(|row| row.drops_large());
            let in_flight = transfer_time(if drops_large { 0 } else { sending(id).largest_bytes });
            waited(id) < (timeouts.stuck + in_flight) * (1 << doublings)
        })
    }
}

/// Whether this member and the voters that answer it could form a working majority.
fn can_elect_this_member(step: &Step<'_>) -> bool {
    step.is_majority(|id| {
        let is_prompt = step.table.rows.get(&id).is_some_and(|row| row.silence(step.now) < step.timeouts.overdue);
        id == step.own.id || (is_prompt && step.table.answer(id).is_some_and(|it| fit_to_lead(&it.status).is_ok()))
    })
}
