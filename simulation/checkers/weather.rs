//! Computes the periods in which faults slowed or stopped the cluster. Checkers extend their time
//! bounds by these periods.

use super::{facts::Facts, obstacles};
use crate::history::{SECOND, Time};

/// Maximum time between two entries that a working leader writes while sessions exist.
pub(super) const STAMPS: Time = SECOND;
/// Maximum time for which a member keeps waiting for an answer that was lost.
const LOSS_LASTS: Time = 2 * SECOND;

pub(super) struct Weather {
    /// Periods longer than `STAMPS` without an applied entry, as far as an obstacle explains them.
    idle: Vec<(Time, Time)>,
    /// Periods with delayed messages, each with the longest delay.
    late: Vec<(Time, Time, Time)>,
    /// Periods in which messages between servers got lost.
    lossy: Vec<(Time, Time)>,
    /// Periods in which the state's clock may have stood still.
    stopped: Vec<(Time, Time)>,
}

impl Weather {
    pub(super) fn of(facts: &Facts<'_>) -> Self {
        let ends = facts.history.weather.iter().skip(1).map(|next| next.at).chain([facts.history.end]);
        let spans = facts.history.weather.iter().zip(ends);
        let late = spans.clone().filter(|(now, _)| now.late > 0).map(|(now, end)| (now.at, end, now.late)).collect();
        let lossy = spans.filter(|(now, _)| now.lossy).map(|(now, end)| (now.at, end.saturating_add(LOSS_LASTS)));
        Self { idle: idle(facts), late, lossy: joined(lossy), stopped: obstacles::of_clock(facts.history) }
    }

    /// Returns for how long between `from` and `to` obstacles may have prolonged a lease.
    pub(super) fn hindered(&self, from: Time, to: Time) -> Time {
        common(&self.stopped, from, to).max(self.idle(from, to))
    }

    pub(super) fn is_lossy(&self, from: Time, to: Time) -> bool {
        common(&self.lossy, from, to) > 0
    }

    /// Returns for how long between `from` and `to` the cluster could apply no entries.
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

fn idle(facts: &Facts<'_>) -> Vec<(Time, Time)> {
    let history = facts.history;
    let mut moments: Vec<Time> = facts.applications().map(|(_, at)| at).collect();
    moments.sort_unstable();
    moments.push(history.end);
    let gaps = moments.windows(2).map(|pair| (pair[0], pair[1])).filter(|(from, to)| from + STAMPS < *to);
    if history.replication.is_empty() {
        // Real processes give no samples, so a gap is the only sign of an obstacle.
        return gaps.collect();
    }
    // An obstacle also costs the time since the last committed timestamp, and the time in which a
    // leader takes over.
    let widen = |(from, to): (Time, Time)| (from.saturating_sub(STAMPS + history.election_timeout), to + STAMPS);
    let obstacles = joined(obstacles::of_entries(history).into_iter().map(widen));
    let overlaps = gaps.flat_map(|(from, to)| obstacles.iter().map(move |it| (it.0.max(from), it.1.min(to))));
    overlaps.filter(|(from, to)| from < to).collect()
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
