//! A hiccup only delays a caller, and so does a failover at the members of the majority.

use super::{
    Findings,
    commit_waits::elections,
    facts::{Facts, time},
};
use crate::history::tries::Try;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let history = facts.history;
    for Try { what, server, sent, ended, failure } in &history.tries {
        let meanwhile = *sent..=*ended;
        findings.judged_if("hiccups", history.conditions.iter().any(|changed| meanwhile.contains(&changed.at)));
        findings.judged_if("hiccups: elections", elections(history).any(|led| meanwhile.contains(&led.from)));
        if let Some(why) = failure {
            findings.broken(*ended, format!("{what} at server {server}, begun at {}, failed: {why}", time(*sent)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::hand::*, Try, check};
    use crate::history::{History, Led};

    /// A write ends like this while server 1 leads again, in a new term.
    fn in_an_election(failure: Option<&str>) -> History {
        let tries = vec![Try { what: "a write", server: 1, sent: 10, ended: 30, failure: failure.map(str::to_owned) }];
        let leaders =
            vec![Led { server: 1, term: 1, from: 0, until: 15 }, Led { server: 1, term: 2, from: 20, until: 40 }];
        History { tries, leaders, ..History::default() }
    }

    #[test]
    fn an_election_excuses_no_failure() {
        accepts(check, &in_an_election(None));
        rejects(check, &in_an_election(Some("an unknown outcome")), "an unknown outcome");
    }
}
