//! The state's clock advances by exactly the time in which a leader runs, unless its commits
//! [stall](super::stalls). The leader proposes an entry as soon as an expiry or the next second is
//! due.
//!
//! The checker compares each timestamp that a leader proposes with its previous one. A clock that
//! runs ahead ends leases early, and one that lags ends them late.

use std::collections::BTreeMap;

use super::{
    Findings,
    commit_waits::{allowed_stops, doubts},
    facts::{Facts, time},
    leases::{MS, ROUNDING, at_fastest, at_slowest},
    weather::{common, joined},
};
use crate::history::{Condition, History, Machine, Server, Stamp, Time};

/// The leader reads its clock this often, and counts one such interval for a pause.
const PULSE: Time = 50 * MS;
/// The leader notices each pause that is longer than this by its own clock.
const PAUSE_NOTICED_MS: u64 = 310;
/// The longest time until the leader sees a new deadline, plus its pause after a failure.
const POLL: Time = 250 * MS + PULSE;
/// While anything can expire, the log gets a timestamp this often.
const TICK_MS: u64 = 1_000;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let (history, dues) = (facts.history, dues(facts));
    let (mut previous, mut highest_ms) = (BTreeMap::new(), 0);
    let mut stops = BTreeMap::new();
    for stamp in &history.stamps {
        let Stamp { server, term, at, clock_ms } = *stamp;
        let before = previous.insert(server, *stamp).filter(|before| before.term == term && before.clock_ms > 0);
        let stops = stops.entry(server).or_insert_with(|| joined(allowed_stops(history, server)));
        let wrong = match before.and_then(|before| Some((before, pauses(history, server, before.at, at)?))) {
            _ if clock_ms == 0 => None,
            Some((before, pauses)) => {
                let stopped = common(stops, before.at, at);
                let due = dues.get(&(server, before.clock_ms)).filter(|_| pauses.is_empty());
                let due = due.filter(|(known, _)| led_for(history, server, *known, at) > POLL + PULSE);
                findings.judged("leader_clock: never fast");
                findings.judged_if("leader_clock: never slow", stopped < at - before.at);
                findings.judged_if("leader_clock: due entries", due.is_some());
                wrong_rate(history, before, *stamp, &pauses, stopped).or_else(|| late(due?, *stamp))
            }
            None => wrong_start(history, highest_ms, *stamp, findings),
        };
        if let Some(wrong) = wrong {
            findings.broken(at, format!("server {server} stamped an entry with {clock_ms} ms, {wrong}"));
        }
        highest_ms = clock_ms.max(highest_ms);
    }
}

/// Returns the lengths of a server's pauses in this interval, or `None` if the server went down.
fn pauses(history: &History, server: Server, from: Time, to: Time) -> Option<Vec<Time>> {
    let (machine, mut since, mut lengths) = (Machine::Server(server), None, Vec::new());
    let later = &history.conditions[history.conditions.partition_point(|changed| changed.at < from)..];
    for changed in later.iter().take_while(|changed| changed.at <= to) {
        match changed.now {
            Condition::Down(down) if down == machine => return None,
            Condition::Paused(paused) if paused == machine => since = Some(changed.at),
            Condition::Up(up) if up == machine => lengths.extend(since.take().map(|since| changed.at - since)),
            _ => {}
        }
    }
    Some(lengths)
}

fn wrong_rate(history: &History, before: Stamp, now: Stamp, pauses: &[Time], stopped: Time) -> Option<String> {
    let (ppm, passed, advanced_ms) =
        (history.drift_ppm_max, now.at - before.at, now.clock_ms.abs_diff(before.clock_ms));
    let noticed = pauses.iter().filter(|pause| **pause > at_slowest(PAUSE_NOTICED_MS, ppm));
    let ran_max = passed - noticed.map(|pause| pause - 2 * PULSE).sum::<Time>();
    let ran_min = passed.saturating_sub(pauses.iter().map(|pause| pause + PULSE).sum::<Time>() + stopped);
    let is_wrong = now.clock_ms < before.clock_ms
        || at_fastest(advanced_ms, ppm) > ran_max + ROUNDING
        || at_slowest(advanced_ms, ppm) + ROUNDING < ran_min;
    let paused = pauses.iter().sum();
    let what =
        || format!("{} after one with {} ms, and was paused for {}", time(passed), before.clock_ms, time(paused));
    is_wrong.then(what)
}

/// A new leader continues from a timestamp in the log, and counts only the time in which it has led
/// its term. Doubts may have split that time before its first entry.
fn wrong_start(history: &History, highest_ms: u64, now: Stamp, findings: &mut Findings) -> Option<String> {
    let led = history.leaders.iter().rfind(|led| led.server == now.server && led.from <= now.at)?;
    findings.judged("leader_clock: new leaders");
    let advanced = at_fastest(now.clock_ms.saturating_sub(highest_ms), history.drift_ppm_max);
    let in_term = history.leaders.iter().filter(|spell| (spell.server, spell.term) == (led.server, led.term));
    let earlier: Time = in_term.filter(|spell| spell.until <= led.from).map(|spell| spell.until - spell.from).sum();
    let has_led = earlier + now.at - led.from;
    let what = || format!("{} after it began to lead; the clock stood at {highest_ms} ms", time(has_led));
    (advanced > has_led + PULSE).then(what)
}

/// For each server and timestamp: when the server applied the last entry with that timestamp, and
/// the time on the state's clock at which the next entry was due then.
fn dues(facts: &Facts<'_>) -> BTreeMap<(Server, u64), (Time, u64)> {
    let mut dues = BTreeMap::new();
    for applied in facts.history.applied.iter().filter(|applied| !applied.installed) {
        let Some(entry) = facts.history.entries.get(&applied.index) else { continue };
        let key = (applied.server, entry.stamp_ms);
        match entry.next_deadline_ms.zip(entry.clock_ms) {
            Some((deadline_ms, clock_ms)) => dues.insert(key, (applied.at, deadline_ms.min(clock_ms + TICK_MS))),
            None => dues.remove(&key),
        };
    }
    dues
}

/// A leader proposes nothing while it doubts its majority.
fn led_for(history: &History, server: Server, from: Time, to: Time) -> Time {
    let doubted: Time = doubts(history, server).map(|(begin, end)| end.min(to).saturating_sub(begin.max(from))).sum();
    to.saturating_sub(from) - doubted
}

fn late(&(known, due_ms): &(Time, u64), now: Stamp) -> Option<String> {
    let is_late = now.clock_ms * MS > due_ms * MS + POLL;
    is_late.then(|| format!("but has known since {} that an entry was due at {due_ms} ms", time(known)))
}

#[cfg(test)]
mod tests {
    use super::{super::hand::*, MS, check};
    use crate::history::*;

    /// Server 1 leads from 1 s on, and proposes these timestamps at these times in milliseconds.
    fn stamped(stamps: &[(Time, u64)]) -> History {
        let stamp = |&(at_ms, clock_ms)| Stamp { server: 1, term: 1, at: at_ms * MS, clock_ms };
        let leaders = vec![Led { server: 1, term: 1, from: 1_000 * MS, until: 9_000 * MS }];
        History { stamps: stamps.iter().map(stamp).collect(), leaders, ..History::default() }
    }

    #[test]
    fn the_clock_runs_as_fast_as_true_time_from_the_election_on() {
        accepts(check, &stamped(&[(1_100, 90), (2_100, 1_090)]));
        rejects(check, &stamped(&[(1_100, 90), (2_100, 1_100)]), "after one with 90 ms");
        rejects(check, &stamped(&[(1_100, 90), (2_100, 1_080)]), "after one with 90 ms");
        rejects(check, &stamped(&[(1_100, 1_100)]), "began to lead");
    }

    #[test]
    fn the_first_entry_counts_the_terms_time_before_a_doubt_but_not_the_doubt() {
        let after_leading = |term, clock_ms| {
            let mut history = stamped(&[(1_100, clock_ms)]);
            history.leaders.insert(0, Led { server: 1, term, from: 100 * MS, until: 500 * MS });
            history
        };
        accepts(check, &after_leading(1, 500));
        rejects(check, &after_leading(1, 1_000), "began to lead");
        rejects(check, &after_leading(0, 500), "began to lead");
    }

    #[test]
    fn a_pause_does_not_count() {
        let paused = |clock_ms| {
            let (server, change) = (Machine::Server(1), |at_ms: Time, now| Changed { at: at_ms * MS, now });
            let conditions = vec![change(1_200, Condition::Paused(server)), change(2_000, Condition::Up(server))];
            History { conditions, ..stamped(&[(1_100, 90), (2_100, clock_ms)]) }
        };
        accepts(check, &paused(340));
        rejects(check, &paused(1_090), "paused for 0.8");
    }

    #[test]
    fn a_late_expiry_is_rejected() {
        let next_at = |at_ms| {
            let mut history = stamped(&[(1_100, 100), (at_ms, at_ms - 1_000)]);
            let entry = Entry { stamp_ms: 100, clock_ms: Some(100), next_deadline_ms: Some(600), ..Entry::default() };
            log(&mut history, vec![(1_110 * MS, entry)]);
            history
        };
        accepts(check, &next_at(1_601));
        rejects(check, &next_at(2_000), "due at 600 ms");
    }

    #[test]
    fn an_expiry_may_wait_for_the_end_of_a_doubt_but_no_longer() {
        let next_at = |at_ms| {
            let mut history = stamped(&[(1_100, 100), (at_ms, at_ms - 2_000)]);
            let led = |from: Time, until: Time| Led { server: 1, term: 1, from: from * MS, until: until * MS };
            history.leaders = vec![led(1_000, 2_000), led(3_000, 9_000)];
            let entry = Entry { stamp_ms: 100, clock_ms: Some(100), next_deadline_ms: Some(600), ..Entry::default() };
            log(&mut history, vec![(2_500 * MS, entry)]);
            history
        };
        accepts(check, &next_at(3_001));
        rejects(check, &next_at(3_400), "due at 600 ms");
    }
}
