//! Two members that both report ready never have diverging histories for longer than two seconds.
//! Also, a second cluster never follows a leader of the first cluster. Both guarantees hold even if
//! a disk loses synced data.
//!
//! A member that only lags behind doesn't count as diverging. Slow links and lost messages extend
//! the two seconds, since members detect divergence by exchanging their state hashes.

use std::collections::BTreeMap;

use super::{
    Findings,
    facts::{Facts, time},
    weather::Weather,
};
use crate::history::{History, Server, Time};

/// The promised two seconds, plus the interval at which a server's readiness is sampled.
const DIFFERENT_MAX: Time = 2_200_000_000;

/// An applied index, and the state's hash at that index.
type Point = (u64, u64);

enum Event {
    Reached(Point),
    Ready(bool),
    End,
}

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let history = facts.history;
    for health in &history.health {
        let has_twin = history.faults.iter().any(|fault| fault.kind == "twin" && fault.at <= health.at);
        findings.judged_if("agreement: second cluster", has_twin);
        if let Some(leader) = health.follows_foreign {
            let what = format!("server {} belongs to a second cluster, and follows server {leader}", health.server);
            findings.broken(health.at, what);
        }
    }
    let Some(lineage) = Lineage::of(history) else { return };
    let weather = Weather::of(facts);
    let mut servers: BTreeMap<Server, (Option<Point>, bool)> = BTreeMap::new();
    // Maps each pair of ready servers with different histories to the time at which they began to
    // differ, or to `None` once the pair is reported.
    let mut differing: BTreeMap<(Server, Server), Option<Time>> = BTreeMap::new();
    for (at, server, event) in events(history) {
        for ((one, other), since) in &mut differing {
            if let Some(from) = since.take_if(|from| at - *from > DIFFERENT_MAX + weather.delay(*from, at)) {
                let what = format!("servers {one} and {other} are both ready, and differ since {}", time(from));
                findings.broken(from + DIFFERENT_MAX, what);
            }
        }
        match event {
            Event::Reached(point) => servers.entry(server).or_default().0 = Some(point),
            Event::Ready(is_ready) => servers.entry(server).or_default().1 = is_ready,
            Event::End => return,
        }
        let serves = |(point, is_ready): &(Option<Point>, bool)| point.filter(|_| *is_ready);
        for (&other, theirs) in servers.iter().filter(|(other, _)| **other != server) {
            let pair = (server.min(other), server.max(other));
            findings.judged_if("agreement: after a fork", serves(&servers[&server]).and(serves(theirs)).is_some());
            match serves(&servers[&server]).zip(serves(theirs)) {
                Some((own, theirs)) if lineage.differ(own, theirs) => _ = differing.entry(pair).or_insert(Some(at)),
                _ => _ = differing.remove(&pair),
            }
        }
    }
}

fn events(history: &History) -> Vec<(Time, Server, Event)> {
    let applied = history.applied.iter().map(|one| (one.at, one.server, Event::Reached((one.index, one.hash))));
    let health = history.health.iter().map(|one| (one.at, one.server, Event::Ready(one.is_ready)));
    let mut events: Vec<_> = applied.chain(health).chain([(history.end, 0, Event::End)]).collect();
    events.sort_by_key(|(at, ..)| *at);
    events
}

/// Maps each point to its parent: the point that the same replica had reached one entry earlier.
struct Lineage(BTreeMap<Point, Point>);

impl Lineage {
    /// Builds the lineage. Returns `None` if all replicas had the same hash at each index.
    fn of(history: &History) -> Option<Self> {
        let (mut hashes, mut lives, mut parents) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let mut has_forked = false;
        for applied in &history.applied {
            let point = (applied.index, applied.hash);
            has_forked |= *hashes.entry(applied.index).or_insert(applied.hash) != applied.hash;
            let before = lives.insert((applied.server, applied.life), point);
            if let Some(before) = before.filter(|before| !applied.installed && before.0 < applied.index) {
                parents.entry(point).or_insert(before);
            }
            // A misapplied entry replaces the state at one index, so both states share a parent.
            let replaced = before.filter(|before| before.0 == applied.index);
            if let Some(parent) = replaced.and_then(|replaced| parents.get(&replaced).copied()) {
                parents.entry(point).or_insert(parent);
            }
        }
        has_forked.then_some(Self(parents))
    }

    /// Returns true if neither point is an ancestor of the other, so that the histories have
    /// forked.
    fn differ(&self, one: Point, other: Point) -> bool {
        let (earlier, mut later) = (one.min(other), one.max(other));
        while later.0 > earlier.0 {
            // A point without a parent was installed, and can't be traced to the earlier point.
            let Some(parent) = self.0.get(&later) else { return true };
            later = *parent;
        }
        later != earlier
    }
}

#[cfg(test)]
mod tests {
    use super::{super::hand::*, check};
    use crate::history::*;

    /// Builds a history in which server 1 applies entries with the hashes `first`, and server 2
    /// with the hashes `second`, at one entry per second. Server 1 is always ready. Server 2 is
    /// ready for the first `ready_until` seconds.
    fn members(first: &[u64], second: &[u64], ready_until: u64) -> History {
        let mut history = History { end: 20 * SECOND, ..calls(Vec::new()) };
        for (server, hashes) in [(1, first), (2, second), (3, &[7, 8, 9])] {
            history.applied.extend((1..).zip(hashes).map(|(index, &hash)| Applied {
                server,
                life: 1,
                at: index * SECOND,
                index,
                hash,
                revision: index,
                installed: false,
            }));
        }
        let health = |at, server, is_ready| Health { at, server, is_ready, ..Health::default() };
        history.health = vec![health(0, 1, true), health(0, 2, true), health(ready_until * SECOND, 2, false)];
        history
    }

    #[test]
    fn a_member_that_is_behind_is_accepted() {
        accepts(check, &members(&[7, 8, 5, 6], &[7, 8], 20));
    }

    #[test]
    fn a_member_that_differs_must_become_unready_in_time() {
        accepts(check, &members(&[7, 8, 9], &[7, 4, 5], 4));
        rejects(check, &members(&[7, 8, 9], &[7, 4, 5], 5), "differ since 2.000000 s");
    }

    #[test]
    fn members_differ_although_they_are_at_different_indexes() {
        rejects(check, &members(&[7, 8, 9, 10], &[7, 4], 20), "servers 1 and 2");
    }

    #[test]
    fn a_member_differs_from_a_misapplied_state_only_once_it_has_reached_that_index() {
        let misapplied = |second: &[u64]| {
            let mut history = members(&[7, 8], second, 20);
            let wrong = Applied { at: 3 * SECOND, hash: 4, installed: true, ..history.applied[1] };
            history.applied.push(wrong);
            history
        };
        accepts(check, &misapplied(&[7]));
        rejects(check, &misapplied(&[7, 8]), "servers 1 and 2");
    }

    #[test]
    fn a_second_cluster_that_follows_the_first_is_rejected() {
        let health = vec![Health { at: 5, server: 2, follows_foreign: Some(1), ..Health::default() }];
        rejects(check, &History { health, ..calls(Vec::new()) }, "follows server 1");
    }
}
