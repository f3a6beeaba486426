//! A waiter learns of its grant within a bounded time. Likewise, an election's observer learns of
//! each new leader or value within a bounded time, and a watcher of each event.
//!
//! The bounds hold even during faults. A late notification is excused only by a fault in the
//! caller's machine or network links. If the caller uses only one server, a fault in that server is
//! an excuse too. Until the first fault, every waiter learns of its grant within half a second.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Findings,
    facts::{Claim, Facts, acquired, time},
    weather::Weather,
};
use crate::history::{Action, Applied, Awaited, Changed, History, Machine, Observed, Server, Time, Told, Wait, Watch};

const SECOND: Time = 1_000_000_000;
/// Maximum time from a server applying a change until that server notifies the waiting caller.
const NOTICE_MAX: Time = SECOND / 2;
/// Maximum time from the start of a call until the member that serves it starts to wait for the
/// grant. Before that, the member may have to wait for a leader, and then for the result of
/// proposing the claim.
const CLAIM_MAX: Time = 11 * SECOND;
/// Maximum time for our client to move to a working member. The client checks its current member
/// every 4 s with a timeout of 1.5 s. After a failed check, it still has to find another member.
const MOVE_MAX: Time = 10 * SECOND;

/// The entries that each server applied, in order of time.
type Applications<'a> = BTreeMap<Server, Vec<&'a Applied>>;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    if facts.history.waits.is_empty() {
        return;
    }
    let mut applications = Applications::new();
    for applied in &facts.history.applied {
        applications.entry(applied.server).or_default().push(applied);
    }
    let weather = Weather::of(facts);
    for wait in &facts.history.waits {
        let applied = wait.server.and_then(|server| applications.get(&server)).map(Vec::as_slice).unwrap_or_default();
        let late = match &wait.awaited {
            Awaited::Grant { lock, session } => late_grant(facts, &weather, wait, applied, (lock, *session), findings),
            Awaited::Events { is_prompt: false, .. } => None,
            Awaited::Events { watch, .. } => {
                late_events(facts, wait, applied, &facts.history.watches[*watch], findings)
            }
            Awaited::Leader { election, observer } => {
                late_leader(facts, wait, applied, (election, *observer), findings)
            }
        };
        if let Some((due, what)) = late.filter(|(due, _)| !is_excused(facts.history, wait, *due)) {
            let server = wait.server.map(|server| format!(" at server {server}")).unwrap_or_default();
            let (client, from, until) = (wait.client, time(wait.from), time(wait.until));
            findings.broken(due, format!("{what}; client {client} waited{server} from {from} to {until}"));
        }
    }
}

/// Returns the time by which the caller should have learned that its claim was granted or gone, if
/// the caller was still waiting then.
fn late_grant(
    facts: &Facts<'_>,
    weather: &Weather,
    wait: &Wait,
    applied: &[&Applied],
    (lock, session): (&str, u64),
    findings: &mut Findings,
) -> Option<(Time, String)> {
    if wait.until - wait.from < NOTICE_MAX {
        return None;
    }
    let (index, token, claim) = awaited_claim(facts, wait, (lock, session))?;
    let decided = facts.applied_at(index)?;
    let soon = decided + NOTICE_MAX + 2 * weather.delay(decided, wait.until);
    let (case, due) = match wait.server {
        _ if soon < facts.history.calm_until => ("told_in_time: grants without faults", soon),
        Some(_) => {
            let known = applied.iter().find(|applied| applied.index >= index)?.at;
            ("told_in_time: grants at one server", (known + NOTICE_MAX).max(wait.from + CLAIM_MAX))
        }
        None => {
            let excused = weather.idle(decided, wait.until) + weather.delay(decided, wait.until);
            ("told_in_time: grants at any server", decided + MOVE_MAX + excused)
        }
    };
    findings.judged_if(case, decided <= wait.until && !is_excused(facts.history, wait, due));
    let fate = if claim.granted.is_some() { "was granted" } else { "ended" };
    let what = || format!("{lock}: token {token} {fate} at {}, and its caller wasn't told", time(decided));
    (due < wait.until).then(|| (due, what()))
}

/// Finds the claim that the caller waited for. Returns the index of the entry that granted or ended
/// the claim, the claim's token, and the claim itself.
///
/// A delayed request from an earlier call can give the session a second claim during the wait. If
/// the caller's answer doesn't say which claim the caller waited for, this function picks the claim
/// that was granted or ended last.
fn awaited_claim<'f, 'a>(
    facts: &'f Facts<'a>,
    wait: &Wait,
    (lock, session): (&str, u64),
) -> Option<(u64, u64, &'f Claim<'a>)> {
    let answered = acquired(facts.history).find(|(call, _)| {
        let is_same =
            matches!(&call.action, Action::Acquire { lock: name, session: id, .. } if name == lock && *id == session);
        is_same && call.client == wait.client && call.start == wait.from
    });
    let (first, last) = (facts.newest_at(wait.from)?, facts.newest_at(wait.until)?);
    let made = facts.claims.range(first..=last).filter(|(token, claim)| {
        let may_be_own = answered.is_none_or(|(_, own)| own == **token);
        may_be_own && **token > first && claim.name == lock && claim.session == session
    });
    let decided = made.map(|(token, claim)| Some((claim.granted.or(claim.ended)?, *token, claim)));
    decided.collect::<Option<Vec<_>>>()?.into_iter().max_by_key(|(index, ..)| *index)
}

/// Returns the first time at which the observer's view of the leader had been outdated for longer
/// than allowed.
fn late_leader(
    facts: &Facts<'_>,
    wait: &Wait,
    applied: &[&Applied],
    (election, observer): (&str, u64),
    findings: &mut Findings,
) -> Option<(Time, String)> {
    let views: Vec<&Observed> = facts.history.observed.iter().filter(|view| view.observer == observer).collect();
    let ends = views.iter().skip(1).map(|next| next.at).chain([wait.until]);
    views.iter().zip(ends).find_map(|(view, end)| {
        let then = end.checked_sub(NOTICE_MAX).filter(|then| *then > view.at)?;
        let revision = applied.get(applied.partition_point(|applied| applied.at <= then).checked_sub(1)?)?.revision;
        findings.judged_if("told_in_time: observers", !is_excused(facts.history, wait, end));
        let leader = facts.elected_at(election, revision).filter(|_| revision > view.revision);
        let value = leader.and_then(|token| facts.announced_at(token, revision))?;
        let what = || format!("{election}: the observer wasn't told of {value:?}, which revision {revision} has");
        (leader != view.leader || value != view.value).then(|| (end, what()))
    })
}

/// Returns the end of the first long silence in which the watcher's server had an event for it.
fn late_events(
    facts: &Facts<'_>,
    wait: &Wait,
    applied: &[&Applied],
    watch: &Watch,
    findings: &mut Findings,
) -> Option<(Time, String)> {
    let mut received = watch.from.checked_sub(1);
    let mut since = wait.from;
    let messages = watch.told.iter().take_while(|(at, _)| *at <= wait.until).map(|(at, told)| match told {
        Told::Snapshot { revision, .. } | Told::Progress { revision } => (*at, Some(*revision)),
        Told::Events(events) => (*at, events.last().map(|event| event.revision)),
        Told::Compacted { .. } | Told::Failed(_) => (*at, None),
    });
    for (at, reached) in messages.chain([(wait.until, None)]) {
        let then = at.saturating_sub(NOTICE_MAX);
        let known = applied[..applied.partition_point(|applied| applied.at <= then)].last().map(|last| last.revision);
        if let Some((received, known)) = received.zip(known).filter(|_| then > since) {
            findings.judged_if("told_in_time: watchers", !is_excused(facts.history, wait, at));
            let newer = &facts.versions[facts.versions.partition_point(|(_, version)| version.revision <= received)..];
            let mut due = newer.iter().map(|(_, version)| *version).take_while(|version| version.revision <= known);
            if let Some(event) = due.find(|version| version.key.starts_with(&watch.prefix) && watch.wants.has(version))
            {
                return Some((at, format!("the watcher of {} wasn't told of revision {}", event.key, event.revision)));
            }
        }
        if reached > received {
            received = reached;
            since = since.max(at);
        }
    }
    None
}

/// Returns true if a fault affected the caller, its links or its only server between the start of
/// the call and `due`.
fn is_excused(history: &History, wait: &Wait, due: Time) -> bool {
    let (client, server) = (Machine::Client(wait.client), wait.server.map(Machine::Server));
    let matters = |ends: [Machine; 2]| match server {
        Some(server) => ends.iter().all(|end| [client, server].contains(end)),
        None => ends.contains(&client),
    };
    let mut broken = BTreeSet::new();
    let conditions = history.conditions.iter().map(|Changed { at, now }| {
        let (ends, is_broken) = now.subject();
        match is_broken && matters(ends) {
            true => broken.insert(ends),
            false => broken.remove(&ends),
        };
        (*at, !broken.is_empty())
    });
    // Injected faults of client messages and connections don't affect raw gRPC calls to a single
    // server, so these faults don't excuse such calls.
    let trouble = history.client_trouble.iter().copied().filter(|_| server.is_none());
    is_ever_on(conditions, wait.from, due) || is_ever_on(trouble, wait.from, due)
}

/// Returns true if a flag is set at any time in the interval. `changes` lists the times at which it
/// was set or cleared.
fn is_ever_on(changes: impl Iterator<Item = (Time, bool)>, from: Time, to: Time) -> bool {
    let mut is_on = false;
    for (at, next) in changes.take_while(|(at, _)| *at <= to) {
        if is_on && at >= from {
            return true;
        }
        is_on = next;
    }
    is_on
}
