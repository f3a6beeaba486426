//! Each notification to an election's observer has the leader and the value that were current at
//! the notification's revision. The revisions that an observer receives never decrease.

use std::collections::BTreeMap;

use super::{Findings, facts::Facts};
use crate::history::Observed;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let mut last: BTreeMap<u64, u64> = BTreeMap::new();
    for observed in &facts.history.observed {
        findings.judged("elections");
        let before = last.insert(observed.observer, observed.revision).unwrap_or_default();
        if observed.revision < before {
            let what = format!("an observer was told of revision {before}, and then: {}", say(observed));
            findings.broken(observed.at, what);
        }
        let led = facts.elected_at(&observed.election, observed.revision);
        if observed.leader != led {
            let led = led.map_or("nobody".to_owned(), |token| format!("token {token}"));
            let what = format!("at revision {} the leader was {led}: {}", observed.revision, say(observed));
            findings.broken(observed.at, what);
        } else if let Some(value) = led.and_then(|token| facts.announced_at(token, observed.revision))
            && value != observed.value
        {
            let what = format!("the leader's value was {value:?}, not {:?}: {}", observed.value, say(observed));
            findings.broken(observed.at, what);
        }
    }
}

fn say(observed: &Observed) -> String {
    let Observed { client, election, leader, revision, .. } = observed;
    let leader = leader.map_or("nobody leads".to_owned(), |token| format!("token {token} leads"));
    format!("client {client} was told that at revision {revision} {leader} {election}")
}

#[cfg(test)]
mod tests {
    use super::super::hand::*;
    use super::check;
    use crate::history::*;

    /// Builds a history in which sessions 1 and 2 campaign, and session 1 resigns in revision 3.
    /// `told` lists the notifications that an observer receives, each as the leader's token and a
    /// revision.
    fn observed(told: &[(Option<u64>, u64)]) -> History {
        let first = claims("e", 1, 1, Mode::Exclusive, true);
        let second = claims("e", 2, 2, Mode::Exclusive, false);
        let history = of_log(vec![(10, first), (20, second), (30, leaves("e", 1, 1, 3, &[("e", 2, 2)]))]);
        let view = |&(leader, revision): &_| Observed {
            client: 1,
            observer: 1,
            at: 100,
            election: "e".into(),
            leader,
            value: String::new(),
            revision,
        };
        History { observed: told.iter().map(view).collect(), ..history }
    }

    #[test]
    fn the_leader_of_each_revision_is_accepted() {
        accepts(check, &observed(&[(None, 0), (Some(1), 1), (Some(1), 2), (Some(2), 3), (Some(2), 3)]));
        accepts(check, &observed(&[(Some(2), 3)]));
    }

    #[test]
    fn a_wrong_leader_is_rejected() {
        rejects(check, &observed(&[(Some(2), 2)]), "the leader was token 1");
        rejects(check, &observed(&[(Some(1), 3)]), "the leader was token 2");
        rejects(check, &observed(&[(None, 3)]), "the leader was token 2");
        rejects(check, &observed(&[(Some(1), 0)]), "the leader was nobody");
    }

    #[test]
    fn a_wrong_value_is_rejected() {
        let mut history = observed(&[(Some(2), 4)]);
        history.entries.insert(4, changes(&[version(4, &key("e", 2), Some("new"))]));
        rejects(check, &history, "value was \"new\"");
        history.observed[0].value = "new".into();
        accepts(check, &history);
    }

    #[test]
    fn a_revision_that_goes_back_is_rejected() {
        rejects(check, &observed(&[(Some(2), 3), (Some(1), 2)]), "and then");
    }
}
