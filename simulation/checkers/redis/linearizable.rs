//! Redis commands are linearizable in log order:
//!
//! - Each change of a key is either an expiry or the effect of a call. No call accounts for two
//!   changes.
//! - Each reply matches the key's state at some instant during the call.
//! - A command that reads the clock gets the time of an entry that was applied during the call.
//!
//! Several calls may be able to explain the same change, so the checker pairs calls with changes by
//! bipartite matching. It looks for one matching that covers all changes, and another that covers
//! all acknowledged writes. If both exist, then by the Mendelsohn–Dulmage theorem a single matching
//! covers the changes and the writes together.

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
    // `writes` lists the acknowledged calls that must have changed the key. `effects` lists, for
    // each of those calls, the changes that it could have made.
    let (mut writes, mut effects) = (Vec::new(), Vec::new());
    for (number, call) in calls.iter().enumerate() {
        let window = replay.window(call);
        let [first, end] =
            [window.start, window.end].map(|end| changes.partition_point(|change| change.position < end));
        let explained: Vec<usize> = (first..end).filter(|change| replay.explains(call, &changes[*change])).collect();
        explained.iter().for_each(|change| causes[*change].push(number));
        findings.judged_if("redis_linearizable: replies", matches!(call.outcome, Outcome::Replied(_)));
        if matches!(call.outcome, Outcome::Replied(_)) && !replay.is_read(call) {
            writes.push(call);
            effects.push(explained);
        }
    }
    for call in unmatched(&effects).into_iter().map(|write| writes[write]) {
        let (start, around) = (time(call.start), replay.describe(call));
        findings.broken(call.end, format!("no state explains the reply to client {call} (sent at {start})\n{around}"));
    }
    findings.judged_many("redis_linearizable: changes", changes.iter().filter(|change| !change.is_expiry).count());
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
