//! Each decision rests on a majority of the voters. A majority has synced an entry before any
//! member applies it. A leader confirms a read only by answers to messages that it sent after the
//! read began, and its read index covers all that any member had applied by then.

use super::{
    Findings,
    facts::{Facts, time},
};
use crate::history::{Decision, Voters};

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let (all_voters, applications) = (&facts.history.voters, Vec::from_iter(facts.applications()));
    for Decision { server, at, index, began, supporters } in &facts.history.decisions {
        let what = || match began {
            Some(began) => format!("server {server} confirmed index {index} for a read from {}", time(*began)),
            None => format!("server {server} applied entry {index}"),
        };
        // A leader uses a new set of voters before it is committed, and a change may be committed
        // while a read is being confirmed.
        let first = all_voters.partition_point(|voters| voters.index <= *index).saturating_sub(2);
        let is_majority =
            |group: &Vec<u64>| group.iter().filter(|id| supporters.contains(id)).count() * 2 > group.len();
        let have_agreed = |voters: &Voters| voters.groups.iter().all(is_majority);
        findings.judged_if("majorities: commits", !all_voters.is_empty() && began.is_none());
        findings.judged_if("majorities: reads", !all_voters.is_empty() && began.is_some());
        if !all_voters.is_empty() && !all_voters[first..].iter().any(have_agreed) {
            findings.broken(*at, format!("{}, but only servers {supporters:?} can have agreed", what()));
        }
        let next = applications.get(applications.partition_point(|(applied, _)| applied <= index));
        if let Some((next, then)) = next.filter(|(_, then)| began.is_some_and(|began| *then < began)) {
            findings.broken(*at, format!("{}, but entry {next} was applied at {}", what(), time(*then)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::hand::*, check};
    use crate::history::*;

    fn decided(began: Option<Time>, supporters: &[Server]) -> History {
        History {
            voters: vec![Voters { index: 0, groups: vec![vec![1, 2, 3]] }],
            decisions: vec![Decision { server: 1, at: 30, index: 1, began, supporters: supporters.to_vec() }],
            ..of_log(vec![(10, Entry::default()), (20, Entry::default())])
        }
    }

    #[test]
    fn a_decision_needs_a_majority_of_the_voters() {
        for began in [None, Some(15)] {
            accepts(check, &decided(began, &[1, 3]));
            rejects(check, &decided(began, &[1, 4]), "can have agreed");
        }
    }

    #[test]
    fn a_read_index_covers_what_was_applied_before_the_read() {
        rejects(check, &decided(Some(25), &[1, 3]), "entry 2 was applied");
    }
}
