//! A read or a backup shows exactly the state at the revision that it reports. Every revision that
//! hasn't been compacted can be read.

use ringfence_probes::hit;

use super::facts::{Facts, say};
use super::{Findings, marks};
use crate::history::{Action, Answer, Ended, Seen};
use crate::report::words;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    for call in &facts.history.calls {
        let is_kept = matches!(call.action, Action::ListAt { revision, .. } if call.ended != Ended::Unknown && facts.compacted_by(call.end) <= revision);
        findings.judged_if("reads: kept revisions", is_kept);
        if let (Action::ListAt { revision, .. }, Ended::Refused(why)) = (&call.action, &call.ended)
            && why == "compacted"
            && facts.compacted_by(call.end) <= *revision
        {
            findings.broken(call.end, format!("nobody compacted beyond revision {revision}: {}", say(call)));
        }
        let Ended::Ok(Answer::Read { found, revision }) = &call.ended else { continue };
        if matches!(call.action, Action::ListAt { .. }) && facts.compacted_by(call.end) == *revision {
            hit(marks::OLDEST_REVISION);
        }
        let expected = match &call.action {
            Action::Get { key, .. } => state_of([key.as_str()].into_iter(), facts, *revision),
            Action::List { prefix, .. } | Action::ListAt { prefix, .. } => state(facts, prefix, *revision),
            Action::Backup => state(facts, "", *revision),
            _ => continue,
        };
        findings.judged("reads: contents");
        if !same(found, &expected) {
            findings.broken(
                call.end,
                format!(
                    "at revision {revision} there was {}, and it saw {}: {}",
                    words::seen(&expected),
                    words::seen(found),
                    say(call)
                ),
            );
        }
    }
}

/// All keys with a prefix at a revision.
pub(super) fn state(facts: &Facts<'_>, prefix: &str, revision: u64) -> Vec<Seen> {
    state_of(facts.keys_under(prefix), facts, revision)
}

/// Compares two lists of keys, ignoring their order.
pub(super) fn same(found: &[Seen], expected: &[Seen]) -> bool {
    let mut sorted: Vec<&Seen> = found.iter().collect();
    sorted.sort_unstable();
    sorted.into_iter().eq(expected)
}

fn state_of<'s>(keys: impl Iterator<Item = &'s str>, facts: &Facts<'_>, revision: u64) -> Vec<Seen> {
    let seen = keys.filter_map(|key| {
        let (value, mod_revision) = facts.value_at(key, revision)?;
        Some(Seen { key: key.into(), value: value.into(), mod_revision })
    });
    seen.collect()
}

#[cfg(test)]
mod tests {
    use super::super::hand::*;
    use super::check;
    use crate::history::*;

    fn asked(action: Action, found: &[Seen], revision: u64) -> History {
        let list = vec![call(1, 100, 110, action, read(found, revision))];
        let both = changes(&[version(2, "a/1", Some("y")), version(2, "a/2", Some("z"))]);
        let first = changes(&[version(1, "a/1", Some("x"))]);
        with_log(list, vec![(10, first), (20, both), (30, changes(&[version(3, "a/1", None)]))])
    }

    fn list() -> Action {
        Action::List { prefix: "a/".into(), read: Read::Linearizable }
    }

    #[test]
    fn the_state_of_its_revision_is_accepted() {
        accepts(check, &asked(stale("a/1", 0), &[seen("a/1", "x", 1)], 1));
        accepts(check, &asked(get("a/1"), &[], 3));
        accepts(check, &asked(list(), &[seen("a/2", "z", 2), seen("a/1", "y", 2)], 2));
        accepts(check, &asked(get("nothing"), &[], 3));
    }

    #[test]
    fn only_revisions_below_a_compaction_may_be_refused() {
        let refused_at = |revision| {
            let list = Action::ListAt { prefix: "a/".into(), revision };
            let compaction = call(1, 1, 2, Action::Compact { revision: 5 }, wrote(5));
            calls(vec![compaction, call(1, 3, 4, list, Ended::Refused("compacted".into()))])
        };
        accepts(check, &refused_at(4));
        rejects(check, &refused_at(5), "nobody compacted beyond revision 5");
    }

    #[test]
    fn a_state_of_another_revision_is_rejected() {
        rejects(check, &asked(get("a/1"), &[seen("a/1", "y", 2)], 3), "revision 3");
        rejects(check, &asked(get("a/1"), &[seen("a/1", "x", 1)], 2), "revision 2");
        rejects(check, &asked(list(), &[seen("a/1", "y", 2)], 2), "a/2");
        rejects(check, &asked(list(), &[seen("a/1", "x", 1), seen("a/2", "z", 2)], 2), "revision 2");
    }
}
