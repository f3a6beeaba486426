//! A lock holder that sets `max_hold` is interrupted when that time limit is reached, and not
//! earlier. After the limit, the holder sends no more renewals. So if the holder hangs, its session
//! expires and its lock is freed. The `leases` checker verifies that expiry.

use crate::{
    checkers::{
        Findings,
        facts::{Facts, time},
        leases::{ROUNDING, at_slowest, earliest},
    },
    history::coordination::LimitedHold,
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let history = facts.history;
    for LimitedHold { lock, token, limit_ms, acquired, valid_until, interrupted } in &history.coordination.holds {
        let Some(claim) = facts.claims.get(token) else { continue };
        let what = || format!("{lock}: token {token} was acquired at {} for at most {limit_ms} ms", time(*acquired));
        let granted = claim.granted.map_or(0, |index| facts.shown_at(index));
        findings.judged_if("max_hold: never early", interrupted.is_some());
        if let Some(at) = interrupted.filter(|at| *at < earliest(history, granted, *limit_ms)) {
            findings.broken(at, format!("{}, and was interrupted early, at {}", what(), time(at)));
        }
        let limit = acquired + at_slowest(*limit_ms, history.drift_ppm_max) + ROUNDING;
        findings.judged_if("max_hold: never late", limit < history.end);
        if *valid_until > limit {
            findings.broken(limit, format!("{}, and was still valid at {}", what(), time(*valid_until)));
        }
        if let Some(late) = history.renewals.iter().find(|late| late.session == claim.session && late.sent > limit) {
            findings.broken(late.sent, format!("{}, and was renewed at {}", what(), time(late.sent)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::{
        checkers::hand::*,
        history::{coordination::LimitedHold, *},
    };

    /// Builds a history in which the log grants a lock at 100 ms. The holder learns of the grant at
    /// 150 ms, and has a limit of 1 s.
    fn held(valid_ms: u64, interrupted_ms: u64, renewed_ms: u64) -> History {
        let mut history = of_log(vec![(100 * MS, claims("l", 7, 1, Mode::Exclusive, true))]);
        let (acquired, valid_until, interrupted) = (150 * MS, valid_ms * MS, Some(interrupted_ms * MS));
        let hold = LimitedHold { lock: "l".into(), token: 1, limit_ms: 1_000, acquired, valid_until, interrupted };
        history.coordination.holds.push(hold);
        history.renewals.push(Renewed { session: 7, ttl_ms: 500, sent: renewed_ms * MS, acknowledged: 2_000 * MS });
        history
    }

    #[test]
    fn a_holder_must_stop_at_its_limit() {
        accepts(check, &held(1_149, 1_150, 1_149));
        // A paused holder may be interrupted late, provided that its guard was no longer valid
        // after the limit.
        accepts(check, &held(500, 5_000, 500));
        rejects(check, &held(1_000, 1_050, 900), "interrupted early");
        rejects(check, &held(1_200, 1_250, 900), "still valid");
        rejects(check, &held(1_149, 1_150, 1_200), "was renewed");
    }
}
