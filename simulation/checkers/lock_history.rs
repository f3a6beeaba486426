//! The lock history lists a hold once, with the lock and the session that the log has. It blames an
//! expiry exactly if the session expired.

use std::collections::BTreeSet;

use super::{Findings, facts::Facts};
use crate::history::looks::PastHold;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    for answer in &facts.history.past_holds {
        let mut tokens = BTreeSet::new();
        for hold in answer {
            findings.judged("lock_history");
            if !tokens.insert(hold.token) {
                findings.broken(hold.at, format!("the lock history lists a hold twice: {hold:?}"));
            }
            let logged = in_log(facts, hold);
            if logged.as_ref() != Some(hold) {
                findings.broken(hold.at, format!("the lock history has {hold:?}, but the log has {logged:?}"));
            }
        }
    }
}

fn in_log(facts: &Facts<'_>, hold: &PastHold) -> Option<PastHold> {
    let claim = facts.claims.get(&hold.token)?;
    let has_expired = facts.history.entries.get(&claim.ended?)?.expired.contains(&claim.session);
    Some(PastHold { lock: claim.name.to_owned(), session: claim.session, has_expired, ..*hold })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Entry, History};

    fn violations(answer: Vec<PastHold>) -> usize {
        let claim = vec![("l".to_owned(), 7, 3)];
        let granted = Entry { granted: claim.clone(), ..Entry::default() };
        let expired = Entry { ended: claim, expired: vec![7], ..Entry::default() };
        let entries = [(1, granted), (2, expired)].into();
        let history = History { entries, past_holds: vec![answer], ..History::default() };
        let mut findings = Findings::of("lock_history");
        check(&Facts::of(&history), &mut findings);
        findings.broken.len()
    }

    #[test]
    fn a_wrong_cause_or_holder_and_a_repeated_hold_are_found() {
        let right = || PastHold { at: 0, lock: "l".to_owned(), token: 3, session: 7, has_expired: true };
        assert_eq!(violations(vec![right()]), 0);
        assert_eq!(violations(vec![right(), right()]), 1);
        assert_eq!(violations(vec![PastHold { has_expired: false, ..right() }]), 1);
        assert_eq!(violations(vec![PastHold { session: 8, ..right() }]), 1);
    }
}
