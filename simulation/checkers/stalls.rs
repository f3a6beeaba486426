//! Once a stall of a majority's disks is noticed, it doesn't count against a lease.
//!
//! Leases end by the state's clock, as `deadlines` checks. So this checker compares that clock with
//! the time in which commits were possible. `leader_clock` checks that it runs at all other times.

use super::{
    Findings,
    commit_waits::{STEPS, waits},
    facts::{Facts, time},
    leases::{MS, at_fastest},
};
use crate::history::{Stamp, Time};

/// The longest round trip, and the time that the leader allows for an entry's bytes.
const ON_LINK: Time = 500 * MS;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let history = facts.history;
    for (&server, samples) in &history.replication {
        for wait in waits(samples).map(|places| &samples[places]) {
            let Some(first) = wait.iter().find(|sample| sample.disks_hang) else { continue };
            let noticed = first.at + history.election_timeout + STEPS + ON_LINK;
            let Some(last) = wait.last().filter(|last| last.at > noticed) else { continue };
            let is_own = |stamp: &&Stamp| (stamp.server, stamp.term) == (server, first.term) && stamp.clock_ms > 0;
            let before = history.stamps.iter().filter(is_own).rfind(|stamp| stamp.at <= noticed);
            let after = history.stamps.iter().filter(is_own).find(|stamp| stamp.at >= last.at);
            let Some((before, after)) = before.zip(after) else { continue };
            let counted = at_fastest(after.clock_ms.saturating_sub(before.clock_ms), history.drift_ppm_max);
            let allowed = (noticed - before.at) + (after.at - last.at);
            findings.judged("stalls");
            if counted > allowed {
                let stall = format!("the disks hung from {} to {}", time(first.at), time(last.at));
                let what =
                    format!("{stall}, and server {server} counted {} too much against leases", time(counted - allowed));
                findings.broken(after.at, what);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{hand::*, leader_clock};
    use super::check;
    use crate::history::*;

    /// Server 1 stamps entries at 1 s and at 10 s. The first waits until `committed_s`.
    fn stalled(committed_s: Time, counted_ms: u64) -> History {
        let sample = |at| {
            let disks_hang = (SECOND..committed_s * SECOND).contains(&at);
            Replication { at, last: u64::from(disks_hang), is_raft_leader: true, disks_hang, ..Replication::default() }
        };
        let samples = (0..60).map(|number| sample(number * SAMPLE_INTERVAL)).collect();
        let stamp = |at, clock_ms| Stamp { server: 1, term: 0, at, clock_ms };
        let stamps = vec![stamp(SECOND, 1), stamp(10 * SECOND, 1 + counted_ms)];
        History { stamps, replication: [(1, samples)].into(), election_timeout: 500 * MS, ..History::default() }
    }

    #[test]
    fn only_the_time_until_a_stall_is_noticed_counts() {
        accepts(check, &stalled(6, 5_400));
        rejects(check, &stalled(6, 5_600), "too much against leases");
        accepts(check, &stalled(2, 9_000));
    }

    #[test]
    fn the_clock_stands_still_no_longer_than_the_stall_allows() {
        accepts(leader_clock::check, &stalled(6, 3_600));
        rejects(leader_clock::check, &stalled(6, 3_400), "after one with 1 ms");
        rejects(leader_clock::check, &stalled(1, 8_900), "after one with 1 ms");
    }
}
