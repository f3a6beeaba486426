//! A run of the `once` pattern succeeds at most once, and no process starts that run again after it
//! has succeeded. After the faults end, a new run succeeds.

use std::collections::BTreeMap;

use crate::{
    checkers::{Findings, facts::Facts},
    history::patterns::{Note, Noted},
};

const MARK_SUFFIX: &str = "~once";

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let mut done_at = BTreeMap::new();
    for (index, version) in &facts.versions {
        let (Some(run), Some(value)) = (version.key.strip_suffix(MARK_SUFFIX), &version.value) else { continue };
        let at = facts.shown_at(*index);
        if value.starts_with("done") {
            done_at.entry(run).or_insert(at);
        } else if done_at.contains_key(run) {
            findings.broken(at, format!("{run} has succeeded, and begins again in revision {}", version.revision));
        }
    }
    let mut winners = BTreeMap::new();
    for Noted { at, process, note, .. } in &facts.history.patterns {
        findings.judged_if("once: successes", matches!(note, Note::OnceDone { .. }));
        findings.judged_if("once: after the faults", matches!(note, Note::FinalOnce { .. }));
        match note {
            Note::OnceDone { run, .. } if done_at.get(run.as_str()).is_none_or(|done| done > at) => {
                findings.broken(*at, format!("process {process} was told that {run} is done, but its mark isn't set"));
            }
            Note::OnceDone { run, is_own: true } => {
                if let Some(first) = winners.insert(run, process) {
                    findings.broken(*at, format!("{run} succeeded in process {first}, and again in {process}"));
                }
            }
            Note::FinalOnce { is_done: false } => {
                findings.broken(*at, format!("process {process} sees no success of the run after the faults"));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{checkers::hand::*, history::History};

    /// Builds a history in which the run's state key is set to each of `values` in turn, at the
    /// times 10, 20 and so on.
    fn marked(values: &[Option<&str>], notes: Vec<(u64, u64, Note)>) -> History {
        let entries = (1..).zip(values).map(|(nth, value)| (nth * 10, changes(&[version(nth, "r~once", *value)])));
        logged(noted(notes), entries.collect())
    }

    #[test]
    fn a_run_that_begins_after_its_success_is_rejected() {
        accepts(check, &marked(&[Some("running a"), None, Some("running b"), Some("done b"), None], Vec::new()));
        rejects(check, &marked(&[Some("done a"), None, Some("running b")], Vec::new()), "begins again");
    }

    #[test]
    fn false_and_repeated_successes_are_rejected() {
        let told = |notes: &[(u64, bool)]| {
            let note = |is_own| Note::OnceDone { run: "r".into(), is_own };
            marked(&[Some("done a")], notes.iter().map(|(at, is_own)| (*at, *at, note(*is_own))).collect())
        };
        accepts(check, &told(&[(11, true), (12, false)]));
        rejects(check, &told(&[(9, false)]), "its mark isn't");
        rejects(check, &told(&[(11, true), (12, true)]), "and again");
        rejects(check, &noted([(1, 1, Note::FinalOnce { is_done: false })]), "no success");
    }
}
