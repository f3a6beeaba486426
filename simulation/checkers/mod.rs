//! The checkers of the guarantees, one checker per file. Each checker reads a [`History`] and
//! reports violations. Its tests use handwritten histories: bad histories that the checker must
//! reject, and strange but correct histories that it must accept.
//!
//! To add a checker, write a file with the guarantee as its first sentence and a function `check`,
//! and add a line to [`CHECKERS`]. Count the cases that it judges, and list it in [`checks`].
//! [`facts`] and [`weather`] precompute data that several checkers need. [`search`] looks for a
//! legal order of calls.

mod agreement;
mod alarms;
mod bystanders;
mod certainty;
mod checks;
mod commit_waits;
mod coordination;
mod deadlines;
mod dismissals;
mod durability;
mod elections;
mod facts;
mod fenced_register;
mod findings;
mod hiccups;
mod holds;
mod lag;
mod last_words;
mod leader_clock;
mod leases;
mod levels;
mod linearizable_keys;
mod linearizable_locks;
mod lock_history;
mod looks;
mod majorities;
mod marks;
mod numbered_names;
mod obstacles;
mod one_effect;
mod one_owner;
mod patterns;
mod permits;
mod progress;
mod queue_order;
mod queues;
mod raft;
mod reads;
mod redis;
mod replicas;
mod restores;
mod retries;
mod revision_order;
mod search;
mod session_ends;
mod stalls;
mod stamps;
mod terms;
mod tokens;
mod told_in_time;
mod transactions;
mod trust;
mod watches;
mod weather;
mod zookeeper;

#[cfg(test)]
mod hand;
#[cfg(test)]
mod properties;

use std::collections::BTreeMap;

pub use checks::idle;
use facts::Facts;
use findings::Findings;
pub use findings::{Broken, NO_PANIC, SCENARIO};

use crate::history::History;

/// Maximum number of violations that a checker reports for one history. The first violation matters
/// most, so a few are enough.
const BROKEN_MAX: usize = 10;

/// The results of all checkers for one history.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    /// The violations, earliest first.
    pub broken: Vec<Broken>,
    /// The checkers that couldn't reach a verdict on some part of the history, each with the
    /// reason.
    pub unknown: Vec<(&'static str, String)>,
    /// The number of cases that each check judged, if it judged any. A check is a checker, or an
    /// independent part of one, such as `leases: never late`.
    pub judged: BTreeMap<&'static str, u64>,
}

type Checker = fn(&Facts<'_>, &mut Findings);

/// All checkers in the order in which they run, each with the guarantee that it checks.
const CHECKERS: &[(&str, &str, Checker)] = &[
    ("raft", "all logs agree, and committed entries stay on a majority of disks", raft::check),
    ("majorities", "each commit and each confirmation of a read rests on a majority", majorities::check),
    ("replicas", "all servers have the same state after the same entry", replicas::check),
    ("agreement", "ready members never differ for long, and two clusters never merge", agreement::check),
    ("alarms", "no member is quarantined, differs or loses its log without a cause", alarms::check),
    ("durability", "no acknowledged write is lost", durability::check),
    ("one_effect", "a write is done once, and one that was refused isn't done", one_effect::check),
    ("retries", "a resent write gets its first answer, for the last 64 numbers", retries::check),
    ("certainty", "a client reports no refusal while an earlier attempt may be done", certainty::check),
    ("revision_order", "revisions follow real time", revision_order::check),
    ("reads", "a read shows the state of the revision that it names", reads::check),
    (
        "linearizable_keys",
        "each key is a register: some order of the calls explains all answers",
        linearizable_keys::check,
    ),
    ("transactions", "a transaction follows its comparisons, is atomic, and reports its effects", transactions::check),
    ("terms", "a write is done in its connection's order, and where the rules allow it", terms::check),
    ("bystanders", "a caller who has lost no right notices no change of users or roles", bystanders::check),
    ("last_words", "a watch that can't go on says so", last_words::check),
    ("numbered_names", "names that the cluster numbers only grow", numbered_names::check),
    ("tokens", "fencing tokens only grow, and no two claims share one", tokens::check),
    ("one_owner", "owners never conflict, in the log or in clients' beliefs", one_owner::check),
    ("holds", "a holder's news is about its own claim, and was true during the call", holds::check),
    ("looks", "lists and descriptions of locks and sessions show the revision that they name", looks::check),
    ("hiccups", "a hiccup or a failover only delays a caller", hiccups::check),
    ("dismissals", "no member calls a live session gone", dismissals::check),
    ("lock_history", "the lock history agrees with the log", lock_history::check),
    ("queue_order", "no waiter is overtaken or forgotten", queue_order::check),
    ("told_in_time", "a waiter soon learns of its grant, and an observer of the leader", told_in_time::check),
    ("elections", "observers see their revision's leader, and never go back", elections::check),
    ("fenced_register", "only the owner writes fenced data, which never goes back", fenced_register::check),
    ("linearizable_locks", "some order of the calls about a lock explains all answers", linearizable_locks::check),
    ("leases", "a session lives as long as its lease, and little longer", leases::check),
    ("trust", "a holder's lease ends before the cluster's, at any allowed drift", trust::check),
    ("leader_clock", "the state's clock counts exactly the time in which a leader runs", leader_clock::check),
    ("stalls", "a stall of the disks stops counting against leases once it is noticed", stalls::check),
    ("lag", "a healthy follower stays within a few syncs of its leader", lag::check),
    ("deadlines", "by the state's clock sessions end at their deadlines, and renewals move them", deadlines::check),
    ("session_ends", "a session's keys and claims end with it, all at once", session_ends::check),
    ("stamps", "no leader sets the state's clock back", stamps::check),
    ("watches", "a watcher receives each change once, in order, and nothing else", watches::check),
    ("restores", "a restore keeps owners and leases, drops waiters, and gives higher tokens", restores::check),
    ("levels", "the feature level is never above what a voter understands", levels::check),
    ("progress", "no server exits, and every operation works after the faults", progress::check),
    ("shards", "a share has one owner; all are owned and spread evenly soon after the faults", patterns::shards::check),
    ("sagas", "steps take effect once and in order, then undos in reverse; every run ends", patterns::sagas::check),
    ("streams", "versions have no gaps; each reaction exists once, in order", patterns::streams::check),
    ("views", "a view equals the state at its revision, and never goes back", patterns::views::check),
    ("breaker", "one bad process opens no breaker for others; all close after the faults", patterns::breaker::check),
    ("rate", "a fleet makes at most rate × time calls, plus those of one second", patterns::rate::check),
    ("once", "a run succeeds once, and nobody begins it again", patterns::once::check),
    ("zk_replies", "replies come in the order of requests", zookeeper::replies::check),
    ("zk_writes", "a session's writes take effect in order, and once", zookeeper::writes::check),
    ("zk_reads", "a read sees its session's earlier writes, and no later ones", zookeeper::reads::check),
    ("zk_zxids", "a client's zxids never go back", zookeeper::zxids::check),
    ("zk_watches", "each event comes once, before any reply that shows the change", zookeeper::watches::check),
    ("zk_sessions", "a session lasts one timeout after its client's last message", zookeeper::sessions::check),
    ("zk_freshness", "new connections, writes and linearizable reads miss nothing", zookeeper::freshness::check),
    ("zk_ephemerals", "an ephemeral node stays while its session lives", zookeeper::ephemerals::check),
    ("zk_lock", "the lock recipe has one owner, and its czxid grows", zookeeper::lock::check),
    ("redis_linearizable", "the log explains every reply, and a call every change", redis::linearizable::check),
    ("redis_owners", "no two holders believe in a lock at the same time", redis::owners::check),
    ("redis_tokens", "each new holder has a higher token, and renewals keep it", redis::tokens::check),
    ("redis_expiry", "a key lives as long as its TTL, and little longer", redis::expiry::check),
    ("redis_scripts", "a script over several keys runs atomically, once and in order", redis::scripts::check),
    ("redis_messages", "a subscriber receives each message once, in order", redis::messages::check),
    (
        "sets",
        "a set owns all its locks at once, with consecutive tokens, and is granted after the faults",
        coordination::sets::check,
    ),
    ("priorities", "the best candidate leads after the faults, and stays", coordination::priorities::check),
    (
        "max_hold",
        "a holder is interrupted and stops renewing at its limit, and not before",
        coordination::max_hold::check,
    ),
];

/// The checkers that still apply after a fault that the guarantees don't cover, such as a
/// rolled-back disk.
const BEYOND_ASSUMPTIONS: [&str; 2] = ["agreement", "progress"];

/// Describes the guarantee that a checker checks.
#[must_use]
pub fn promise(checker: &str) -> Option<&'static str> {
    CHECKERS.iter().find(|(name, ..)| *name == checker).map(|(_, promise, _)| *promise)
}

/// The checkers' names, in the order in which they run.
pub fn names() -> impl Iterator<Item = &'static str> {
    CHECKERS.iter().map(|(name, ..)| *name)
}

/// Runs all checkers that apply. The same history gives the same verdict.
#[must_use]
pub fn check(history: &History) -> Verdict {
    let facts = Facts::of(history);
    let mut verdict = Verdict::default();
    let applies = |name| !history.is_beyond_assumptions || BEYOND_ASSUMPTIONS.contains(name);
    for (name, _, checker) in CHECKERS.iter().filter(|(name, ..)| applies(name)) {
        let mut findings = Findings::of(name);
        checker(&facts, &mut findings);
        findings.broken.sort_by_key(|broken| broken.at);
        findings.broken.truncate(BROKEN_MAX);
        verdict.broken.append(&mut findings.broken);
        verdict.judged.append(&mut findings.judged);
        verdict.unknown.extend(findings.unknown.into_iter().map(|why| (*name, why)));
    }
    verdict.broken.sort_by_key(|broken| broken.at);
    verdict
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_checker_counts_its_cases() {
        let counted = super::checks::names().filter_map(|check| check.split(':').next());
        assert_eq!(std::collections::BTreeSet::from_iter(counted), super::names().collect());
    }

    #[test]
    fn the_manual_lists_each_checker() {
        let manual = include_str!("README.md");
        let missing: Vec<&str> = super::names().filter(|name| !manual.contains(&format!("| `{name}` | "))).collect();
        assert_eq!(missing, [""; 0], "simulation/checkers/README.md must state each promise");
    }
}
