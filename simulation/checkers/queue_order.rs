//! A lock's owners are always the longest run of claims at the front of the queue that can share
//! the lock. No claim overtakes another, no waiter is left waiting when it could own the lock, and
//! a waiter that gives up leaves the queue.

use std::collections::{BTreeMap, BTreeSet};

use ringfence_probes::hit;

use super::{
    Findings,
    facts::{Facts, acquired, time},
    marks,
    permits::Permits,
    queues::{Queue, Queues},
    weather::Weather,
};
use crate::history::{Action, Awaited, Ended, Mode, Time, Wait};

/// Maximum time between a caller giving up its wait and the withdrawal of its claim. The server and
/// the client both withdraw the claim immediately, but their requests may be lost and need retries.
const WITHDRAWN_AFTER: Time = 25_000_000_000;
const WITHDRAWN_WHEN_CALM: Time = 1_000_000_000;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let mut permits: BTreeMap<&str, Permits> = BTreeMap::new();
    let mut queues = Queues::default();
    for (&index, entry) in &facts.history.entries {
        let mut touched = queues.follow(facts, index, entry);
        for (name, _) in &entry.permits {
            permits.entry(name).or_default();
            touched.insert(name);
        }
        for (name, permits) in &mut permits {
            permits.entry(entry.permits.iter().filter(|(set, _)| set == name).map(|(_, permits)| *permits));
        }
        for name in touched {
            let granted = entry.granted.iter().filter(|(granted, ..)| granted == name).map(|(.., token)| *token);
            let set = permits.entry(name).or_default();
            let is_contended =
                queues.0.get(name).is_some_and(|queue| queue.values().filter(|(mode, _)| mode.is_some()).count() > 1);
            findings.judged_if("queue_order: turns", is_contended);
            let wrong = queues.0.get(name).and_then(|queue| wrong(queue, set, &granted.collect()));
            if let Some(wrong) = wrong {
                findings.broken(facts.shown_at(index), format!("{name}, after entry {index}: {wrong}"));
            }
        }
    }
    given_up(facts, findings);
    withdrawn_at_once(facts, findings);
}

/// Describes a violation in a queue, if there is one. `granted` contains the tokens of the new
/// owners. Only new owners are checked against the number of permits, since existing owners keep
/// the lock when that number is lowered.
fn wrong(queue: &Queue, set: &Permits, granted: &BTreeSet<u64>) -> Option<String> {
    let mut owners = 0;
    let first = queue.values().next().and_then(|(mode, _)| *mode)?;
    let mut open = true;
    for (token, (mode, owner)) in queue {
        open = open
            && match ((*mode)?, first) {
                _ if owners == 0 => true,
                (Mode::Shared, Mode::Shared) => true,
                (Mode::Permits(_), Mode::Permits(named)) => match (set.now, owner) {
                    (None, _) => owners < named as usize,
                    (Some(permits), false) => owners < permits as usize,
                    (_, true) => !granted.contains(token) || owners < set.most(named) as usize,
                },
                _ => false,
            };
        if !open && first == Mode::Shared && *mode == Some(Mode::Shared) {
            hit(marks::READER_WAITED);
        }
        match (open, owner) {
            (true, false) => {
                return Some(format!("token {token} waits, although nobody is in its way: {}", say(queue)));
            }
            (false, true) => return Some(format!("token {token} owns it, although it isn't its turn: {}", say(queue))),
            _ => owners += usize::from(open),
        }
    }
    None
}

fn say(queue: &Queue) -> String {
    let claims = queue.iter().map(|(token, (mode, owner))| {
        let mode = mode.map_or("of unknown mode".to_owned(), |mode| mode.to_string());
        format!("{token} ({mode}{})", if *owner { ", owns" } else { "" })
    });
    claims.collect::<Vec<_>>().join(", ")
}

/// Checks that our client withdraws its claim at once when it gives up, until the first fault.
fn withdrawn_at_once(facts: &Facts<'_>, findings: &mut Findings) {
    let (history, weather) = (facts.history, Weather::of(facts));
    let held: BTreeSet<u64> = acquired(history).map(|(_, token)| token).collect();
    for Wait { from, until, awaited, .. } in history.waits.iter().filter(|wait| wait.server.is_none()) {
        let due = until + WITHDRAWN_WHEN_CALM + 4 * weather.delay(*from, *until);
        let (Awaited::Grant { lock, session }, true) = (awaited, due < history.calm_until) else { continue };
        let Some((first, last)) = facts.newest_at(*from).zip(facts.newest_at(*until)) else { continue };
        for (token, claim) in facts.claims.range(first + 1..last + 1).filter(|(token, _)| !held.contains(token)) {
            findings.judged_if("queue_order: withdrawn at once", (claim.name, claim.session) == (lock, *session));
            let stays = claim.ended.is_none_or(|ended| facts.shown_at(ended) > due);
            if stays && (claim.name, claim.session) == (lock, *session) {
                findings
                    .broken(due, format!("{lock}: token {token} stays, but its caller gave up at {}", time(*until)));
            }
        }
    }
}

/// Checks that a claim exists only while its caller holds the lock, waits for the lock, or has just
/// given up.
fn given_up(facts: &Facts<'_>, findings: &mut Findings) {
    let history = facts.history;
    let held: BTreeSet<u64> = acquired(history).map(|(_, token)| token).collect();
    let mut released: BTreeSet<u64> = BTreeSet::new();
    let mut asked: BTreeMap<(&str, u64), Vec<(Time, Time)>> = BTreeMap::new();
    for call in &history.calls {
        match (&call.action, &call.ended) {
            (Action::Release { token, .. } | Action::ForceRelease { token, .. }, Ended::Ok(_)) => {
                released.insert(*token);
            }
            (Action::Acquire { lock, session, .. }, _) => {
                asked.entry((lock, *session)).or_default().push((call.start, call.end));
            }
            _ => {}
        }
    }
    let mut first: BTreeMap<u64, Time> = BTreeMap::new();
    for (&index, entry) in &history.entries {
        for (_, _, token, _) in &entry.claimed {
            first.entry(*token).or_insert_with(|| facts.shown_at(index));
        }
    }
    let weather = Weather::of(facts);
    for (token, claim) in &facts.claims {
        let name = claim.name;
        let until = claim.ended.map_or(history.end, |ended| facts.shown_at(ended));
        if released.contains(token) {
            findings.judged("queue_order: released");
            if claim.ended.is_none() {
                findings.broken(history.end, format!("{name}: token {token} was released and is still there"));
            }
        } else if let Some(from) = first.get(token).filter(|_| !held.contains(token)) {
            // Any call that had begun when the claim appeared may have created the claim, so take
            // the latest end time among those calls. A call whose connection broke may have made
            // several claims.
            let calls = asked.get(&(name, claim.session)).into_iter().flatten();
            let last = calls.filter(|(start, _)| start <= from).map(|(_, end)| *end).max();
            // Extend the bound by the time in which the cluster could apply no entries.
            let latest = |last: Time| last.saturating_add(WITHDRAWN_AFTER + weather.idle(last, until));
            findings.judged_if("queue_order: withdrawn", last.is_some());
            if let Some(last) = last.filter(|last| latest(*last) < until) {
                let what = format!(
                    "{name}: token {token} was still there at {}, and since {} nobody waited for it",
                    time(until),
                    time(last)
                );
                // Report the violation at the time when the caller gave up.
                findings.broken(last, what);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::hand::*;
    use super::check;
    use crate::history::*;

    const X: Mode = Mode::Exclusive;
    const S: Mode = Mode::Shared;
    const P: Mode = Mode::Permits(2);

    /// Builds a history with one claim for each element of `claimed`, which gives the claim's mode
    /// and whether the claim is granted. Sessions and tokens are numbered from 1.
    fn queue(claimed: &[(Mode, bool)]) -> History {
        of_log((1..).zip(claimed).map(|(n, (mode, granted))| (n, claims("l", n, n, *mode, *granted))).collect())
    }

    /// Adds an applied entry every half second.
    fn busy(mut history: History) -> History {
        let applied = |half| Applied {
            server: 1,
            life: 1,
            at: half * 500_000_000,
            index: 1_000 + half,
            hash: half,
            revision: 3,
            installed: false,
        };
        history.applied.extend((1..200).map(applied));
        history
    }

    #[test]
    fn queues_in_order_are_accepted() {
        accepts(check, &queue(&[(X, true), (X, false), (S, false)]));
        accepts(check, &queue(&[(S, true), (S, true), (X, false), (S, false)]));
        accepts(check, &queue(&[(P, true), (P, true), (P, false)]));
        let mut handed = queue(&[(X, true), (S, false), (S, false), (X, false)]);
        handed.entries.insert(5, leaves("l", 1, 1, 5, &[("l", 2, 2), ("l", 3, 3)]));
        // The middle claim leaves. The first claim is requested again, and keeps its position in
        // the queue.
        handed.entries.insert(6, leaves("l", 3, 3, 6, &[]));
        handed.entries.insert(7, Entry { claimed: vec![("l".into(), 2, 2, S)], ..Entry::default() });
        accepts(check, &handed);
    }

    #[test]
    fn a_claim_that_overtakes_is_rejected() {
        rejects(check, &queue(&[(S, true), (X, false), (S, true)]), "its turn");
        rejects(check, &queue(&[(X, true), (X, true)]), "its turn");
        rejects(check, &queue(&[(P, true), (P, true), (P, true)]), "its turn");
        let mut jumped = queue(&[(X, true), (X, false), (X, false)]);
        jumped.entries.insert(4, leaves("l", 1, 1, 4, &[("l", 3, 3)]));
        rejects(check, &jumped, "token 2 waits");
    }

    #[test]
    fn set_permits_override_those_that_claims_state() {
        let with = |claimed: &[(Mode, bool)], sets: &[(u64, u32)]| {
            let mut history = queue(claimed);
            for (index, set) in sets {
                history.entries.get_mut(index).expect("an entry").permits.push(("l".into(), *set));
            }
            history
        };
        let three = [(P, true), (P, true), (P, true)];
        accepts(check, &with(&three, &[(1, 3)]));
        accepts(check, &with(&[(P, true), (P, true), (P, true), (P, false)], &[(1, 3), (4, 1)]));
        rejects(check, &with(&three, &[(1, 3), (2, 2)]), "its turn");
        rejects(check, &with(&[(P, true), (P, true), (P, false)], &[(1, 3)]), "token 3 waits");
    }

    #[test]
    fn a_forgotten_waiter_is_rejected() {
        rejects(check, &queue(&[(X, false)]), "token 1 waits");
        rejects(check, &queue(&[(S, true), (S, false)]), "token 2 waits");
        let mut forgotten = queue(&[(X, true), (X, false)]);
        forgotten.entries.insert(3, leaves("l", 1, 1, 3, &[]));
        rejects(check, &forgotten, "token 2 waits");
    }

    #[test]
    fn a_cancelled_claim_must_be_gone_at_the_end() {
        let mut history = busy(queue(&[(X, true), (X, false)]));
        history.calls =
            vec![call(1, 1, 2, acquire("l", X, 1), token(1)), call(2, 2, 100, acquire("l", X, 2), refused())];
        history.end = 1_000_000_000;
        accepts(check, &history);
        history.end = 100_000_000_000;
        rejects(check, &history, "nobody waited");
        history.calls[1].ended = Ended::Unknown;
        rejects(check, &history, "nobody waited");
        history.calls[1].end = history.end;
        accepts(check, &history);
        history.calls.push(call(1, 200, 300, release("l", 1, 1), done()));
        rejects(check, &history, "still there");
    }

    #[test]
    fn a_cancelled_claim_must_be_gone_soon() {
        let mut history = queue(&[(X, true), (X, false)]);
        history.entries.insert(3, leaves("l", 2, 2, 3, &[]));
        history.calls =
            vec![call(1, 1, 2, acquire("l", X, 1), token(1)), call(2, 2, 100, acquire("l", X, 2), refused())];
        let left_at = |at| {
            let mut history = History { end: 100_000_000_000, ..history.clone() };
            let left = Applied { server: 1, life: 1, at, index: 3, hash: 0, revision: 3, installed: false };
            history.applied.push(left);
            history
        };
        accepts(check, &busy(left_at(20_000_000_000)));
        rejects(check, &busy(left_at(40_000_000_000)), "nobody waited");
        // The claim may belong to a longer call, which made a second claim after its connection
        // broke.
        let mut again = busy(left_at(40_000_000_000));
        again.calls.push(call(2, 2, 39_000_000_000, acquire("l", X, 2), token(9)));
        accepts(check, &again);
        // The withdrawal may be late if the cluster applied no entries meanwhile.
        accepts(check, &left_at(40_000_000_000));
        // A leader that merely has nothing to write is no excuse.
        rejects(check, &silent(left_at(40_000_000_000), 0, 0), "nobody waited");
    }
}
