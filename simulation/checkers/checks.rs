//! Lists all checks, and finds those that judged nothing in a long run, and so couldn't fail. A
//! check is a checker, or an independent part of one.

use std::collections::BTreeMap;

use crate::schedule::{Pattern, Profile};

/// A shorter run may leave any check idle.
const LONG_RUN: usize = 200;

/// The seeds that can give a check its cases.
#[derive(Clone, Copy)]
enum Seeds {
    /// The guarantees cover their faults.
    Covered,
    /// They also run the usual workload.
    Usual,
    Of(Profile),
}

impl Seeds {
    fn include(self, profile: Profile) -> bool {
        use Profile::{Fleet, Hiccups, Lies, Redis, Sets, ZooKeeper};
        match self {
            Self::Covered => profile != Lies,
            Self::Usual => !matches!(profile, Hiccups | Lies | ZooKeeper | Redis | Sets | Fleet(_)),
            Self::Of(only) => profile == only,
        }
    }
}

/// A run with this many such seeds must exercise these checks. Rare cases need more seeds, so that
/// no run fails by chance.
const CHECKS: &[(usize, Seeds, &[&str])] = &[
    (
        100,
        Seeds::Usual,
        &[
            "deadlines: never early",
            "dismissals",
            "durability: writes",
            "elections",
            "fenced_register: register",
            "fenced_register: transactions",
            "leader_clock: due entries",
            "leases: never early",
            "leases: never late",
            "leases: never late under the last leader",
            "linearizable_keys",
            "linearizable_locks",
            "lock_history",
            "looks",
            "one_effect: puts",
            "queue_order: released",
            "queue_order: turns",
            "queue_order: withdrawn",
            "reads: contents",
            "retries: first answer",
            "retries: one effect",
            "revision_order: linearizable reads",
            "revision_order: stale reads",
            "revision_order: writes",
            "told_in_time: watchers",
            "tokens: clients",
            "tokens: log",
        ],
    ),
    (
        100,
        Seeds::Covered,
        &[
            "alarms",
            "deadlines: never late",
            "deadlines: renewals",
            "deadlines: whole TTL",
            "durability: final state",
            "lag",
            "leader_clock: never fast",
            "leader_clock: never slow",
            "leader_clock: new leaders",
            "levels: order",
            "levels: voters",
            "majorities: reads",
            "one_owner: log",
            "progress",
            "raft: one leader",
            "replicas: order",
            "replicas: states",
            "revision_order: no gaps",
            "session_ends",
            "stamps",
            "trust",
        ],
    ),
    (
        45,
        Seeds::Of(Profile::Default),
        &[
            "majorities: commits",
            "numbered_names: answers",
            "numbered_names: order",
            "one_effect: deletions",
            "one_owner: beliefs",
            "raft: commits on a majority",
            "raft: commits stay",
            "raft: leaders have all commits",
            "raft: logs match",
            "raft: votes",
            "watches: events",
            "watches: progress",
        ],
    ),
    (
        110,
        Seeds::Of(Profile::Default),
        &[
            "holds",
            "raft: changes of voters",
            "reads: kept revisions",
            "replicas: reported hashes",
            "restores",
            "told_in_time: grants at one server",
            "told_in_time: observers",
            "transactions: model",
            "watches: snapshots",
        ],
    ),
    (
        300,
        Seeds::Of(Profile::Default),
        &[
            "bystanders",
            "certainty",
            "last_words",
            "stalls",
            "terms: allowed writes",
            "terms: forbidden writes",
            "terms: foreign sessions",
            "terms: order",
            "told_in_time: grants at any server",
            "watches: nothing missing",
        ],
    ),
    (100, Seeds::Of(Profile::Calm), &["queue_order: withdrawn at once", "told_in_time: grants without faults"]),
    (
        25,
        Seeds::Of(Profile::ZooKeeper),
        &[
            "zk_ephemerals: closes",
            "zk_ephemerals: nodes",
            "zk_freshness",
            "zk_lock",
            "zk_reads",
            "zk_replies",
            "zk_watches",
            "zk_writes",
            "zk_zxids: order",
            "zk_zxids: sync",
        ],
    ),
    (
        60,
        Seeds::Of(Profile::ZooKeeper),
        &["transactions: expiries", "zk_sessions: never early", "zk_sessions: renewals"],
    ),
    (
        20,
        Seeds::Of(Profile::Redis),
        &[
            "redis_expiry: never early",
            "redis_expiry: never late",
            "redis_linearizable: changes",
            "redis_linearizable: replies",
            "redis_messages: published",
            "redis_messages: received",
            "redis_owners",
            "redis_tokens: new holders",
            "redis_tokens: renewals",
        ],
    ),
    (120, Seeds::Of(Profile::ZooKeeper), &["zk_sessions: never late"]),
    (50, Seeds::Of(Profile::Redis), &["redis_scripts: order", "redis_scripts: read keys", "redis_tokens: counters"]),
    (150, Seeds::Of(Profile::Moments), &["watches: compaction"]),
    (10, Seeds::Of(Profile::Sets), &["sets: grants"]),
    (
        100,
        Seeds::Of(Profile::Sets),
        &[
            "max_hold: never early",
            "max_hold: never late",
            "priorities",
            "priorities: without yield_after",
            "sets: after the faults",
            "sets: waits",
        ],
    ),
    (3, Seeds::Of(Profile::Hiccups), &["hiccups"]),
    (10, Seeds::Of(Profile::Hiccups), &["hiccups: elections"]),
    (50, Seeds::Of(Profile::Mishaps), &["agreement: second cluster"]),
    (50, Seeds::Of(Profile::Lies), &["agreement: after a fork"]),
    (3, Seeds::Of(Profile::Fleet(Pattern::Once)), &["once: after the faults", "once: successes"]),
    (3, Seeds::Of(Profile::Fleet(Pattern::Rate)), &["rate: after the faults", "rate: limit"]),
    (3, Seeds::Of(Profile::Fleet(Pattern::Breaker)), &["breaker: after the faults", "breaker: one bad process"]),
    (3, Seeds::Of(Profile::Fleet(Pattern::Views)), &["views"]),
    (3, Seeds::Of(Profile::Fleet(Pattern::Streams)), &["streams: appends", "streams: reactions"]),
    (3, Seeds::Of(Profile::Fleet(Pattern::Sagas)), &["sagas: effects", "sagas: outcomes", "sagas: owners"]),
    (3, Seeds::Of(Profile::Fleet(Pattern::Shards)), &["shards: after the faults", "shards: one owner"]),
];

/// Returns the checks that a run should have exercised, but that judged no case. `profiles` has one
/// item for each seed, and `judged` is the sum over those seeds.
#[must_use]
pub fn idle(judged: &BTreeMap<&'static str, u64>, profiles: &[Profile]) -> Vec<&'static str> {
    let count = |seeds: Seeds| profiles.iter().filter(|profile| seeds.include(**profile)).count();
    let due = CHECKS.iter().filter(|(least, seeds, _)| profiles.len() >= LONG_RUN && count(*seeds) >= *least);
    let checks = due.flat_map(|(.., checks)| checks.iter().copied());
    checks.filter(|check| judged.get(check).is_none_or(|cases| *cases == 0)).collect()
}

#[cfg(test)]
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    CHECKS.iter().flat_map(|(.., checks)| checks.iter().copied())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mixed(seeds: u64) -> Vec<Profile> {
        (0..seeds).map(Profile::of_seed).collect()
    }

    #[test]
    fn a_long_run_must_exercise_the_checks_of_its_profiles() {
        let dead = ["leases: never late", "zk_reads"];
        let judged = names().map(|name| (name, u64::from(!dead.contains(&name)))).collect();
        assert_eq!(idle(&judged, &mixed(200)), dead);
        assert_eq!(idle(&judged, &mixed(199)), [""; 0]);
        assert_eq!(idle(&judged, &[Profile::Calm; 200]), ["leases: never late"]);
    }

    #[test]
    fn two_thousand_seeds_must_exercise_every_check() {
        assert_eq!(idle(&BTreeMap::new(), &mixed(2_000)), Vec::from_iter(names()));
    }
}
