//! Each new value of a Redis string has a higher token than all earlier values, and renewals keep
//! the token. The `redis_linearizable` checker compares the replies to `RINGFENCE.TOKEN` with these
//! tokens. `INCR` keeps the token too.

use ringfence_probes::hit;

use super::replay::Replay;
use crate::{
    checkers::{Findings, facts::Facts, marks},
    history::redis::{COUNTERS, Value},
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    counters(facts, findings);
    let replay = Replay::of(facts);
    for (key, changes) in &replay.changes {
        let mut highest = 0;
        for change in changes {
            let Some(after) = change.after else { continue };
            let Value::Text(holder) = &after.value else { continue };
            let (at, token) = (replay.log[change.position].at, after.token);
            let is_renewal = change.before.is_some_and(|before| before.value == after.value);
            findings.judged_if("redis_tokens: renewals", is_renewal);
            findings.judged_if("redis_tokens: new holders", !is_renewal && highest > 0);
            if is_renewal && token != highest {
                findings
                    .broken(at, format!("{key}: a renewal changed the token of {holder} from {highest} to {token}"));
            } else if !is_renewal && token <= highest {
                findings.broken(at, format!("{key}: the new holder {holder} has token {token}, after token {highest}"));
            }
            highest = highest.max(token);
        }
    }
}

fn counters(facts: &Facts<'_>, findings: &mut Findings) {
    for key in COUNTERS.map(|name| format!("redis/0/{name}")) {
        let mut token = None;
        for (index, entry) in &facts.history.entries {
            for version in entry.versions.iter().filter(|version| version.key == key.as_bytes()) {
                let Some(old) = token.replace(version.create_revision) else { continue };
                hit(marks::REDIS_COUNTED);
                findings.judged("redis_tokens: counters");
                if old != version.create_revision {
                    findings.broken(facts.shown_at(*index), format!("{key}: INCR replaced token {old}"));
                }
            }
        }
    }
}
