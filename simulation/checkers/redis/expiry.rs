//! A Redis key never expires before its TTL has passed, counted from when the client sent the
//! command that set the TTL. The key expires in the first log entry at or after its expiry time. In
//! true time, the expiry may be as late as the `leases` checker allows for a session, minus the
//! renewal window.

use super::replay::{Change, Replay};
use crate::checkers::{
    Findings,
    facts::{Facts, time},
    leases::{WINDOW, earliest, latest},
    weather::Weather,
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let (history, replay, weather) = (facts.history, Replay::of(facts), Weather::of(facts));
    for (key, changes) in &replay.changes {
        let successors = changes.iter().skip(1).map(Some).chain([None]);
        for (change, next) in changes.iter().zip(successors) {
            let Some(stored) = change.after.filter(|stored| stored.end_ms < u64::MAX) else { continue };
            let written = replay.log[change.position];
            let ttl_ms = stored.end_ms.saturating_sub(written.clock_ms);
            let what = || format!("{key} got a TTL of {ttl_ms} ms at {}", time(written.at));
            let lived = &replay.log[change.position..next.map_or(replay.log.len(), |next| next.position)];
            if let Some(point) = lived.last().filter(|point| point.clock_ms >= stored.end_ms) {
                findings.broken(point.at, format!("{}, and outlives its end in entry {}", what(), point.index));
            }
            let until = next.map_or(history.end, |next| replay.log[next.position].at);
            let due = latest(facts, &weather, written.at, until, ttl_ms) - WINDOW;
            let has_expired = next.is_some_and(|next| next.is_expiry);
            let is_mostly_excused = 2 * weather.hindered(written.at, until) >= until.saturating_sub(written.at);
            findings.judged_if("redis_expiry: never late", has_expired && !is_mostly_excused);
            if until > due {
                findings.broken(due, format!("{}, and was still there at {}", what(), time(until)));
            }
            let sent = has_expired.then(|| first_cause(facts, &replay, key, change)).flatten();
            findings.judged_if("redis_expiry: never early", sent.is_some());
            if sent.is_some_and(|sent| until < earliest(history, sent, ttl_ms)) {
                findings.broken(until, format!("{}, and expired early, at {}", what(), time(until)));
            }
        }
    }
}

/// Returns the start of the earliest call that can have made a change.
fn first_cause(facts: &Facts<'_>, replay: &Replay<'_>, key: &str, change: &Change<'_>) -> Option<u64> {
    let mut calls = facts.history.redis.calls.iter();
    calls.find(|call| call.key == key && replay.explains(call, change)).map(|call| call.start)
}
