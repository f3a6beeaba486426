//! In any period, all processes together make at most rate × (period + 1 s) calls. After the
//! faults, every process can call again.

use crate::{
    checkers::{
        Findings,
        facts::{Facts, time},
    },
    history::{
        SECOND,
        patterns::{Note, Noted},
    },
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    // Track the worst period that ends now, which is the period whose calls exceed the rate by the
    // most. `since` is its start, and `calls` is its number of calls.
    let (mut since, mut calls) = (0, 0);
    for Noted { at, process, note, .. } in &facts.history.patterns {
        findings.judged_if("rate: after the faults", matches!(note, Note::FinalRate { .. }));
        match note {
            Note::Passed { per_second } => {
                let rate = u64::from(*per_second);
                if calls * SECOND <= rate * (at - since) {
                    (since, calls) = (*at, 0);
                }
                calls += 1;
                findings.judged("rate: limit");
                if calls * SECOND > rate * (at - since + SECOND) {
                    findings.broken(*at, format!("{calls} calls passed since {}, at {rate} a second", time(since)));
                }
            }
            Note::FinalRate { passed: 0 } => {
                findings.broken(*at, format!("no call of process {process} passes after the faults"));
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
    fn a_burst_above_one_seconds_calls_is_rejected() {
        let passed = |ms: &[u64]| noted(ms.iter().map(|ms| (ms * 1_000_000, 1, Note::Passed { per_second: 2 })));
        accepts(check, &passed(&[0, 9000, 9000, 9500, 10_000]));
        rejects(check, &passed(&[0, 9000, 9000, 9000]), "3 calls");
        rejects(check, &passed(&[0, 9000, 9000, 9500, 9999]), "4 calls");
        rejects(check, &noted([(9, 1, Note::FinalRate { passed: 0 })]), "no call");
    }
}
