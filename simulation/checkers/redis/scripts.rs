//! A script over several keys runs atomically and at most once, and never after a refusal. Scripts
//! keep the order of their pipeline, and follow every script that was answered before they began.
//! A key that a script only reads is unchanged when the script's writes take effect.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    checkers::{Findings, facts::Facts},
    history::{
        Version,
        redis::{COUNTERS, Outcome, Reply, SUM, Tally},
    },
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    check_sums(facts, findings);
    let tallies = &facts.history.redis.tallies;
    let refused = tallies.iter().filter(|tally| matches!(tally.outcome, Outcome::Refused(_)));
    let refused: BTreeSet<&str> = refused.map(|tally| tally.id.as_str()).collect();
    let (mut ids, mut places) = (BTreeMap::new(), BTreeMap::new());
    let mut answered: Vec<(&Tally, i64)> = Vec::new();
    for tally in tallies {
        let Outcome::Replied(reply) = &tally.outcome else { continue };
        findings.judged("redis_scripts: order");
        let mut broken = |why: String| findings.broken(tally.end, format!("tally {} got {reply:?}: {why}", tally.id));
        let Some((total, previous)) = consistent(reply) else {
            broken("the counters don't add up".to_owned());
            continue;
        };
        for (place, id) in [(total - 1, previous), (total, tally.id.as_str())] {
            if refused.contains(id) {
                broken(format!("{id} ran despite its refusal"));
            }
            if let Some(other) = ids.insert(place, id).filter(|other| *other != id) {
                broken(format!("both {other} and {id} have place {place}"));
            }
            if places.insert(id, place).is_some_and(|other| other != place) {
                broken(format!("{id} ran twice"));
            }
        }
        // Workers share a client's machine, so only the start tells their pipelines apart.
        let precedes = |earlier: &Tally| {
            (earlier.client, earlier.start) == (tally.client, tally.start) || earlier.end < tally.start
        };
        if let Some((earlier, _)) = answered.iter().find(|(earlier, place)| *place > total && precedes(earlier)) {
            broken(format!("it overtook {}", earlier.id));
        }
        answered.push((tally, total));
    }
}

fn check_sums(facts: &Facts<'_>, findings: &mut Findings) {
    let versions = |key| facts.by_key.get(format!("redis/0/{key}").as_str()).into_iter().flatten().copied();
    let number = |version: &Version| version.value.as_ref()?.parse::<u64>().ok();
    let count = |key, revision| versions(key).rfind(|version| version.revision <= revision).and_then(number);
    let sum = |revision| COUNTERS.into_iter().filter_map(|key| count(key, revision)).sum::<u64>();
    for written in versions(SUM).filter(|version| version.value.is_some()) {
        // Several scripts may share a revision.
        let (revision, possible) = (written.revision, sum(written.revision - 1)..=sum(written.revision));
        findings.judged("redis_scripts: read keys");
        if !number(written).is_some_and(|sum| possible.contains(&sum)) {
            let what =
                format!("revision {revision} has the sum {:?}, but the counters had {possible:?}", written.value);
            findings.broken(facts.made_at(revision).unwrap_or_default(), what);
        }
    }
}

/// Returns the total and the previous id, if the counters add up to that total.
fn consistent(reply: &Reply) -> Option<(i64, &str)> {
    let Reply::Array(parts) = reply else { return None };
    let [Reply::Number(total), Reply::Number(sum), Reply::Text(previous)] = &parts[..] else { return None };
    (total == sum).then_some((*total, previous.as_str()))
}
