//! The numbers of sequential names only grow, across all prefixes, snapshots and restarts. The
//! state machine issues each number only once, and the caller receives the number that was issued
//! for its key.

use std::collections::BTreeMap;

use super::{
    Findings,
    facts::{Facts, say},
};
use crate::history::{Action, Answer, Ended, Version};

/// The number of digits that the state appends to a sequential name.
const DIGITS: usize = 20;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let mut by_value: BTreeMap<&str, Vec<&Version>> = BTreeMap::new();
    let mut last: Option<(u64, &Version)> = None;
    for (index, version) in &facts.versions {
        let (Some(number), Some(value)) = (number(&version.key), &version.value) else { continue };
        by_value.entry(value).or_default().push(version);
        findings.judged_if("numbered_names: order", last.is_some());
        if let Some((before, other)) = last.filter(|(before, _)| number <= *before) {
            let (key, revision) = (&version.key, version.revision);
            let what =
                format!("{key} of revision {revision} after {} of {}: {number}, {before}", other.key, other.revision);
            findings.broken(facts.shown_at(*index), what);
        }
        last = Some((number, version));
    }
    for call in &facts.history.calls {
        let Action::PutNext { prefix, value } = &call.action else { continue };
        let made = by_value.get(value.as_str()).map(Vec::as_slice).unwrap_or_default();
        findings.judged("numbered_names: answers");
        let wrong = match (&call.ended, made) {
            (_, [_, _, ..]) => "done more than once",
            (Ended::Ok(Answer::Named { key, revision }), made) => match made {
                [version] if (&version.key, version.revision) == (key, *revision) && key.starts_with(prefix) => {
                    continue;
                }
                _ => "no such key was made",
            },
            (Ended::Refused(_), [_]) => "refused and done",
            _ => continue,
        };
        findings.broken(call.end, format!("{wrong}: {}", say(call)));
    }
}

/// Parses the number of a sequential name. The workload creates all such names below `q/`.
fn number(key: &str) -> Option<u64> {
    let name = key.strip_prefix("q/")?;
    name.get(name.len().checked_sub(DIGITS)?..)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::super::hand::*;
    use super::check;
    use crate::history::*;

    fn key(prefix: &str, number: u64) -> String {
        format!("q/{prefix}{number:020}")
    }

    fn named(made: &[(&str, u64)], ended: Ended) -> History {
        let list = vec![call(1, 1, 90, Action::PutNext { prefix: "q/a".into(), value: "v1".into() }, ended)];
        let entries = (1..).zip(made).map(|(revision, (prefix, number))| {
            let value = format!("v{revision}");
            (revision, changes(&[version(revision, &key(prefix, *number), Some(&value))]))
        });
        with_log(list, entries.collect())
    }

    #[test]
    fn numbers_that_grow_are_accepted_and_others_rejected() {
        let first = || Ended::Ok(Answer::Named { key: key("a", 1), revision: 1 });
        accepts(check, &named(&[("a", 1), ("b", 2), ("a", 7)], first()));
        rejects(check, &named(&[("a", 1), ("b", 3), ("a", 2)], first()), "after q/b");
        rejects(check, &named(&[("a", 1), ("b", 1)], first()), "after q/a");
    }

    #[test]
    fn a_name_that_was_never_issued_is_rejected() {
        let told = |number, revision| Ended::Ok(Answer::Named { key: key("a", number), revision });
        rejects(check, &named(&[("a", 1)], told(2, 1)), "no such key");
        rejects(check, &named(&[("b", 1)], told(1, 1)), "no such key");
        rejects(check, &named(&[("a", 1)], refused()), "refused and done");
        accepts(check, &named(&[("a", 1)], Ended::Unknown));
    }
}
