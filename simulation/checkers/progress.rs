//! No server exits unless its disk fails. Once a majority of the servers works again, each kind of
//! operation succeeds within its time limit.

use super::{
    Findings,
    facts::{Facts, time},
    levels::is_too_old,
};
use crate::history::Failure;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    // A server may exit because its version is too old. The checker `levels` decides whether the
    // level was raised correctly.
    let expected = |failure: &&Failure| failure.excused || is_too_old(facts, failure.server, failure.at);
    for failure in facts.history.failures.iter().filter(|failure| !expected(failure)) {
        findings.broken(failure.at, format!("server {} ended by itself: {}", failure.server, failure.why));
    }
    findings.judged_many("progress", facts.history.liveness.len());
    for tried in facts.history.liveness.iter().filter(|tried| tried.done.is_none()) {
        let (what, from, last) = (&tried.what, time(tried.from), &tried.last);
        findings.broken(
            tried.from,
            format!("{what} doesn't work, although all faults were repaired by {from}; last error: {last}"),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::super::hand::{accepts, rejects};
    use super::check;
    use crate::history::{Entry, Failure, History, Level, Liveness};

    #[test]
    fn an_operation_that_misses_its_bound_is_rejected() {
        let tried = |done| {
            let liveness = vec![Liveness { what: "a put".into(), from: 5, done, last: "no leader".into() }];
            History { liveness, ..History::default() }
        };
        accepts(check, &tried(Some(9)));
        rejects(check, &tried(None), "a put");
    }

    #[test]
    fn a_server_that_exits_without_a_disk_fault_is_rejected() {
        let failed = |excused| {
            let failures = vec![Failure { at: 5, server: 2, why: "its snapshot is damaged".into(), excused }];
            History { failures, ..History::default() }
        };
        accepts(check, &failed(true));
        rejects(check, &failed(false), "server 2 ended by itself: its snapshot is damaged");

        let of_level = |level| {
            let entry = Entry { level: Some(3), ..Entry::default() };
            let entries = std::collections::BTreeMap::from([(1, entry)]);
            History { entries, known: vec![(1, 4)], levels: vec![Level { at: 1, server: 2, level }], ..failed(false) }
        };
        accepts(check, &of_level(2));
        rejects(check, &of_level(3), "server 2 ended by itself");
    }
}
