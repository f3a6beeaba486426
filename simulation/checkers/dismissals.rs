//! A member refuses to renew a lease that its client still trusts only if the session has ended.

use super::{Findings, facts::Facts};

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let history = facts.history;
    if !history.clocks_within_allowance {
        return;
    }
    findings.judged_many("dismissals", history.timely_renewals.len());
    for (at, session, _) in history.timely_renewals.iter().filter(|(.., is_alive)| !is_alive) {
        let mut applied = history.entries.iter().take_while(|(index, _)| facts.shown_at(**index) <= *at);
        if !applied.any(|(_, entry)| entry.closed.contains(session) || entry.expired.contains(session)) {
            findings.broken(*at, format!("a member says that session {session} is gone, but the log doesn't"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::hand::*, check};
    use crate::history::{Entry, History};

    #[test]
    fn a_refusal_before_the_sessions_end_is_rejected() {
        let refused_at = |at| {
            let mut history = History { timely_renewals: vec![(at, 7, false)], ..calls(Vec::new()) };
            history.clocks_within_allowance = true;
            log(&mut history, vec![(10, Entry { closed: vec![7], ..Entry::default() })]);
            history
        };
        accepts(check, &refused_at(11));
        rejects(check, &refused_at(9), "is gone");
    }
}
