//! Decides whether the leader hands over to another voter.
//!
//! A leader hands over to any voter that is fit if its disk is full or stalls alone, or if it can't
//! mend its log. Otherwise the best leader is the voter that can serve the most members, and among
//! those the one with the highest `leader_priority`. One order covers both wishes, so they can't
//! undo each other.
//!
//! A member can be served if it and the leader can call each other, with large messages too. Raft
//! needs only the leader's calls, but followers forward writes and reads over connections of their
//! own. A member that doesn't answer the leader counts for no voter, because it may be down.
//!
//! The leader decides, because it outlives a candidate that keeps crashing.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use ringfence_proto::{peer::Motive, v1::MemberStatus};

use super::step::{Decisions, Step, fit_to_lead};
use crate::leadership::table::Answer;

/// After this many doublings, a preferred voter waits for about 40 minutes.
const DOUBLINGS_MAX: u32 = 8;

/// A voter that would be the better leader. The greatest is the best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    served: usize,
    priority: u32,
    id: u64,
    /// Identifies the voter's process, so that a restart begins its wait anew.
    start: u64,
    motive: Motive,
}

#[derive(Default)]
pub(super) struct Handover {
    /// For how long each candidate has been one.
    candidates: BTreeMap<Candidate, Duration>,
    /// The number of hand-overs to each voter for each motive, and the time of the last.
    handed: BTreeMap<(u64, Motive), (u32, Instant)>,
    /// The time until a leader with a bad disk tries again.
    pause: Duration,
    /// Two samples of the commit index, and the age of the second. A voter keeps up if it has
    /// applied the first.
    committed: (u64, u64, Duration),
}

impl Handover {
    pub(super) fn step(&mut self, step: &Step<'_>, decisions: &mut Decisions) {
        let Step { now, elapsed, own, table, timeouts, .. } = *step;
        self.pause = self.pause.saturating_sub(elapsed);
        self.committed.2 += elapsed;
        if self.committed.2 >= timeouts.ask_calmly * 2 {
            self.committed = (self.committed.1, own.committed, Duration::ZERO);
        }
        let before = std::mem::take(&mut self.candidates);
        if !step.leads() {
            return;
        }
        if let Some(motive) = own.disk.forbids_leading() {
            // A stalled member blocks on saving the next vote, so its callers get their answers
            // first. It has stopped proposing already.
            if motive == Motive::DiskStalls && own.applied < own.last {
                decisions.next = Some(Duration::ZERO);
            } else if self.pause.is_zero() {
                (decisions.hands_over, self.pause) = (Some((motive, 0)), timeouts.tick);
            }
            return;
        }
        let candidates = table.answers().filter_map(|(id, answer)| self.candidate(step, id, answer));
        self.candidates =
            candidates.map(|it| (it, before.get(&it).map_or(Duration::ZERO, |age| *age + elapsed))).collect();
        self.handed.retain(|_, (_, last)| now - *last < timeouts.forgiven);
        let times = |it: &Candidate| self.handed.get(&(it.id, it.motive)).map_or(0, |(times, _)| *times);
        let due = self.candidates.iter().rfind(|(it, age)| {
            let patience = match it.motive {
                Motive::Preferred => timeouts.preferred,
                _ if table.answers().any(|(_, other)| drops_large(&other.status, own.id)) => timeouts.drops_large,
                _ => timeouts.better_linked,
            };
            **age >= patience * (1 << times(it))
        });
        if let Some((best, _)) = due {
            decisions.hands_over = Some((best.motive, best.id));
            self.handed.insert((best.id, best.motive), ((times(best) + 1).min(DOUBLINGS_MAX), now));
            self.candidates.clear();
        }
    }

    fn candidate(&self, step: &Step<'_>, id: u64, answer: &Answer) -> Option<Candidate> {
        let (Step { own, table, .. }, Answer { status, priority, start, .. }) = (*step, answer);
        let working = || table.answers().filter(|(_, other)| other.status.waits_for.is_empty());
        let calls = |from: &MemberStatus, to: u64| !from.unreached.contains(&to) && !drops_large(from, to);
        let is_linked_to_leader = |id: u64, status: &MemberStatus| {
            calls(status, own.id) && table.rows.get(&id).is_some_and(|row| !row.drops_large())
        };
        let served_now = 1 + working().filter(|(other, it)| is_linked_to_leader(*other, &it.status)).count();
        let linked = working().filter(|(other, it)| calls(&it.status, id) && calls(status, *other));
        let served: Vec<_> =
            linked.map(|(other, _)| other).chain(is_linked_to_leader(id, status).then_some(own.id)).collect();
        let is_well = status.not_ready.is_empty() && status.applied_index >= self.committed.0;
        let motive = match served.len() {
            count if count > served_now => Motive::BetterLinked,
            count if count == served_now && *priority > own.priority && is_well => Motive::Preferred,
            _ => return None,
        };
        let can_lead = step.voters().any(|voter| voter == id)
            && fit_to_lead(status).is_ok()
            && step.is_majority(|voter| served.contains(&voter));
        can_lead.then_some(Candidate { served: served.len(), priority: *priority, id, start: *start, motive })
    }
}

fn drops_large(from: &MemberStatus, to: u64) -> bool {
    from.links.iter().any(|link| link.to == to && link.drops_large)
}
