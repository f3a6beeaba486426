//! Tokens strictly grow, across all lock names, snapshots, restarts and changes of leader. No two
//! claims share a token.

use std::collections::BTreeMap;

use super::Findings;
use super::facts::{Facts, acquired, say};
use crate::history::{Action, Answer, Call, Ended, Time};

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    log(facts, findings);
    clients(facts, findings);
}

/// Checks the grants in the log.
fn log(facts: &Facts<'_>, findings: &mut Findings) {
    let mut claims: BTreeMap<u64, (&str, u64)> = BTreeMap::new();
    let mut latest: BTreeMap<&str, u64> = BTreeMap::new();
    let mut newest = 0;
    for (&index, entry) in &facts.history.entries {
        let at = facts.shown_at(index);
        newest = entry.changes.iter().map(|version| version.revision).fold(newest, u64::max);
        for (name, session, token, _) in &entry.claimed {
            if let Some((other, of)) =
                claims.insert(*token, (name, *session)).filter(|other| *other != (name.as_str(), *session))
            {
                let what = format!(
                    "token {token} was given to session {session} for {name} in entry {index}, and to session {of} for {other} before"
                );
                findings.broken(at, what);
            }
        }
        for (name, session, token) in &entry.granted {
            if claims.insert(*token, (name, *session)).is_some_and(|other| other != (name.as_str(), *session)) {
                findings
                    .broken(at, format!("token {token} was given twice, the second time for {name} in entry {index}"));
            }
            if *token > newest {
                findings.broken(at, format!("token {token} of {name} isn't a revision that was made by entry {index}"));
            }
            let before = latest.insert(name, *token);
            findings.judged_if("tokens: log", before.is_some());
            if let Some(before) = before.filter(|before| before >= token) {
                findings
                    .broken(at, format!("{name}: token {token} was granted in entry {index}, after token {before}"));
            }
        }
    }
}

/// Checks the tokens that clients received.
fn clients(facts: &Facts<'_>, findings: &mut Findings) {
    let mut ended = acquired(facts.history).map(|(call, token)| (call.end, token, call)).collect::<Vec<_>>();
    let mut begun = ended.clone();
    ended.sort_by_key(|(end, ..)| *end);
    begun.sort_by_key(|(.., call)| call.start);
    let mut ended = ended.into_iter().peekable();
    let earlier = earlier(&facts.history.calls);
    let mut greatest: Option<(u64, &Call)> = None;
    let mut owners: BTreeMap<u64, (&Call, &str, u64)> = BTreeMap::new();
    for (_, token, call) in begun {
        let Action::Acquire { lock, session, .. } = &call.action else { continue };
        while let Some((_, token, from)) = ended.next_if(|(end, ..)| *end < call.start) {
            if greatest.is_none_or(|(most, _)| token > most) {
                greatest = Some((token, from));
            }
        }
        if let Some((other, ..)) = owners.insert(token, (call, lock, *session)).filter(|(other, name, owner)| {
            // A token may be returned again only for the same lock, session and client.
            (*name, *owner, other.client) != (lock, *session, call.client)
        }) {
            findings.broken(call.end, format!("token {token} for two claims: {}; {}", say(other), say(call)));
        }
        let old_claim = earlier.get(&(lock.as_str(), *session)).is_some_and(|first| *first < call.start);
        findings.judged_if("tokens: clients", greatest.is_some() && !old_claim);
        if let Some((most, from)) = greatest.filter(|(most, _)| *most >= token && !old_claim) {
            let what = format!("token {token}, though token {most} was known before: {}; {}", say(call), say(from));
            findings.broken(call.end, what);
        }
        in_log(facts, call, token, findings);
    }
}

/// Finds, for each lock and session, the first call that either got no token or got the same token
/// as an earlier call. Returns the start times of those calls. A later call may be answered with
/// the claim that such a call made, so the later call's token can be old.
fn earlier(calls: &[Call]) -> BTreeMap<(&str, u64), Time> {
    let mut earlier = BTreeMap::new();
    let mut told = BTreeMap::new();
    for call in calls {
        let Action::Acquire { lock, session, .. } = &call.action else { continue };
        let again = match &call.ended {
            Ended::Ok(Answer::Token { token }) => told.insert((lock, *session, *token), ()).is_some(),
            _ => true,
        };
        let first: &mut Time = earlier.entry((lock.as_str(), *session)).or_insert(Time::MAX);
        if again {
            *first = call.start.min(*first);
        }
    }
    earlier
}

fn in_log(facts: &Facts<'_>, call: &Call, token: u64, findings: &mut Findings) {
    let Action::Acquire { lock, session, .. } = &call.action else { return };
    let granted = facts.claims.get(&token).filter(|claim| claim.granted.is_some());
    if !facts.history.entries.is_empty() && granted.is_none_or(|claim| (claim.name, claim.session) != (lock, *session))
    {
        findings.broken(call.end, format!("token {token} was never granted to this session: {}", say(call)));
    }
}

#[cfg(test)]
mod tests {
    use super::super::hand::*;
    use super::check;
    use crate::history::*;

    #[test]
    fn growing_tokens_are_accepted() {
        let history = calls(vec![
            call(1, 10, 20, acquire("a", X, 1), token(5)),
            call(1, 30, 40, acquire("b", X, 1), token(7)),
            call(2, 35, 60, acquire("c", X, 2), token(6)),
            // An unanswered call made the claim.
            call(3, 1, 2, acquire("d", X, 3), Ended::Unknown),
            call(3, 70, 80, acquire("d", X, 3), token(2)),
        ]);
        accepts(check, &history);
        let history = of_log(vec![
            (1, claims("l", 1, 1, X, true)),
            (2, claims("l", 2, 2, X, false)),
            (3, leaves("l", 1, 1, 3, &[("l", 2, 2)])),
        ]);
        accepts(check, &history);
    }

    #[test]
    fn tokens_that_go_back_are_rejected() {
        let then = |lock, session, ended| {
            calls(vec![
                call(1, 10, 20, acquire("a", X, 1), token(5)),
                call(2, 30, 40, acquire(lock, X, session), ended),
            ])
        };
        rejects(check, &then("a", 2, token(4)), "known before");
        rejects(check, &then("b", 2, token(4)), "known before");
        rejects(check, &then("a", 2, token(5)), "two");
        rejects(check, &then("b", 1, token(5)), "two");
        rejects(check, &then("a", 1, token(5)), "two");
    }

    #[test]
    fn a_log_whose_tokens_go_back_is_rejected() {
        let two = |first: Entry, second: Entry| of_log(vec![(1, first), (2, second)]);
        rejects(check, &two(claims("l", 1, 5, X, true), claims("l", 2, 3, X, true)), "after token 5");
        rejects(check, &two(claims("l", 1, 5, X, true), claims("m", 2, 5, X, true)), "for l before");
        // Waiters can't share a token either.
        rejects(check, &two(claims("l", 1, 5, X, false), claims("m", 2, 5, X, false)), "for l before");
        rejects(check, &two(claims("l", 1, 5, X, true), moves(&[("m", 2, 9)], &[])), "isn't a revision");
    }

    #[test]
    fn a_token_that_the_log_does_not_know_is_rejected() {
        for (lock, session, number) in [("l", 1, 8), ("m", 1, 5), ("l", 2, 5)] {
            let history = with_log(
                vec![call(1, 10, 20, acquire(lock, X, session), token(number))],
                vec![(15, claims("l", 1, 5, X, true))],
            );
            rejects(check, &history, "never granted");
        }
    }
}
