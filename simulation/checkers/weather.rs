//! Computes the periods in which faults slowed or stopped the cluster. Checkers extend their time
//! bounds by these periods.

use super::{commit_waits::allowed_stops, facts::Facts};
use crate::history::{SECOND, Time};

/// Maximum time between two entries that a working leader writes while sessions exist.
pub(super) const STAMPS: Time = SECOND;
/// Maximum time for which a member keeps waiting for an answer that was lost.
const LOSS_LASTS: Time = 2 * SECOND;

pub(super) struct Weather {
    /// Periods longer than `STAMPS` without an applied entry.
    idle: Vec<(Time, Time)>,
    /// Periods with delayed messages, each with the longest delay.
    late: Vec<(Time, Time, Time)>,
    /// Periods in which messages between servers got lost.
    lossy: Vec<(Time, Time)>,
    /// Periods in which a leader may have stopped its clock, because its commits stalled.
    stalled: Vec<(Time, Time)>,
}

impl Weather {
    pub(super) fn of(facts: &Facts<'_>) -> Self {
        let mut moments: Vec<Time> = facts.applications().map(|(_, at)| at).collect();
        moments.sort_unstable();
        moments.push(facts.history.end);
        let pairs = moments.windows(2).filter(|pair| pair[1].saturating_sub(pair[0]) > STAMPS);
        let idle = pairs.map(|pair| (pair[0], pair[1])).collect();
        let ends = facts.history.weather.iter().skip(1).map(|next| next.at).chain([facts.history.end]);
        let spans = facts.history.weather.iter().zip(ends);
        let late = spans.clone().filter(|(now, _)| now.late > 0).map(|(now, end)| (now.at, end, now.late)).collect();
        let lossy = spans.filter(|(now, _)| now.lossy).map(|(now, end)| (now.at, end.saturating_add(LOSS_LASTS)));
        let servers = facts.history.replication.keys();
        let mut stalled: Vec<_> = servers.flat_map(|server| allowed_stops(facts.history, *server)).collect();
        stalled.sort_unstable();
        Self { idle, late, lossy: joined(lossy), stalled: joined(stalled.into_iter()) }
    }

    /// Returns for how long between `from` and `to` a stall may have stopped the lease clock.
    pub(super) fn stalled(&self, from: Time, to: Time) -> Time {
        common(&self.stalled, from, to)
    }

    pub(super) fn is_lossy(&self, from: Time, to: Time) -> bool {
        common(&self.lossy, from, to) > 0
    }

    /// Returns for how long between `from` and `to` the cluster was applying no entries.
    pub(super) fn idle(&self, from: Time, to: Time) -> Time {
        common(&self.idle, from, to)
    }

    /// Returns the delay that faults may have added in this interval: twice the longest message
    /// delay, plus the time during which messages were being lost.
    pub(super) fn delay(&self, from: Time, to: Time) -> Time {
        let late = self.late.iter().filter(|(begin, end, _)| *begin < to && *end > from);
        2 * late.map(|(.., late)| *late).max().unwrap_or_default() + common(&self.lossy, from, to)
    }
}

/// Merges overlapping spans, which must be in order of their starts.
pub(super) fn joined(spans: impl Iterator<Item = (Time, Time)>) -> Vec<(Time, Time)> {
    let mut joined: Vec<(Time, Time)> = Vec::new();
    for (begin, end) in spans {
        match joined.last_mut() {
            Some(last) if begin <= last.1 => last.1 = last.1.max(end),
            _ => joined.push((begin, end)),
        }
    }
    joined
}

/// Returns the time that spans without overlaps have in common with an interval.
pub(super) fn common(spans: &[(Time, Time)], from: Time, to: Time) -> Time {
    spans.iter().map(|(begin, end)| (*end).min(to).saturating_sub((*begin).max(from))).sum()
}
