//! Each share (shard) has at most one owner at a time. Soon after the faults end, every share has
//! an owner, and the shares are spread evenly over the processes.

use crate::{
    checkers::{Findings, facts::Facts},
    history::patterns::{Note, Noted},
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let (mut owned, mut end) = (Vec::new(), None);
    for Noted { at, process, note, .. } in &facts.history.patterns {
        match note {
            Note::Working { lock, token } => {
                let claim = facts.claims.get(token).filter(|claim| claim.name == lock);
                let has_passed = |index: Option<u64>| index.is_some_and(|index| facts.shown_at(index) <= *at);
                if !claim.is_some_and(|claim| has_passed(claim.granted)) {
                    findings.broken(*at, format!("process {process} works on {lock}, but {token} wasn't granted"));
                }
                findings.judged_if("shards: one owner", facts.history.clocks_within_allowance);
                let mut later = facts.claims.range(token.saturating_add(1)..);
                if facts.history.clocks_within_allowance
                    && let Some((next, _)) = later.find(|(_, claim)| claim.name == lock && has_passed(claim.granted))
                {
                    findings.broken(*at, format!("process {process} works on {lock} with {token}, but {next} owns it"));
                }
            }
            Note::FinalShares { count, shares } => {
                owned.push(shares.as_slice());
                end = Some((*at, *count));
            }
            _ => {}
        }
    }
    let Some((at, count)) = end else { return };
    findings.judged("shards: after the faults");
    let mut all = owned.concat();
    all.sort_unstable();
    if !all.into_iter().eq(0..count) {
        findings.broken(at, format!("some of the {count} shares lack a single owner after the faults: {owned:?}"));
    }
    if owned.iter().any(|one| owned.iter().any(|other| one.len() > other.len() + 1)) {
        findings.broken(at, format!("the shares are uneven after the faults: {owned:?}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::hand::*;

    #[test]
    fn work_outside_of_ownership_is_rejected() {
        let working = |at| {
            let history = noted([(at, 1, Note::Working { lock: "s".into(), token: 5 })]);
            logged(history, vec![(10, moves(&[("s", 1, 5)], &[])), (20, moves(&[("s", 2, 6)], &[("s", 1, 5)]))])
        };
        accepts(check, &working(15));
        rejects(check, &working(9), "wasn't granted");
        rejects(check, &working(21), "6 owns it");
    }

    #[test]
    fn an_incomplete_or_uneven_spread_is_rejected() {
        let end = |all: [&[u32]; 2]| noted(all.map(|own| (9, 1, Note::FinalShares { count: 3, shares: own.into() })));
        accepts(check, &end([&[0, 2], &[1]]));
        rejects(check, &end([&[0], &[1]]), "single owner");
        rejects(check, &end([&[0, 2], &[1, 2]]), "single owner");
        rejects(check, &end([&[0, 1, 2], &[]]), "uneven");
    }
}
