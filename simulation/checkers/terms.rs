//! A write takes effect only while the access rules allow it. Writes take effect in the order in
//! which their connection sent them, and never in another user's session. A write is denied only if
//! the rules forbid it.

use std::collections::BTreeMap;

use super::{
    Findings,
    facts::{Facts, say},
};
use crate::history::{Action, Answer, Call, Ended, FORBIDDEN, Terms};

/// Maps each revision to the write that created it.
type Done<'a> = BTreeMap<u64, (&'a Call, Terms)>;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let mut done = Done::new();
    for call in &facts.history.calls {
        let Action::PutOn { terms, key, value } = &call.action else { continue };
        findings.judged_if("terms: foreign sessions", matches!(terms, Terms::Foreign { .. }));
        let versions = facts.by_key.get(key.as_str()).into_iter().flatten();
        let own = versions.filter(|version| version.value.as_ref() == Some(value));
        done.extend(own.map(|version| (version.revision, (call, *terms))));
    }
    for (revision, (call, _)) in done.iter().filter(|(_, (_, terms))| matches!(terms, Terms::Foreign { .. })) {
        let what = format!("done in revision {revision}, although the session isn't the caller's: {}", say(call));
        findings.broken(facts.made_at(*revision).unwrap_or(call.end), what);
    }
    rules(facts, &done, findings);
    order(facts, &done, findings);
}

/// One version of the access rules.
struct Rules {
    revision: u64,
    /// True if the rules allow the workload's writes; `None` if that is unknown.
    allow: Option<bool>,
    /// The keyspace's revision when the rules came into force. `from` is the time at which they
    /// came into force.
    after: u64,
    from: u64,
}

fn rules(facts: &Facts<'_>, done: &Done<'_>, findings: &mut Findings) {
    let told = facts.history.calls.iter().filter_map(|call| match (&call.action, &call.ended) {
        (Action::ChangeRules { allows }, Ended::Ok(Answer::Rules { revision })) => Some((*revision, *allows)),
        _ => None,
    });
    let changes: BTreeMap<u64, Option<bool>> = told.collect();
    let mut allow = Some(true);
    let mut all = vec![Rules { revision: 0, allow, after: 0, from: 0 }];
    for (index, entry) in &facts.history.entries {
        for (revision, after) in &entry.rules {
            // If the call that changed the rules got no answer, it is unknown what the new rules
            // allow.
            allow = changes.get(revision).and_then(|change| change.or(allow));
            all.push(Rules { revision: *revision, allow, after: *after, from: facts.shown_at(*index) });
        }
    }
    for (revision, (call, terms)) in done {
        let now = all.partition_point(|rules| rules.after < *revision).saturating_sub(1);
        findings.judged_if("terms: allowed writes", matches!(terms, Terms::Allowed) && all[now].allow.is_some());
        if let (Terms::Allowed, Some(Rules { revision: rules, allow: Some(false), .. })) = (terms, all.get(now)) {
            let what = format!("done in revision {revision}, where rules {rules} forbid it");
            findings.broken(facts.made_at(*revision).unwrap_or(call.end), format!("{what}: {}", say(call)));
        }
    }
    let forbidden = |call: &&Call| {
        let by_rules = matches!(&call.ended, Ended::Refused(why) if why == FORBIDDEN);
        by_rules && matches!(call.action, Action::PutOn { terms: Terms::Allowed, .. })
    };
    for call in facts.history.calls.iter().filter(forbidden) {
        let ends = all.iter().skip(1).map(|next| next.from).chain([facts.history.end]);
        let mut meanwhile = all.iter().zip(ends).filter(|(rules, end)| rules.from <= call.end && *end >= call.start);
        findings.judged_if("terms: forbidden writes", meanwhile.clone().all(|(rules, _)| rules.allow.is_some()));
        if meanwhile.all(|(rules, _)| rules.allow == Some(true)) {
            findings.broken(call.end, format!("forbidden, and no rules forbade it: {}", say(call)));
        }
    }
}

fn order(facts: &Facts<'_>, done: &Done<'_>, findings: &mut Findings) {
    let mut changes = facts.history.entries.values().flat_map(|entry| &entry.attached).peekable();
    let mut connections: BTreeMap<u64, u64> = BTreeMap::new();
    let mut last: BTreeMap<u64, u64> = BTreeMap::new();
    for (revision, (call, terms)) in done {
        while let Some((session, connection, _)) = changes.next_if(|(.., after)| after < revision) {
            connections.insert(*session, *connection);
        }
        let Terms::Order { session, connection, sequence } = *terms else { continue };
        let at = facts.made_at(*revision).unwrap_or(call.end);
        findings.judged("terms: order");
        let mut wrong = |what: String| findings.broken(at, format!("{what}, in revision {revision}: {}", say(call)));
        if let Some(now) = connections.get(&session).filter(|now| **now != connection) {
            wrong(format!("the session was attached to connection {now} by then"));
        }
        let before = last.insert(session, sequence).unwrap_or_default();
        if sequence != before + 1 {
            wrong(format!("write {sequence} of the session was done after write {before}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::hand::*;
    use super::check;
    use crate::history::*;

    fn write(terms: Terms, value: &str) -> Call {
        let action = Action::PutOn { terms, key: "k".into(), value: value.into() };
        call(1, 1, 90, action, Ended::Unknown)
    }

    /// Builds a history with these writes in order. Within each entry, the other effects come
    /// before the write.
    fn history(writes: &[(Terms, Entry)]) -> History {
        let values: Vec<String> = (1..=writes.len()).map(|number| format!("v{number}")).collect();
        let list = values.iter().zip(writes).map(|(value, (terms, _))| write(*terms, value)).collect();
        let entries = (1..).zip(writes).zip(&values).map(|((revision, (_, entry)), value)| {
            (revision, Entry { changes: vec![version(revision, "k", Some(value))], ..entry.clone() })
        });
        with_log(list, entries.collect())
    }

    /// Adds acknowledged calls that change the rules.
    fn ruled(mut history: History, rules: &[(u64, Option<bool>)]) -> History {
        let told = rules.iter().map(|(revision, allows)| {
            let ended = Ended::Ok(Answer::Rules { revision: *revision });
            call(2, 1, 2, Action::ChangeRules { allows: *allows }, ended)
        });
        history.calls.extend(told);
        history
    }

    #[test]
    fn a_write_that_the_rules_forbid_is_rejected() {
        let at = |rules, after| Entry { rules: vec![(rules, after)], ..Entry::default() };
        let written = |after| history(&[(Terms::Allowed, at(1, 0)), (Terms::Allowed, at(2, after))]);
        accepts(check, &ruled(written(1), &[(1, Some(true)), (2, Some(true))]));
        rejects(check, &ruled(written(1), &[(1, Some(true)), (2, Some(false))]), "rules 2 forbid it");
        rejects(check, &ruled(written(1), &[(1, Some(false)), (2, None)]), "rules 2 forbid it");
        // The rules changed later in the same entry, or it is unknown what the rules allow.
        accepts(check, &ruled(written(2), &[(1, Some(true)), (2, Some(false))]));
        accepts(check, &ruled(written(1), &[(1, Some(true))]));
    }

    #[test]
    fn a_denial_of_a_write_that_the_rules_allow_is_rejected() {
        let at = |rules, after| Entry { rules: vec![(rules, after)], ..Entry::default() };
        let refused_at = |start, end| {
            let mut history = ruled(
                history(&[(Terms::Allowed, at(1, 0)), (Terms::Allowed, at(2, 2))]),
                &[(1, Some(true)), (2, Some(false))],
            );
            let action = Action::PutOn { terms: Terms::Allowed, key: "k".into(), value: "x".into() };
            history.calls.push(call(3, start, end, action, Ended::Refused(FORBIDDEN.into())));
            history
        };
        accepts(check, &refused_at(1, 5));
        rejects(check, &refused_at(1, 1), "no rules forbade it");
    }

    #[test]
    fn a_write_in_a_foreign_session_is_rejected() {
        let foreign = Terms::Foreign { session: 7 };
        accepts(check, &calls(vec![write(foreign, "v1")]));
        rejects(check, &history(&[(foreign, Entry::default())]), "isn't the caller's");
    }

    #[test]
    fn a_write_before_its_predecessor_is_rejected() {
        let order = |connection, sequence| Terms::Order { session: 7, connection, sequence };
        let plain = |terms| (terms, Entry::default());
        accepts(check, &history(&[plain(order(1, 1)), plain(order(1, 2)), plain(order(1, 3))]));
        rejects(check, &history(&[plain(order(1, 1)), plain(order(1, 3))]), "after write 1");
        rejects(check, &history(&[plain(order(1, 1)), plain(order(1, 1))]), "after write 1");
    }

    #[test]
    fn a_write_over_a_sessions_former_connection_is_rejected() {
        let order = |connection, sequence| Terms::Order { session: 7, connection, sequence };
        let attached = || Entry { attached: vec![(7, 2, 1)], ..Entry::default() };
        accepts(check, &history(&[(order(1, 1), Entry::default()), (order(2, 2), attached())]));
        rejects(check, &history(&[(order(1, 1), Entry::default()), (order(1, 2), attached())]), "connection 2");
    }
}
