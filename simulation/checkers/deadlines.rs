//! A session expires in the first log entry at or after its deadline. The deadline is one TTL after
//! the session's last renewal. Also, every acknowledged renewal is in the log, and found its
//! session alive.
//!
//! All times are read from the state's clock, so clock drift and message delays don't affect the
//! check.

use std::collections::BTreeMap;

use ringfence_probes::hit;

use super::{
    Findings,
    facts::{Facts, time},
    marks,
};
use crate::history::{Renewed, Time};

/// Maximum number of sessions that one entry expires.
pub(super) const EXPIRIES_MAX: usize = 256;

struct Session {
    ttl_ms: u64,
    deadline_ms: u64,
}

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let mut sessions: BTreeMap<u64, Session> = BTreeMap::new();
    let mut renewed: BTreeMap<u64, Vec<Time>> = BTreeMap::new();
    let (mut before, mut clock_before) = (None, None);
    for (&index, entry) in &facts.history.entries {
        let at = facts.shown_at(index);
        // Skip the check if the log has a gap, or an entry lacks the state's clock.
        let (Some(clock_ms), true) = (entry.clock_ms, before.is_none_or(|before| before + 1 == index)) else { return };
        before = Some(index);
        for session in &entry.expired {
            findings.judged_if("deadlines: never early", sessions.contains_key(session));
            if let Some(Session { deadline_ms, .. }) = sessions.remove(session).filter(|old| old.deadline_ms > clock_ms)
            {
                let what = format!("session {session} ended at {clock_ms} ms of the state's clock in entry {index}");
                findings.broken(at, format!("{what}, and its deadline was {deadline_ms} ms"));
            }
        }
        let due = |(_, session): &(&u64, &Session)| session.deadline_ms <= clock_ms;
        if entry.expired.len() == EXPIRIES_MAX && sessions.iter().any(|session| due(&session)) {
            hit(marks::EXPIRIES_LEFT);
        }
        // Raft's own entries, such as a change of members, don't reach the state.
        let is_rafts = clock_before.replace(clock_ms) == Some(clock_ms) && entry.stamp_ms == 0;
        let must_expire_all = !is_rafts && entry.expired.len() < EXPIRIES_MAX && !sessions.is_empty();
        findings.judged_if("deadlines: never late", must_expire_all);
        let late = sessions.iter().find(due).filter(|_| must_expire_all);
        if let Some((session, Session { deadline_ms, .. })) = late {
            let what = format!("session {session} is there after entry {index} at {clock_ms} ms of the state's clock");
            findings.broken(at, format!("{what}, and its deadline was {deadline_ms} ms"));
            return;
        }
        for (session, ttl_ms) in &entry.opened {
            sessions.insert(*session, Session { ttl_ms: *ttl_ms, deadline_ms: clock_ms + ttl_ms });
            renewed.entry(*session).or_default().push(at);
        }
        for id in &entry.renewed {
            if let Some(session) = sessions.get_mut(id) {
                if session.deadline_ms <= clock_ms {
                    findings.broken(at, format!("entry {index} renewed session {id} after its deadline"));
                }
                session.deadline_ms = clock_ms + session.ttl_ms;
            }
            renewed.entry(*id).or_default().push(at);
        }
        for session in &entry.closed {
            sessions.remove(session);
        }
        // `opened` lists only a session's first opening. A later one renews it, or opens it again.
        for (session, ttl_ms) in &entry.alive {
            sessions.insert(*session, Session { ttl_ms: *ttl_ms, deadline_ms: clock_ms + ttl_ms });
            renewed.entry(*session).or_default().push(at);
        }
        for (id, remaining_ms) in &entry.remaining_ms {
            findings.judged_if("deadlines: whole TTL", sessions.contains_key(id));
            if let Some(Session { ttl_ms, .. }) = sessions.get(id).filter(|session| session.ttl_ms != *remaining_ms) {
                findings.broken(at, format!("entry {index} gave session {id} {remaining_ms} ms, not {ttl_ms} ms"));
            }
        }
    }
    for Renewed { session, sent, acknowledged, .. } in &facts.history.renewals {
        findings.judged("deadlines: renewals");
        let meanwhile = |at: &Time| sent <= at && at <= acknowledged;
        if !renewed.get(session).is_some_and(|times| times.iter().any(meanwhile)) {
            let (from, to) = (time(*sent), time(*acknowledged));
            let what =
                format!("session {session} got a renewal acknowledged between {from} and {to}, but wasn't renewed");
            findings.broken(*acknowledged, what);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::hand::*;
    use super::check;
    use crate::history::*;

    /// Builds a history with a session whose TTL is 1000 ms. The session is opened at 0 ms, is
    /// renewed at 500 ms, and expires at `ended` ms.
    fn session(ended: u64) -> History {
        let mut history = calls(vec![]);
        let entry = |clock_ms, entry| (clock_ms, Entry { clock_ms: Some(clock_ms), ..entry });
        log(
            &mut history,
            vec![
                entry(0, Entry { opened: vec![(7, 1_000)], ..Entry::default() }),
                entry(500, Entry { renewed: vec![7], ..Entry::default() }),
                entry(ended, Entry { expired: vec![7], ..Entry::default() }),
            ],
        );
        history
    }

    #[test]
    fn a_session_ends_at_its_deadline() {
        accepts(check, &session(1_500));
        rejects(check, &session(1_499), "ended at 1499 ms");
        let mut late = session(1_600);
        late.entries.get_mut(&3).expect("the last entry").expired.clear();
        rejects(check, &late, "is there after entry 3");
        late.entries.get_mut(&2).expect("the second entry").closed.push(7);
        accepts(check, &late);
    }

    #[test]
    fn a_resent_opening_gives_the_whole_ttl() {
        let resent = |remaining_ms| {
            let mut history = session(1_500);
            let (alive, remaining_ms) = (vec![(7, 1_000)], vec![(7, remaining_ms)]);
            history.entries.insert(2, Entry { clock_ms: Some(500), alive, remaining_ms, ..Entry::default() });
            history
        };
        accepts(check, &resent(1_000));
        rejects(check, &resent(500), "500 ms, not 1000 ms");
    }

    #[test]
    fn an_acknowledged_renewal_that_the_log_lacks_is_rejected() {
        let told = |sent, acknowledged| {
            let renewals = vec![Renewed { session: 7, ttl_ms: 1_000, sent, acknowledged }];
            History { renewals, ..session(1_500) }
        };
        accepts(check, &told(450, 550));
        rejects(check, &told(510, 550), "wasn't");
    }

    #[test]
    fn a_session_that_a_full_entry_leaves_over_is_not_renewed() {
        let left_over = |renewed| {
            let mut history = session(1_500);
            let full = Entry { clock_ms: Some(1_500), expired: (100..356).collect(), renewed, ..Entry::default() };
            history.entries.insert(3, full);
            history
        };
        accepts(check, &left_over(vec![]));
        rejects(check, &left_over(vec![7]), "after its deadline");
    }
}
