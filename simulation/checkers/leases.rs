//! A session lives for at least one TTL after the client sent its last acknowledged renewal.
//! Without further renewals, the session expires within an upper bound.
//!
//! The bound is TTL + time without a leader + one renewal window + one tick, plus up to a second
//! for each election. Slow links, slow disks and lost messages extend the bound, because
//! they delay the entry that expires the session.
//!
//! Only [obstacles](super::obstacles) count as time without a leader. A leader that could commit,
//! but proposes nothing, has no excuse.

use std::collections::BTreeMap;

use super::{
    Findings,
    commit_waits::elections,
    deadlines::EXPIRIES_MAX,
    facts::{Facts, time},
    weather::{STAMPS, Weather},
};
pub(super) use crate::history::MS;
use crate::history::{History, Time};

/// The longest time for which a server collects renewals before it proposes them.
pub(super) const WINDOW: Time = 500 * MS;
/// One tick, plus the time for an entry to reach a quorum without faults.
const SLACK: Time = 1_000 * MS;
/// An allowance for rounding, since the state's clock counts whole milliseconds.
pub(super) const ROUNDING: Time = 2 * MS;

/// Returns the earliest time at which each session may expire: one TTL after its last acknowledged
/// renewal was sent, as measured by the fastest clock.
pub(super) fn lease_ends(history: &History) -> BTreeMap<u64, Time> {
    let mut ends: BTreeMap<u64, Time> = BTreeMap::new();
    for renewed in &history.renewals {
        let end = ends.entry(renewed.session).or_default();
        *end = earliest(history, renewed.sent, renewed.ttl_ms).max(*end);
    }
    ends
}

/// Returns the earliest time at which `ttl_ms` can have elapsed since `from`, as measured by the
/// fastest clock.
pub(super) fn earliest(history: &History, from: Time, ttl_ms: u64) -> Time {
    from.saturating_add(at_fastest(ttl_ms, history.drift_ppm_max)).saturating_sub(ROUNDING)
}

pub(super) fn at_fastest(ttl_ms: u64, ppm: u64) -> Time {
    scaled(ttl_ms * MS, 1_000_000, 1_000_000 + ppm)
}

pub(super) fn at_slowest(ttl_ms: u64, ppm: u64) -> Time {
    scaled(ttl_ms * MS, 1_000_000, 1_000_000 - ppm.min(900_000))
}

fn scaled(time: Time, times: u64, over: u64) -> Time {
    Time::try_from(u128::from(time) * u128::from(times) / u128::from(over)).unwrap_or(Time::MAX)
}

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let ends = lease_ends(facts.history);
    let weather = Weather::of(facts);
    let mut ttls: BTreeMap<u64, u64> =
        facts.history.renewals.iter().map(|renewed| (renewed.session, renewed.ttl_ms)).collect();
    // The time of each session's last renewal or opening in the log.
    let mut renewed: BTreeMap<u64, Time> = BTreeMap::new();
    // The log of real processes shows no renewals, so it can't show that an expiry is late.
    let exact = facts.history.entries.values().any(|entry| entry.clock_ms.is_some() || !entry.renewed.is_empty());
    let full = facts.history.entries.iter().filter(|(_, entry)| entry.expired.len() >= EXPIRIES_MAX);
    let full: Vec<Time> = full.map(|(index, _)| facts.shown_at(*index)).collect();
    let bound = |from: Time, at: Time, ttl_ms| {
        // Each entry that is full of expiries can make the others wait for one more round.
        let rounds = full.iter().filter(|then| (from..at).contains(*then)).count() as Time;
        latest(facts, &weather, from, at, ttl_ms) + rounds * (SLACK + weather.delay(from, at))
    };
    for (&index, entry) in &facts.history.entries {
        let Some(at) = facts.applied_at(index) else { continue };
        for session in &entry.expired {
            let end = ends.get(session).filter(|_| !was_reopened_before_ack(facts, *session, index));
            findings.judged_if("leases: never early", end.is_some());
            if let Some(end) = end.filter(|end| at < **end) {
                findings.broken(
                    at,
                    format!("session {session} expired at {}, but its lease lasted until {}", time(at), time(*end)),
                );
            }
            if let (Some(from), Some(ttl_ms), true) = (renewed.remove(session), ttls.get(session), exact) {
                let latest = bound(from, at, *ttl_ms);
                count_expiry(facts.history, &weather, (from, at), findings);
                if at > latest {
                    let what =
                        format!("session {session} expired at {}; {} would have been in time", time(at), time(latest));
                    late(facts, (from, at), at, what, findings);
                }
            }
        }
        for (session, ttl_ms) in entry.opened.iter().chain(&entry.alive) {
            ttls.insert(*session, *ttl_ms);
            renewed.insert(*session, at);
        }
        for session in &entry.renewed {
            renewed.insert(*session, at);
        }
        for session in entry.closed.iter().filter(|closed| entry.alive.iter().all(|(id, _)| id != *closed)) {
            renewed.remove(session);
        }
    }
    if !exact {
        return;
    }
    // A session that never ended may also have exceeded the bound.
    for (session, from) in renewed {
        let Some(ttl_ms) = ttls.get(&session) else { continue };
        let latest = bound(from, facts.history.end, *ttl_ms);
        if facts.history.end > latest {
            let what = format!("session {session} was last renewed at {}, and never expired", time(from));
            late(facts, (from, facts.history.end), latest, what, findings);
        }
    }
}

/// Counts an expiry, unless obstacles excuse most of its lease. The last leader never steps down,
/// so only samples show its time, and its expiries are also counted apart.
fn count_expiry(history: &History, weather: &Weather, (from, at): (Time, Time), findings: &mut Findings) {
    if 2 * weather.hindered(from, at) < at.saturating_sub(from) {
        findings.judged("leases: never late");
        let is_under_last = history.leaders.last().is_some_and(|last| last.from <= from);
        findings.judged_if("leases: never late under the last leader", is_under_last);
    }
}

/// Returns true if the session expired in the entry `expired_in`, a retried request then reopened
/// it, and the client's first acknowledgement came only after the reopening. In that case the
/// client's lease applies to the reopened session, so the expiry wasn't too early.
fn was_reopened_before_ack(facts: &Facts<'_>, session: u64, expired_in: u64) -> bool {
    let mut later = facts.history.entries.range(expired_in..);
    let again = later.find(|(_, entry)| entry.alive.iter().any(|(id, _)| *id == session));
    let mut told = facts.history.renewals.iter().filter(|renewed| renewed.session == session);
    again.and_then(|(index, _)| facts.applied_at(*index)).is_some_and(|at| told.all(|told| told.acknowledged >= at))
}

/// Reports a session that lived too long. If the state's clock stood still meanwhile, the report
/// names the stopped clock as the cause.
fn late(facts: &Facts<'_>, (from, to): (Time, Time), at: Time, what: String, findings: &mut Findings) {
    let Some(stop) = facts.clock_stood(from, to) else {
        let went = facts.clock_at(from).zip(facts.clock_at(to)).map(|(before, after)| after.saturating_sub(before));
        let clock = went.map(|ms| {
            format!("\nfrom {} on, when it was last renewed, the state's clock went on by {ms} ms", time(from))
        });
        return findings.broken(at, what + &clock.unwrap_or_default());
    };
    let leader = facts.leader_at(stop.until).map(|leader| format!(" while server {leader} led")).unwrap_or_default();
    let (since, until, clock_ms) = (time(stop.from), time(stop.until), stop.clock_ms);
    let clock = format!("the state's clock stood still at {clock_ms} ms from {since} to {until}{leader}");
    findings.broken(stop.from, format!("{clock}\nso {what}"));
}

/// Returns the latest time at which a session was allowed to expire. The session was last renewed
/// at `from`, and actually expired at `at`.
pub(super) fn latest(facts: &Facts<'_>, weather: &Weather, from: Time, at: Time, ttl_ms: u64) -> Time {
    let history = facts.history;
    let ttl = at_slowest(ttl_ms, history.drift_ppm_max);
    let changes = elections(history).filter(|led| (from..=at).contains(&led.from)).count() as Time;
    from + ttl + weather.hindered(from, at) + changes * STAMPS + WINDOW + SLACK + weather.delay(from, at)
}

#[cfg(test)]
mod tests {
    use super::super::hand::*;
    use super::check;
    use crate::history::*;

    /// Builds a history with a session whose TTL is 10 s. The session is opened at 0 s, is renewed
    /// at 3 s, and expires at `expired` seconds. The log gets an entry every half second.
    fn session(expired: Option<u64>) -> History {
        let mut history = calls(vec![]);
        history.end = 60 * SECOND;
        let mut entries = Vec::new();
        for half in 1..=120 {
            let mut entry = Entry::default();
            match half {
                1 => entry = Entry { opened: vec![(7, 10_000)], ..claims("l", 7, 1, Mode::Exclusive, true) },
                6 => entry.renewed.push(7),
                _ if Some(half) == expired.map(|second| second * 2) => {
                    entry = Entry { expired: vec![7], ..leaves("l", 7, 1, 2, &[]) };
                }
                _ => {}
            }
            entries.push((half * SECOND / 2, entry));
        }
        log(&mut history, entries);
        let renewed = |sent, acknowledged| Renewed { session: 7, ttl_ms: 10_000, sent, acknowledged };
        history.renewals = vec![renewed(0, SECOND), renewed(2 * SECOND + SECOND / 2, 4 * SECOND)];
        history
    }

    #[test]
    fn an_end_within_the_bound_is_accepted() {
        accepts(check, &session(Some(13)));
        accepts(check, &session(Some(14)));
    }

    #[test]
    fn a_late_opening_starts_the_lease_anew() {
        let mut history = session(Some(20));
        rejects(check, &history, "would have been in time");
        history.entries.get_mut(&20).unwrap().alive.push((7, 10_000));
        accepts(check, &history);
    }

    #[test]
    fn an_early_end_is_rejected() {
        rejects(check, &session(Some(12)), "lasted until");
        rejects(check, &session(Some(11)), "lasted until");
        // A clock that runs 10 % fast explains the early expiry, but one that runs 0.1 % fast
        // doesn't.
        let fast = History { drift_ppm_max: 100_000, ..session(Some(12)) };
        accepts(check, &fast);
        let fast = History { drift_ppm_max: 1_000, ..session(Some(12)) };
        rejects(check, &fast, "lasted until");
    }

    #[test]
    fn a_renewal_acknowledged_after_the_end_is_rejected() {
        let mut history = session(Some(14));
        history.renewals.push(Renewed { session: 7, ttl_ms: 10_000, sent: 15 * SECOND, acknowledged: 16 * SECOND });
        rejects(check, &history, "lasted until");
    }

    #[test]
    fn a_lease_does_not_cover_an_expiry_before_the_session_was_reopened() {
        let opened = || Entry { opened: vec![(7, 1_000)], ..Entry::default() };
        let expired = || Entry { expired: vec![7], ..Entry::default() };
        let reopened = || Entry { alive: vec![(7, 1_000)], ..Entry::default() };
        let told_at = |acknowledged| {
            let mut history = of_log(vec![(0, opened()), (1_000 * MS, expired()), (1_100 * MS, reopened())]);
            history.renewals = vec![Renewed { session: 7, ttl_ms: 1_000, sent: 900 * MS, acknowledged }];
            history
        };
        accepts(check, &told_at(1_200 * MS));
        rejects(check, &told_at(950 * MS), "lasted until");
    }

    #[test]
    fn a_late_end_is_rejected() {
        rejects(check, &session(Some(20)), "in time");
        rejects(check, &session(None), "never expired");
    }

    #[test]
    fn a_leader_that_proposes_nothing_has_no_excuse() {
        accepts(check, &silent(session(Some(13)), 3 * SECOND, 13 * SECOND));
        rejects(check, &silent(session(Some(20)), 3 * SECOND, 20 * SECOND), "in time");
        rejects(check, &silent(session(None), 3 * SECOND, 60 * SECOND), "never expired");
    }

    #[test]
    fn a_pause_excuses_only_the_leader_and_only_for_its_length() {
        let paused = |server, until| {
            let machine = Machine::Server(server);
            let conditions = vec![
                Changed { at: 4 * SECOND, now: Condition::Paused(machine) },
                Changed { at: until * SECOND, now: Condition::Up(machine) },
            ];
            History { conditions, ..silent(session(Some(20)), 3 * SECOND, 20 * SECOND) }
        };
        accepts(check, &paused(1, 11));
        rejects(check, &paused(1, 5), "in time");
        rejects(check, &paused(2, 11), "in time");
    }

    #[test]
    fn a_stall_excuses_nothing_once_another_server_leads() {
        let stalled_until = |until| {
            let mut history = session(Some(20));
            leads(&mut history, 1, 0, until * SECOND);
            let samples = history.replication.values_mut().flatten();
            samples.filter(|sample| sample.at >= 4 * SECOND).for_each(|sample| sample.last = 1);
            history
        };
        accepts(check, &stalled_until(60));
        // Server 1 is killed while an entry waits, or it never learns of its successor.
        for mut history in [stalled_until(4), stalled_until(60)] {
            leads(&mut history, 2, 5 * SECOND, 60 * SECOND);
            rejects(check, &history, "in time");
        }
    }

    #[test]
    fn a_session_without_claims_or_renewals_must_end_too() {
        let opened = Entry { opened: vec![(7, 1_000)], clock_ms: Some(0), ..Entry::default() };
        let ticks = (1..10).map(|second| (second * SECOND, Entry::default()));
        let mut history = History { end: 10 * SECOND, ..of_log([(0, opened)].into_iter().chain(ticks).collect()) };
        history.calls.push(call(1, 1, 2, Action::CloseSession { session: 7 }, Ended::Unknown));
        rejects(check, &history, "never expired");
        history.entries.get_mut(&2).unwrap().closed.push(7);
        accepts(check, &history);
    }

    #[test]
    fn a_clock_that_stood_still_is_named_as_the_cause() {
        let mut history = session(None);
        for (index, entry) in &mut history.entries {
            entry.clock_ms = Some((*index).min(30) * 500);
        }
        rejects(check, &history, "stood still at 15000 ms from 15.000000 s");
        let found = broken(check, &history);
        assert_eq!(found[0].at, 15 * SECOND);
    }

    #[test]
    fn a_late_end_under_slow_or_lossy_links_is_accepted() {
        let mut history = session(Some(15));
        rejects(check, &history, "in time");
        let weather = |at, late, lossy| Weather { at: at * SECOND, late: late * SECOND / 4, lossy };
        history.weather = vec![weather(12, 2, false), weather(13, 0, false)];
        accepts(check, &history);
        history.weather = vec![weather(2, 2, false), weather(3, 0, false)];
        rejects(check, &history, "in time");
        history.weather = vec![weather(13, 0, true), weather(14, 0, false)];
        accepts(check, &history);
    }

    #[test]
    fn a_late_end_after_time_without_a_leader_is_accepted() {
        let led = |term, from, until| Led { server: term, term, from: from * SECOND, until: until * SECOND };
        let mut history = session(Some(20));
        history.leaders = vec![led(1, 0, 4), led(2, 10, 60)];
        accepts(check, &history);
        // Server 1 loses its majority, and later becomes leader again.
        history.leaders = vec![led(1, 0, 4), led(1, 10, 60)];
        accepts(check, &history);
        history.leaders = vec![led(1, 0, 4), led(2, 5, 60)];
        rejects(check, &history, "in time");
        // A server considered itself leader, but applied nothing.
        let mut silent = session(Some(20));
        silent.applied.retain(|applied| applied.at < 5 * SECOND || applied.at > 12 * SECOND);
        accepts(check, &silent);
    }
}
