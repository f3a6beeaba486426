//! The members' states over time, as this member saw them, and the changes of leader.

use std::collections::{BTreeMap, VecDeque};

use ringfence_proto::{
    peer::{Motive, Report, Takeover, TakeoverReason},
    v1::MemberStatus,
};

/// Maximum number of state changes kept per member. The same limit applies to the events of all
/// members together. It is enough for one change a minute for a day.
const CHANGES_MAX: usize = 1440;
const TAKEOVERS_MAX: usize = 100;
/// A member that has never answered counts as down only after this long, since members start one
/// after another.
const START_GRACE_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    Leads,
    /// The member answers, and isn't the leader.
    Up,
    /// The member announced a clean shutdown.
    Stopped,
    /// The member doesn't answer, and didn't announce a shutdown.
    Down,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// The member stopped answering.
    Down,
    /// The member shut down cleanly.
    Stopped,
    /// The member answers again.
    Up,
    /// The member was restarted. The field is its new version, if the version has changed.
    Restarted(Option<String>),
    Added,
    Removed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberEvent {
    /// When the change happened, by the recording member's wall clock.
    pub wall_ms: u64,
    pub node: u64,
    pub change: MemberChange,
}

/// One member's history.
#[derive(Clone, Debug, Default)]
pub struct MemberRecord {
    /// The member's states, oldest first, each with the wall time at which it began.
    pub states: VecDeque<(u64, MemberState)>,
    /// The member's newest status. If the member doesn't answer, the status says why.
    pub status: MemberStatus,
    /// The size of the member's disk, if the member reports it.
    pub disk_total_bytes: Option<u64>,
    /// The 99th percentile of the member's log sync time, in the last interval that had any syncs.
    pub sync_p99_ms: Option<f64>,
    listed_wall_ms: u64,
    last_answer: Option<Answer>,
    /// The id of the member's most recent process that announced a shutdown.
    stopped_process: Option<u64>,
}

#[derive(Clone, Debug)]
struct Answer {
    wall_ms: u64,
    /// Identifies the process that answered. `None` for older versions, which don't report it.
    process: Option<u64>,
    uptime_ms: u64,
    version: String,
}

impl MemberRecord {
    pub fn state(&self) -> Option<MemberState> {
        self.states.back().map(|(_, state)| *state)
    }

    fn is_up(&self) -> bool {
        matches!(self.state(), Some(MemberState::Leads | MemberState::Up))
    }

    fn enter(&mut self, wall_ms: u64, state: MemberState) {
        if self.state() != Some(state) {
            let wall_ms = self.states.back().map_or(wall_ms, |(last_ms, _)| wall_ms.max(*last_ms));
            push(&mut self.states, (wall_ms, state));
        }
    }

    fn answered(&mut self, mut answer: Answer, state: MemberState) -> Option<MemberChange> {
        let (wall_ms, last) = (answer.wall_ms, self.last_answer.take());
        let restarted = last.as_ref().filter(|last| match last.process.zip(answer.process) {
            Some((before, now)) => before != now,
            None => answer.uptime_ms < last.uptime_ms,
        });
        let is_new_process = answer.process.map_or(restarted.is_some(), |now| Some(now) != self.stopped_process);
        if self.state() == Some(MemberState::Stopped) && !is_new_process {
            // A stopping member still answers, so don't count it as up again.
            self.last_answer = last;
            return None;
        }
        let change = if let Some(last) = restarted {
            if self.is_up() {
                // The member crashed and came back between two polls.
                self.enter(wall_ms.saturating_sub(answer.uptime_ms), MemberState::Down);
            }
            Some(MemberChange::Restarted((last.version != answer.version).then(|| answer.version.clone())))
        } else {
            answer.process = answer.process.or(last.and_then(|last| last.process));
            (self.state().is_some() && !self.is_up()).then_some(MemberChange::Up)
        };
        self.last_answer = Some(answer);
        self.enter(wall_ms, state);
        change
    }
}

/// The history of the cluster's members. Reading it needs no permission, just like reading the
/// members' status.
#[derive(Clone, Debug, Default)]
pub struct Roster {
    /// The current members by node id.
    pub members: BTreeMap<u64, MemberRecord>,
    /// The members' changes, oldest first.
    pub events: VecDeque<MemberEvent>,
    /// The changes of leader by term.
    pub takeovers: BTreeMap<u64, Takeover>,
}

impl Roster {
    /// Sets the list of members, and records additions and removals as events if `is_news` is true.
    /// Pass false while this member is still replaying old log entries.
    pub(super) fn list(&mut self, wall_ms: u64, ids: &[u64], is_news: bool) {
        let removed = self.members.keys().filter(|id| !ids.contains(id)).map(|id| (*id, MemberChange::Removed));
        let added = ids.iter().filter(|id| !self.members.contains_key(id)).map(|id| (*id, MemberChange::Added));
        for (node, change) in removed.chain(added).filter(|_| is_news) {
            push(&mut self.events, MemberEvent { wall_ms, node, change });
        }
        self.members.retain(|id, _| ids.contains(id));
        for id in ids {
            self.members.entry(*id).or_insert_with(|| MemberRecord { listed_wall_ms: wall_ms, ..Default::default() });
        }
    }

    /// Records the result of polling a member.
    pub(super) fn observe(&mut self, wall_ms: u64, node: u64, status: MemberStatus, report: Option<&Report>) {
        let Some(member) = self.members.get_mut(&node) else { return };
        if status.reachable {
            let process = report.map(|report| report.started_wall_ms);
            let answer = Answer { wall_ms, process, uptime_ms: status.uptime_ms, version: status.version.clone() };
            let state = if status.leader == node { MemberState::Leads } else { MemberState::Up };
            if let Some(change) = member.answered(answer, state) {
                push(&mut self.events, MemberEvent { wall_ms, node, change });
            }
            member.disk_total_bytes = report.map(|report| report.disk_total_bytes).filter(|bytes| *bytes > 0);
        } else if member.is_up() {
            // If `node` is a leader that failed, take the time of the failure from its successor's
            // report, which is more exact than this poll.
            let seen_ms = member.last_answer.as_ref().map_or(0, |answer| answer.wall_ms);
            let lost = self.takeovers.values().next_back().filter(|takeover| {
                takeover.previous == node && takeover.reason() == TakeoverReason::Lost && takeover.wall_ms > seen_ms
            });
            let lost_ms = lost.map(|takeover| takeover.wall_ms.saturating_sub(takeover.pause_ms.unwrap_or(0)));
            let wall_ms = lost_ms.unwrap_or(wall_ms).min(wall_ms);
            member.enter(wall_ms, MemberState::Down);
            push(&mut self.events, MemberEvent { wall_ms, node, change: MemberChange::Down });
        } else if member.state().is_none() && wall_ms >= member.listed_wall_ms + START_GRACE_MS {
            member.enter(member.listed_wall_ms, MemberState::Down);
        }
        member.status = status;
    }

    /// Records that a member's process announced its stop.
    pub(super) fn stopped(&mut self, wall_ms: u64, node: u64, process: u64) {
        let Some(member) = self.members.get_mut(&node) else { return };
        if member.stopped_process.replace(process) != Some(process) {
            member.enter(wall_ms, MemberState::Stopped);
            push(&mut self.events, MemberEvent { wall_ms, node, change: MemberChange::Stopped });
        }
    }

    /// Adds this member's motive to the change of leader that ended its `term`.
    pub(super) fn gave_way(&mut self, term: u64, motive: Motive) {
        if let Some((_, next)) = self.takeovers.range_mut(term.saturating_add(1)..).next() {
            next.set_motive(motive);
        }
    }

    /// Adds a change of leader. If the term already has a record without a reason, a record with a
    /// reason replaces it.
    pub(super) fn took_over(&mut self, takeover: Takeover) {
        let known = self.takeovers.entry(takeover.term).or_insert(takeover);
        let motive = known.motive.max(takeover.motive);
        if known.reason() == TakeoverReason::Unknown && takeover.reason() != TakeoverReason::Unknown {
            *known = takeover;
        }
        known.motive = motive;
        if self.takeovers.len() > TAKEOVERS_MAX {
            self.takeovers.pop_first();
        }
    }
}

fn push<T>(changes: &mut VecDeque<T>, change: T) {
    if changes.len() == CHANGES_MAX {
        changes.pop_front();
    }
    changes.push_back(change);
}
