//! Each process has its own circuit breaker. If calls fail in only one process, the breakers in the
//! other processes stay closed. After the faults end, every breaker is closed, and every caller
//! knows exactly the live instances. Each process runs one instance.

use std::collections::BTreeSet;

use crate::{
    checkers::{Findings, facts::Facts},
    history::patterns::{Note, Noted},
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let notes = &facts.history.patterns;
    let living = notes.iter().filter(|noted| matches!(noted.note, Note::FinalBreaker { .. })).count();
    findings.judged_many("breaker: after the faults", living);
    let mut failing = BTreeSet::new();
    for Noted { at, process, note, .. } in notes {
        let is_alone = matches!(note, Note::CallFailed | Note::BreakerOpened) && failing.len() < 2;
        findings.judged_if("breaker: one bad process", is_alone);
        match note {
            Note::CallFailed => _ = failing.insert(process),
            Note::BreakerOpened if failing.len() < 2 && !failing.contains(process) => {
                findings.broken(*at, format!("the breaker of process {process} opened, but only {failing:?} failed"));
            }
            Note::FinalBreaker { is_closed: false, .. } => {
                findings.broken(*at, format!("the breaker of process {process} stays open after the faults"));
            }
            Note::FinalBreaker { instances, .. } if *instances != living => {
                findings.broken(*at, format!("process {process} calls {instances} instances, but {living} are ready"));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::hand::*;

    #[test]
    fn a_breaker_that_one_other_process_opened_is_rejected() {
        let opened = |failing: [u64; 2]| {
            noted(failing.map(|process| (1, process, Note::CallFailed)).into_iter().chain([(
                2,
                3,
                Note::BreakerOpened,
            )]))
        };
        accepts(check, &opened([1, 2]));
        accepts(check, &opened([3, 3]));
        rejects(check, &opened([1, 1]), "only {1} failed");
    }

    #[test]
    fn a_caller_that_does_not_recover_is_rejected() {
        let end = |is_closed, instances| noted([(9, 1, Note::FinalBreaker { is_closed, instances })]);
        accepts(check, &end(true, 1));
        rejects(check, &end(false, 1), "stays open");
        rejects(check, &end(true, 2), "2 instances");
    }
}
