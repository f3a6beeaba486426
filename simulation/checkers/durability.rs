//! Every acknowledged write is in the applied log, and the final keyspace is the result of that
//! log.

use std::collections::BTreeMap;

use super::Findings;
use super::facts::{Facts, say};
use crate::history::{Action, Answer, Call, Ended};

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    for call in &facts.history.calls {
        if let Some(missing) = missing(facts, call, findings) {
            findings.broken(call.end, format!("lost: {missing}; {}", say(call)));
        }
    }
    last(facts, findings);
}

/// If this call's write was acknowledged but is missing from the log, returns a description of the
/// lost write.
fn missing(facts: &Facts<'_>, call: &Call, findings: &mut Findings) -> Option<String> {
    let Ended::Ok(answer) = &call.ended else { return None };
    let revision = answer.made()?;
    let writes: Vec<(&str, Option<&str>)> = match (&call.action, answer) {
        (Action::Delete { key }, _) => vec![(key, None)],
        (Action::PutNext { value, .. }, Answer::Named { key, .. }) => vec![(key, Some(value))],
        (action, _) => action.puts().into_iter().map(|(key, value)| (key, Some(value))).collect(),
    };
    let stands = |key: &str, value: Option<&str>| {
        let versions = facts.by_key.get(key).map(Vec::as_slice).unwrap_or_default();
        versions.iter().any(|version| version.revision == revision && version.value.as_deref() == value)
    };
    findings.judged_if("durability: writes", !writes.is_empty());
    let lost = writes.into_iter().find(|(key, value)| !stands(key, *value));
    let say = |(key, value): (&str, Option<&str>)| match value {
        Some(value) => format!("revision {revision} doesn't have {key}={value}"),
        None => format!("revision {revision} doesn't have {key} deleted"),
    };
    lost.map(say)
}

fn last(facts: &Facts<'_>, findings: &mut Findings) {
    let history = facts.history;
    let until = facts.last_revision();
    if history.last.is_empty() && history.liveness.iter().any(|tried| tried.done.is_none()) {
        findings.unknown("the keyspace couldn't be read at the end");
        return;
    }
    let mut read: BTreeMap<&str, (&str, u64)> = BTreeMap::new();
    for seen in &history.last {
        read.insert(&seen.key, (&seen.value, seen.mod_revision));
    }
    for key in facts.by_key.keys() {
        findings.judged("durability: final state");
        let (made, found) = (facts.value_at(key, until), read.remove(key));
        if made != found {
            findings.broken(
                history.end,
                format!("the log left {key} {}, and at the end it is {}", say_value(made), say_value(found)),
            );
        }
    }
    for (key, found) in read {
        findings
            .broken(history.end, format!("at the end {key} is {}, which the log never wrote", say_value(Some(found))));
    }
}

fn say_value(value: Option<(&str, u64)>) -> String {
    value.map_or("missing".to_owned(), |(value, revision)| format!("{value:?} of revision {revision}"))
}

#[cfg(test)]
mod tests {
    use super::super::hand::*;
    use super::check;
    use crate::history::*;

    fn written() -> History {
        let mut history = calls(vec![
            call(1, 10, 20, put("a", "x"), wrote(1)),
            call(
                1,
                30,
                40,
                Action::PutAll { pairs: vec![("a".into(), "y".into()), ("b".into(), "z".into())] },
                wrote(2),
            ),
            call(1, 50, 60, delete("a"), wrote(3)),
            call(2, 50, 60, put("c", "maybe"), Ended::Unknown),
        ]);
        let second = [version(2, "a", Some("y")), version(2, "b", Some("z"))];
        let first = changes(&[version(1, "a", Some("x"))]);
        log(&mut history, vec![(15, first), (35, changes(&second)), (55, changes(&[version(3, "a", None)]))]);
        history.last = vec![seen("b", "z", 2)];
        history
    }

    #[test]
    fn acknowledged_writes_that_stay_are_accepted() {
        accepts(check, &written());
        let mut early = written();
        (early.last, early.last_revision) = (vec![seen("a", "y", 2), seen("b", "z", 2)], 2);
        accepts(check, &early);
    }

    #[test]
    fn a_lost_write_is_rejected() {
        let mut history = written();
        history.entries.remove(&1);
        rejects(check, &history, "revision 1");
        let mut history = written();
        history.entries.get_mut(&2).unwrap().changes.pop();
        rejects(check, &history, "b=z");
        let mut history = written();
        history.entries.remove(&3);
        rejects(check, &history, "a deleted");
    }

    #[test]
    fn a_final_keyspace_that_differs_from_the_log_is_rejected() {
        for last in
            [vec![], vec![seen("b", "y", 2)], vec![seen("b", "z", 2), seen("d", "?", 9)], vec![seen("b", "z", 1)]]
        {
            let history = History { last, ..written() };
            rejects(check, &history, "at the end");
        }
    }
}
