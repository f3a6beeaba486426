//! A hiccup only delays a caller. If it causes an election, a write that was under way may have an
//! unknown outcome.

use super::{
    Findings,
    commit_waits::elections,
    facts::{Facts, time},
};
use crate::history::tries::{Failure, Try};

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let history = facts.history;
    for Try { what, server, sent, ended, failure } in &history.tries {
        let meanwhile = *sent..=*ended;
        findings.judged_if("hiccups", history.conditions.iter().any(|changed| meanwhile.contains(&changed.at)));
        let has_election = || elections(history).any(|led| meanwhile.contains(&led.from));
        let why = match failure {
            None => continue,
            Some(Failure::UnknownOutcome) if has_election() => continue,
            Some(Failure::UnknownOutcome) => "an unknown outcome, without an election",
            Some(Failure::Other(why)) => why,
        };
        findings.broken(*ended, format!("{what} at server {server}, begun at {}, failed: {why}", time(*sent)));
    }
}

#[cfg(test)]
mod tests {
    use super::{super::hand::*, Failure, Try, check};
    use crate::history::{History, Led};

    /// A write fails while server 1 leads again, in this term.
    fn failed(failure: Failure, term: u64) -> History {
        let tries = vec![Try { what: "a write", server: 1, sent: 10, ended: 30, failure: Some(failure) }];
        let leaders =
            vec![Led { server: 1, term: 1, from: 0, until: 15 }, Led { server: 1, term, from: 20, until: 40 }];
        History { tries, leaders, ..History::default() }
    }

    #[test]
    fn an_election_excuses_only_an_unknown_outcome() {
        accepts(check, &failed(Failure::UnknownOutcome, 2));
        rejects(check, &failed(Failure::UnknownOutcome, 1), "without an election");
        rejects(check, &failed(Failure::Other("no leader".to_owned()), 2), "no leader");
    }
}
