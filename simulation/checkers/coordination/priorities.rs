//! If all candidates have priorities and yield to candidates with a better priority, then the best
//! candidate becomes leader after the faults end, and keeps its leadership. A leader without
//! `yield_after` never gives way.

use crate::{
    checkers::{Findings, facts::Facts},
    history::{
        SECOND, Time,
        coordination::{FirmTerm, Leading},
    },
};

/// The best candidate must be the leader for at least this long at the end of the calm period that
/// follows the faults.
const STAYS_FOR: Time = 10 * SECOND;
/// A leader checks its leadership at least this often.
const SAMPLE_GAP_MAX: Time = SECOND;

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    firm_terms(facts, findings);
    best_leads(facts, findings);
}

fn firm_terms(facts: &Facts<'_>, findings: &mut Findings) {
    for FirmTerm { token, handed_over } in &facts.history.coordination.firm_terms {
        findings.judged("priorities: without yield_after");
        if let Some(at) = handed_over {
            findings.broken(*at, format!("the leader with token {token} gave way, although it has no yield_after"));
        }
    }
}

fn best_leads(facts: &Facts<'_>, findings: &mut Findings) {
    let coordination = &facts.history.coordination;
    let (Some((_, until)), Some(best)) = (coordination.calm, coordination.candidates.iter().max()) else { return };
    findings.judged("priorities");
    let from = until.saturating_sub(STAYS_FOR);
    let late: Vec<&Leading> =
        coordination.leading.iter().filter(|leading| (from..=until).contains(&leading.at)).collect();
    let times: Vec<Time> = [from].into_iter().chain(late.iter().map(|leading| leading.at)).chain([until]).collect();
    if let Some(worse) = late.iter().find(|leading| leading.priority != *best) {
        findings
            .broken(worse.at, format!("priority {} leads after the faults, although {best} campaigns", worse.priority));
    } else if let Some(pair) = late.windows(2).find(|pair| pair[0].token != pair[1].token) {
        findings.broken(pair[1].at, format!("the best candidate lost token {} without a fault", pair[0].token));
    } else if let Some(gap) = times.windows(2).find(|pair| pair[1] - pair[0] > SAMPLE_GAP_MAX) {
        findings.broken(gap[0], format!("no candidate leads after the faults, although {best} campaigns"));
    }
}

#[cfg(test)]
mod tests {
    use super::{FirmTerm, SECOND, check};
    use crate::{
        checkers::hand::*,
        history::{History, coordination::Leading},
    };

    /// Builds a history in which candidates with priorities 1 and 2 campaign for 30 s. `leader`
    /// returns the leader's priority and token for each second.
    fn led(leader: fn(u64) -> Option<(u16, u64)>) -> History {
        let mut history = calls(vec![]);
        let leading = |second| leader(second).map(|(priority, token)| Leading { at: second * SECOND, priority, token });
        history.coordination.leading = (0..=30).filter_map(leading).collect();
        history.coordination.candidates = vec![1, 2];
        history.coordination.calm = Some((0, 30 * SECOND));
        history
    }

    #[test]
    fn the_best_candidate_must_lead_and_stay() {
        accepts(check, &led(|second| Some(if second < 15 { (1, 5) } else { (2, 6) })));
        rejects(check, &led(|_| Some((1, 5))), "priority 1 leads");
        rejects(check, &led(|second| Some((2, second / 25))), "lost token");
        rejects(check, &led(|second| (second < 25).then_some((2, 6))), "no candidate leads");
    }

    #[test]
    fn a_leader_without_yield_after_must_not_give_way() {
        let term = |handed_over| {
            let mut history = calls(vec![]);
            history.coordination.firm_terms.push(FirmTerm { token: 5, handed_over });
            history
        };
        accepts(check, &term(None));
        rejects(check, &term(Some(SECOND)), "gave way");
    }
}
