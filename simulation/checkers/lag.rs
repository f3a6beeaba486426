//! A healthy follower stays within a few syncs of its leader, however many entries there are.
//!
//! The promise applies once the follower has caught up, and until a fault other than slowness
//! strikes it, the leader or their link.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Findings,
    facts::{Facts, time},
    weather::{Weather, common, joined},
};
use crate::history::{Follower, History, MS, Machine, SECOND, Server, Time};

/// The time for an entry and its answer without faults, and with a full pipeline.
const SLACK: Time = 400 * MS;
/// The time in which a leader replaces a stream that a fault has left hanging.
const SETTLES: Time = 3 * SECOND;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let weather = Weather::of(facts);
    for (&leader, samples) in &facts.history.replication {
        for of_term in samples.chunk_by(|one, next| one.term == next.term) {
            let mut caught_up = BTreeSet::new();
            for sample in of_term {
                caught_up.retain(|id| sample.healthy.iter().any(|follower| follower.id == *id));
                for &Follower { id, synced } in &sample.healthy {
                    // The leader has had the follower's next entry at least since then.
                    let since =
                        of_term.iter().find(|then| then.last > synced).map_or(sample.at, |then| then.at.min(sample.at));
                    let settled = since.saturating_sub(SETTLES);
                    let is_excused = || {
                        weather.is_lossy(settled, sample.at)
                            || was_struck(facts.history, [leader, id], settled, sample.at)
                    };
                    findings.judged_if("lag", synced < sample.last && caught_up.contains(&id) && !is_excused());
                    if sample.at - since <= SLACK {
                        // The entries in the term's first sample may be of any age.
                        caught_up.extend((synced >= of_term[0].last).then_some(id));
                    } else if sample.at - since
                        > SLACK
                            + 2 * weather.delay(settled, sample.at)
                            + sending_time(facts.history, (leader, id), since, sample.at)
                        && caught_up.remove(&id)
                        && !is_excused()
                    {
                        let lag = format!("{} entries and {}", sample.last - synced, time(sample.at - since));
                        findings
                            .broken(sample.at, format!("server {id} is healthy, but {lag} behind its leader {leader}"));
                    }
                }
            }
        }
    }
}

/// Returns for how long in this interval a link used all of its bandwidth.
fn sending_time(history: &History, link: (Server, Server), from: Time, to: Time) -> Time {
    common(&joined(history.full_links.get(&link).into_iter().flatten().copied()), from, to)
}

/// Whether one of two servers was down or paused in this interval, or their link was cut.
fn was_struck(history: &History, pair: [Server; 2], from: Time, to: Time) -> bool {
    let pair = pair.map(Machine::Server);
    let mut struck = BTreeMap::new();
    for changed in history.conditions.iter().take_while(|changed| changed.at <= to) {
        let (ends, is_broken) = changed.now.subject();
        if ends.iter().all(|end| pair.contains(end)) && (is_broken || changed.at < from) {
            struck.insert(ends, is_broken);
        }
    }
    struck.into_values().any(|is_broken| is_broken)
}

#[cfg(test)]
mod tests {
    use super::{super::hand::*, check};
    use crate::history::*;

    /// The leader appends 100 entries between two samples, and a follower's syncs take 100 ms.
    fn replicated(synced: impl Fn(u64) -> u64) -> History {
        let sample = |number: u64| {
            let healthy = vec![Follower { id: 2, synced: synced(number * 100) }];
            Replication { at: number * SAMPLE_INTERVAL, last: number * 100, healthy, ..Replication::default() }
        };
        let weather = vec![Weather { at: 0, late: 100 * MS, lossy: false }];
        History {
            replication: [(1, (0..20).map(sample).collect())].into(),
            weather,
            end: 4 * SECOND,
            ..History::default()
        }
    }

    #[test]
    fn a_follower_may_trail_but_not_fall_ever_further_behind() {
        accepts(check, &replicated(|last| last.saturating_sub(300)));
        rejects(check, &replicated(|last| last / 2), "behind its leader");
    }

    #[test]
    fn a_backlog_from_before_the_term_counts_only_once_the_follower_has_caught_up() {
        let without_first_samples = |synced: fn(u64) -> u64| {
            let mut history = replicated(synced);
            history.replication.values_mut().for_each(|samples| drop(samples.drain(..5)));
            history
        };
        accepts(check, &without_first_samples(|last| last / 5));
        rejects(check, &without_first_samples(|last| last.min(600)), "behind its leader");
    }

    #[test]
    fn a_follower_may_trail_for_as_long_as_its_link_is_full() {
        let full =
            |to, until| History { full_links: [((1, to), vec![(0, until)])].into(), ..replicated(|last| last / 2) };
        accepts(check, &full(2, 4 * SECOND));
        rejects(check, &full(2, SECOND), "behind its leader");
        rejects(check, &full(3, 4 * SECOND), "behind its leader");
    }

    #[test]
    fn only_a_cut_of_the_followers_own_link_excuses_it() {
        let cut = |to| {
            let conditions = vec![Changed { at: SECOND, now: Condition::Cut(Machine::Server(1), Machine::Server(to)) }];
            History { conditions, ..replicated(|last| last / 2) }
        };
        accepts(check, &cut(2));
        rejects(check, &cut(3), "behind its leader");
    }
}
