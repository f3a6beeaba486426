//! Redis commands are linearizable in the order of the log. Each change of a key is its expiry, or
//! the effect of a call that explains no other change. Each reply fits the key at some moment
//! during its call. A command that reads the clock gets the time of an entry that was applied
//! during the call.
//!
//! Several calls can explain one change, so the checker pairs them by bipartite matching. One
//! matching must cover all changes, and another must cover all acknowledged writes. By the theorem
//! of Mendelsohn and Dulmage, a single matching then covers both.

use std::collections::BTreeMap;

use super::replay::Replay;
use crate::{
    checkers::{
        Findings,
        facts::{Facts, time},
    },
    history::redis::{Call, Command, Outcome},
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let replay = Replay::of(facts);
    let mut by_key: BTreeMap<&str, Vec<&Call>> = replay.changes.keys().map(|key| (*key, Vec::new())).collect();
    for call in facts.history.redis.calls.iter().filter(|call| !matches!(call.command, Command::Publish { .. })) {
        by_key.entry(&call.key).or_default().push(call);
    }
    for (key, calls) in by_key {
        check_key(&replay, key, &calls, findings);
    }
}

fn check_key(replay: &Replay<'_>, key: &str, calls: &[&Call], findings: &mut Findings) {
    let changes = replay.changes_of(key);
    let mut causes = vec![Vec::new(); changes.len()];
    // The acknowledged calls that must have changed the key, and the changes that each can explain.
    let (mut writes, mut effects) = (Vec::new(), Vec::new());
    for (number, call) in calls.iter().enumerate() {
        let window = replay.window(call);
        let [first, end] =
            [window.start, window.end].map(|end| changes.partition_point(|change| change.position < end));
        let explained: Vec<usize> = (first..end).filter(|change| replay.explains(call, &changes[*change])).collect();
        explained.iter().for_each(|change| causes[*change].push(number));
        if matches!(call.outcome, Outcome::Replied(_)) && !replay.is_read(call) {
            writes.push(call);
            effects.push(explained);
        }
    }
    for call in unmatched(&effects).into_iter().map(|write| writes[write]) {
        let (start, around) = (time(call.start), replay.describe(call));
        findings.broken(call.end, format!("no state explains the reply to client {call} (sent at {start})\n{around}"));
    }
    for change in unmatched(&causes).into_iter().map(|change| &changes[change]).filter(|change| !change.is_expiry) {
        let (point, before, after) = (replay.log[change.position], change.before, change.after);
        let what = format!("no call explains entry {} (clock {})", point.index, point.clock_ms);
        findings.broken(point.at, format!("{what}, which changed {key} from {before:?} to {after:?}"));
    }
}

/// Returns the nodes that a maximum matching leaves without a partner, by Kuhn's algorithm.
fn unmatched(partners: &[Vec<usize>]) -> Vec<usize> {
    let mut taken = BTreeMap::new();
    (0..partners.len()).filter(|node| !assign(*node, partners, &mut taken, &mut Vec::new())).collect()
}

/// Gives a node a partner, if necessary by moving other nodes to different partners.
fn assign(node: usize, partners: &[Vec<usize>], taken: &mut BTreeMap<usize, usize>, tried: &mut Vec<usize>) -> bool {
    for &partner in &partners[node] {
        if tried.contains(&partner) {
            continue;
        }
        tried.push(partner);
        if taken.get(&partner).copied().is_none_or(|other| assign(other, partners, taken, tried)) {
            taken.insert(partner, node);
            return true;
        }
    }
    false
}
