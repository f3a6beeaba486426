//! Finds the periods in which no leader could expire a lease: no server led, or the leader was
//! paused, or its commits stalled. A former leader's troubles don't count.

use super::commit_waits::allowed_stops;
use crate::history::{Condition, History, Machine, Server, Time};

type Spans = Vec<(Time, Time)>;

/// Returns the periods in which the state's clock may stand still, in order.
pub(super) fn of_clock(history: &History) -> Spans {
    without_leader(history, |server| clock_stops(history, server))
}

/// Returns the periods in which the leader may write no entry, in order. Its clock runs while it
/// applies a backlog, but it can't know the next deadline yet.
pub(super) fn of_entries(history: &History) -> Spans {
    without_leader(history, |server| [clock_stops(history, server), backlogs(history, server)].concat())
}

/// Returns the periods in which no server led, or the newest leader was hindered.
fn without_leader(history: &History, hindered: impl Fn(Server) -> Spans) -> Spans {
    if history.leaders.is_empty() {
        return Vec::new();
    }
    let working = history.leaders.iter().flat_map(|led| {
        let successors = history.leaders.iter().filter(|next| next.term > led.term);
        outside(hindered(led.server), led.from, successors.map(|next| next.from).fold(led.until, Time::min))
    });
    outside(working.collect(), 0, history.end)
}

fn clock_stops(history: &History, server: Server) -> Spans {
    let machine = Machine::Server(server);
    let changes = history.conditions.iter().filter(|changed| changed.now.subject().0 == [machine; 2]);
    let ends = changes.clone().skip(1).map(|next| next.at).chain([history.end]);
    let pauses = changes.zip(ends).filter(|(changed, _)| changed.now == Condition::Paused(machine));
    pauses.map(|(changed, end)| (changed.at, end)).chain(allowed_stops(history, server)).collect()
}

/// Returns the periods between two samples in which a server didn't finish applying its commits.
fn backlogs(history: &History, server: Server) -> Spans {
    let applied = Vec::from_iter(history.applied.iter().filter(|applied| applied.server == server));
    let index_at = |at| applied[..applied.partition_point(|it| it.at <= at)].last().map_or(0, |it| it.index);
    let pairs = history.replication.get(&server).into_iter().flat_map(|samples| samples.windows(2));
    pairs.filter(|pair| index_at(pair[1].at) < pair[0].committed).map(|pair| (pair[0].at, pair[1].at)).collect()
}

/// Returns the parts of an interval that no span covers, in order.
fn outside(mut spans: Spans, mut from: Time, to: Time) -> Spans {
    spans.sort_unstable();
    let mut parts = Vec::new();
    for (begin, end) in spans.into_iter().chain([(to, to)]) {
        if from < begin.min(to) {
            parts.push((from, begin.min(to)));
        }
        from = from.max(end);
    }
    parts
}
