//! A holder trusts its lease for at most the TTL less the drift allowance, counted from when it
//! sent its newest acknowledged renewal. So it gives up before the cluster can, at any allowed
//! drift.

use std::collections::BTreeMap;

use super::{
    Findings,
    facts::{Facts, time},
    leases::MS,
};
use crate::history::{Time, Trust};

const ALLOWANCE_MIN: Time = 5 * MS;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let mut newest: BTreeMap<u64, Time> = BTreeMap::new();
    for &Trust { session, ttl_ms, sent, length } in &facts.history.trusts {
        let newest = newest.entry(session).or_default();
        *newest = sent.max(*newest);
        // `Hold` states its lease in whole milliseconds.
        let bound = ttl_ms * MS - (ttl_ms / 100 * MS).max(ALLOWANCE_MIN);
        findings.judged_if("trust", sent == *newest);
        if sent == *newest && length > bound {
            let what = format!("session {session} has a TTL of {ttl_ms} ms, and was renewed at {}", time(sent));
            findings.broken(sent, format!("{what}; its holder trusts it for {}, not {}", time(length), time(bound)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::hand::*, MS, check};
    use crate::history::*;

    fn trusted(trusts: &[(Time, Time)]) -> History {
        let trust = |&(sent, length_ms)| Trust { session: 7, ttl_ms: 1_000, sent, length: length_ms * MS };
        History { trusts: trusts.iter().map(trust).collect(), ..History::default() }
    }

    #[test]
    fn a_lease_allows_for_drift() {
        accepts(check, &trusted(&[(5, 990)]));
        rejects(check, &trusted(&[(5, 991)]), "trusts it");
    }

    #[test]
    fn a_late_answer_to_an_older_renewal_keeps_the_longer_lease() {
        accepts(check, &trusted(&[(100 * MS, 990), (0, 1_090)]));
    }
}
