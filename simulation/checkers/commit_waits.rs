//! Finds the periods in which a leader waited for a commit, or doubted its majority.

use std::ops::Range;

use crate::history::{History, Led, MS, Replication, SAMPLE_INTERVAL, Server, Time};

/// Beyond the election timeout: two steps of the leader's policy, and a reading of its clock.
pub(super) const STEPS: Time = 300 * MS;

/// After a doubt about its majority, a leader's clock may stand still for this long.
const GRACE: Time = 250 * MS;

/// Returns the first period of each term. A later one follows a mere doubt.
pub(super) fn elections(history: &History) -> impl Iterator<Item = &Led> {
    history.leaders.iter().filter(|led| !history.leaders.iter().any(|it| it.term == led.term && it.from < led.from))
}

/// Returns the runs of samples in which a leader waits for the same commit.
pub(super) fn waits(samples: &[Replication]) -> impl Iterator<Item = Range<usize>> {
    let awaited = |it: &Replication| (it.is_raft_leader && it.last > it.committed).then_some((it.term, it.committed));
    let mut end = 0;
    samples.chunk_by(move |one, next| awaited(one) == awaited(next)).filter_map(move |run| {
        end += run.len();
        awaited(&run[0]).map(|_| end - run.len()..end)
    })
}

/// Returns the periods in which this server doubted its majority, and then led the same term again.
pub(super) fn doubts(history: &History, server: Server) -> impl Iterator<Item = (Time, Time)> {
    let led = history.leaders.iter().filter(move |led| led.server == server);
    let returns = led.clone().zip(led.skip(1)).filter(|(before, after)| before.term == after.term);
    returns.map(|(before, after)| (before.until, after.from))
}

/// Returns the periods in which this server may have stopped its clock, in order of their starts.
pub(super) fn allowed_stops(history: &History, server: Server) -> impl Iterator<Item = (Time, Time)> {
    let doubts = doubts(history, server).map(|(from, to)| (from, to + GRACE));
    let mut stops = Vec::from_iter(doubts.chain(stalls(history, server)));
    stops.sort_unstable();
    stops.into_iter()
}

/// Returns the periods from an election timeout after an entry began to wait, until an election
/// timeout after its commit.
fn stalls(history: &History, server: Server) -> impl Iterator<Item = (Time, Time)> {
    let samples = history.replication.get(&server).map_or(&[][..], Vec::as_slice);
    let at = move |place: usize| samples.get(place).map_or(history.end, |sample| sample.at);
    // Count samples instead of time, because a pause of the server prolongs its recovery.
    let recovery = (history.election_timeout + STEPS).div_ceil(SAMPLE_INTERVAL) as usize;
    waits(samples).filter_map(move |wait| {
        let overdue = at(wait.start.saturating_sub(1)) + history.election_timeout;
        (overdue <= at(wait.end)).then(|| (overdue, at(wait.end + recovery)))
    })
}
