//! Raft's safety properties hold:
//!
//! - A term has one leader, and a server never forgets a vote.
//! - Any quorum before a membership change overlaps any quorum after it.
//! - A log has no gap, and logs that agree on an entry agree on all earlier entries.
//! - A committed entry never changes, is on a quorum of disks, and is in every later leader's log.
//!
//! The checker compares samples of the logs on disk, taken from all servers at the same moments.
//! For what "term" means here, see [`crate::history::term`].

use std::collections::{BTreeMap, HashMap};

use super::Findings;
use super::facts::{Facts, time};
use crate::history::{Applied, History, Led, Log, Time, say_term};

/// Term and content of an entry.
type Entry = (u64, u64);

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    one_leader(&facts.history.leaders, findings);
    votes_kept(facts.history, findings);
    overlapping(facts, findings);
    matching(&facts.history.logs, findings);
    committed(facts, findings);
}

fn one_leader(leaders: &[Led], findings: &mut Findings) {
    let mut of_term: BTreeMap<u64, &Led> = BTreeMap::new();
    for led in leaders {
        findings.judged("raft: one leader");
        let first = of_term.entry(led.term).or_insert(led);
        if first.server != led.server {
            findings.broken(
                led.from,
                format!("servers {} and {} both led in term {}", first.server, led.server, say_term(led.term)),
            );
        }
    }
}

/// Checks that each vote that a server has sent is on its disk. Otherwise the server could vote for
/// another candidate in the same term after a restart.
fn votes_kept(history: &History, findings: &mut Findings) {
    for log in &history.logs {
        // Ignore votes that the server cast before it lost its disk. Forgetting them is harmless,
        // because the server may not vote again until the leader readmits it.
        let since = lost_disk(history, log.server, log.at).unwrap_or_default();
        let given =
            history.votes.iter().filter(|voted| voted.server == log.server && (since..=log.at).contains(&voted.at));
        findings.judged_if("raft: votes", given.clone().next().is_some());
        if let Some(voted) = given.max_by_key(|voted| voted.term).filter(|voted| voted.term > log.vote) {
            let what = format!(
                "server {} voted for {} at {}, and on its disk its last vote is for {}: after a restart it could vote again",
                log.server,
                candidate(voted.term),
                time(voted.at),
                candidate(log.vote)
            );
            findings.broken(log.at, what);
        }
    }
}

/// Returns when a server last lost its disk before this time.
fn lost_disk(history: &History, server: u64, before: Time) -> Option<Time> {
    let lost = history.lost_disks.iter().filter(|(lost, at)| *lost == server && *at <= before);
    lost.map(|(_, at)| *at).next_back()
}

/// Describes the candidate that a vote was cast for. `term` encodes both the candidate's id and the
/// Raft term.
fn candidate(term: u64) -> String {
    format!("server {} in term {}", term & 0xff, term >> 8)
}

/// Checks that majorities before and after a change of voters share a voter. Otherwise the two
/// majorities could decide independently.
fn overlapping(facts: &Facts<'_>, findings: &mut Findings) {
    for pair in facts.history.voters.windows(2) {
        let (before, after) = (&pair[0], &pair[1]);
        // A quorum of a joint configuration has a majority of each of its groups. So it is enough
        // if the majorities of one old group always overlap those of one new group.
        let meet = before.groups.iter().any(|one| after.groups.iter().any(|other| majorities_meet(one, other)));
        findings.judged("raft: changes of voters");
        if !meet {
            let what = format!(
                "entry {} changes the voters from {:?} to {:?}, of which two majorities have nobody in common",
                after.index, before.groups, after.groups
            );
            findings.broken(facts.applied_at(after.index).unwrap_or_default(), what);
        }
    }
}

/// Returns true if every majority of one group overlaps every majority of the other.
fn majorities_meet(one: &[u64], other: &[u64]) -> bool {
    let common = one.iter().filter(|voter| other.contains(voter)).count();
    // In the worst case, each majority contains as few of the common voters as possible.
    let needs = |group: &[u64]| (group.len() / 2 + 1).saturating_sub(group.len() - common);
    needs(one) + needs(other) > common
}

/// Checks that entries with the same index and term are equal, and so are their predecessors.
fn matching(logs: &[Log], findings: &mut Findings) {
    let mut known: HashMap<(u64, u64), (u64, Option<u64>)> = HashMap::new();
    for log in logs {
        let mut before: Option<(u64, u64)> = None;
        for (&index, &(term, hash)) in &log.entries {
            let follows = before.filter(|(last, _)| last + 1 == index).map(|(_, term)| term);
            if before.is_some() && follows.is_none() {
                findings.broken(log.at, format!("server {}: its disk lacks the entry before {index}", log.server));
            }
            if follows.is_some_and(|before| before > term) {
                findings.broken(log.at, format!("server {}: terms go back at entry {index}", log.server));
            }
            findings.judged_if("raft: logs match", known.contains_key(&(index, term)));
            let (content, predecessor) = known.entry((index, term)).or_insert((hash, follows));
            if *content != hash {
                findings.broken(
                    log.at,
                    format!("server {} has another entry {index} of term {}", log.server, say_term(term)),
                );
            }
            match (*predecessor, follows) {
                (Some(one), Some(other)) if one != other => {
                    let what = format!(
                        "server {}: before entry {index} of term {} comes term {}, elsewhere {}",
                        log.server,
                        say_term(term),
                        say_term(other),
                        say_term(one)
                    );
                    findings.broken(log.at, what);
                }
                (None, _) => *predecessor = follows,
                _ => {}
            }
            before = Some((index, term));
        }
    }
}

fn committed(facts: &Facts<'_>, findings: &mut Findings) {
    // The committed entries by index, each with the time at which it was first seen.
    let mut known: BTreeMap<u64, (Entry, Time)> = BTreeMap::new();
    for together in facts.history.logs.chunk_by(|one, other| one.at == other.at) {
        for log in together {
            let behind = log.entries.last_key_value().filter(|(last, _)| **last < log.committed);
            if let Some((last, _)) = behind.filter(|_| installed(facts, log).all(|it| it.index < log.committed)) {
                let what = format!(
                    "server {}: entry {} counts as committed, but its log ends with {last}",
                    log.server, log.committed
                );
                findings.broken(log.at, what);
            }
            // Skip entry 0. Each founding member writes its own version of that entry, and a
            // committed index of 0 means that nothing is committed.
            for (&index, &entry) in log.entries.iter().filter(|(index, _)| (1..=log.committed).contains(*index)) {
                findings.judged_if("raft: commits stay", known.contains_key(&index));
                let (first, since) = *known.entry(index).or_insert((entry, log.at));
                if first != entry {
                    let what = format!(
                        "server {}: entry {index} was committed at {} with another content, in term {}, and is of term {} here",
                        log.server,
                        time(since),
                        say_term(first.0),
                        say_term(entry.0)
                    );
                    findings.broken(log.at, what);
                }
            }
        }
        quorum(facts, together, findings);
        for log in together {
            complete(facts, log, &known, findings);
        }
    }
}

/// Returns the snapshots that the server had installed when its log was sampled. The log may still
/// contain older entries, since it is purged some time after an installation.
fn installed<'a>(facts: &Facts<'a>, &Log { server, at, .. }: &Log) -> impl Iterator<Item = &'a Applied> + use<'a> {
    let applied = facts.history.applied.iter().take_while(move |applied| applied.at <= at);
    applied.filter(move |applied| applied.server == server && applied.installed)
}

/// Checks that the newest committed entry is on the disks of a quorum.
fn quorum(facts: &Facts<'_>, together: &[Log], findings: &mut Findings) {
    let voters = &facts.history.voters;
    let Some(newest) =
        together.iter().filter(|log| log.entries.contains_key(&log.committed)).max_by_key(|log| log.committed)
    else {
        return;
    };
    let (index, entry) = (newest.committed, newest.entries[&newest.committed]);
    if index == 0 {
        // Nothing is committed yet, so there is nothing to check.
        return;
    }
    let has = |server: &u64| {
        let log = together.iter().find(|log| log.server == *server);
        // A disk counts as having the entry if the disk wasn't sampled or was lost, since it may
        // have had the entry. A disk also counts if it has purged the entry, or if its snapshot
        // covers the entry.
        log.is_none_or(|log| {
            lost_disk(facts.history, *server, log.at).is_some_and(|lost| installed(facts, log).all(|it| it.at < lost))
                || log.entries.get(&index) == Some(&entry)
                || log.entries.first_key_value().is_some_and(|(first, _)| *first > index)
                || installed(facts, log).any(|it| it.index >= index)
        })
    };
    let quorum = |group: &Vec<u64>| group.iter().filter(|server| has(server)).count() * 2 > group.len();
    let ends = together.iter().map(|log| match log.entries.last_key_value() {
        Some((last, _)) => format!("server {} has up to {last}", log.server),
        None => format!("server {} has none", log.server),
    });
    let ends: Vec<String> = ends.collect();
    // Accept a quorum of the voters that were in effect at that entry, or a quorum of any later set
    // of voters. A leader starts to use a new set before the membership change is committed.
    let by_entry = voters.partition_point(|voters| voters.index <= index).saturating_sub(1);
    let knows_voters = voters.first().is_some_and(|first| first.index <= index);
    findings.judged_if("raft: commits on a majority", knows_voters);
    if knows_voters && !voters[by_entry..].iter().any(|voters| voters.groups.iter().all(quorum)) {
        let what = format!(
            "entry {index} counts as committed on server {}, but no quorum has it on disk: {}",
            newest.server,
            ends.join(", ")
        );
        findings.broken(newest.at, what);
    }
}

/// Checks that a leader's log has every entry that was committed before its term.
fn complete(facts: &Facts<'_>, log: &Log, known: &BTreeMap<u64, (Entry, Time)>, findings: &mut Findings) {
    let leads = |led: &&Led| led.server == log.server && led.from <= log.at && log.at <= led.until;
    let Some(led) = facts.history.leaders.iter().filter(leads).max_by_key(|led| led.term) else { return };
    let Some((first, _)) = log.entries.first_key_value() else { return };
    for (index, (entry, since)) in known.range(first..) {
        let is_earlier = *since < led.from && entry.0 < led.term;
        findings.judged_if("raft: leaders have all commits", is_earlier);
        if is_earlier && log.entries.get(index) != Some(entry) {
            let what = format!(
                "server {} leads in term {} without entry {index}, which was committed at {}",
                log.server,
                say_term(led.term),
                time(*since)
            );
            findings.broken(log.at, what);
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::hand::{accepts, rejects};
    use super::check;
    use crate::history::*;

    /// Builds a log whose entries have these terms, from index 1 on. An entry's content equals its
    /// term.
    fn log(server: u64, at: Time, terms: &[u64], committed: u64) -> Log {
        Log { server, at, entries: (1..).zip(terms.iter().map(|term| (*term, *term))).collect(), committed, vote: 0 }
    }

    fn led(server: u64, term: u64, from: Time, until: Time) -> Led {
        Led { server, term, from, until }
    }

    fn history(leaders: &[Led], logs: Vec<Log>) -> History {
        let voters = vec![Voters { index: 0, groups: vec![vec![1, 2, 3]] }];
        History { leaders: leaders.to_vec(), logs, voters, ..History::default() }
    }

    #[test]
    fn logs_that_differ_where_nothing_was_committed_are_accepted() {
        let history = history(
            &[led(1, 1, 0, 10), led(2, 2, 11, 30), led(2, 2, 35, 50)],
            vec![
                log(1, 10, &[1, 1, 1], 2),
                log(2, 10, &[1, 1], 1),
                log(3, 10, &[1], 0),
                log(1, 20, &[1, 1, 1], 2),
                log(2, 20, &[1, 1, 2], 3),
                log(3, 20, &[1, 1, 2], 2),
            ],
        );
        accepts(check, &history);
    }

    #[test]
    fn two_leaders_of_a_term_are_rejected() {
        rejects(check, &history(&[led(1, 1, 0, 10), led(2, 1, 20, 30)], vec![]), "both led");
    }

    #[test]
    fn a_voter_swapped_without_a_joint_configuration_is_rejected() {
        let of = |voters: &[&[&[u64]]]| {
            let groups = |groups: &&[&[u64]]| groups.iter().map(|group| group.to_vec()).collect();
            let voters = (1..).zip(voters).map(|(index, now)| Voters { index, groups: groups(now) });
            History { voters: voters.collect(), ..history(&[], vec![]) }
        };
        accepts(check, &of(&[&[&[1, 2, 3]], &[&[1, 2, 3], &[1, 2, 4]], &[&[1, 2, 4]]]));
        // Adding or removing one voter needs no joint configuration.
        accepts(check, &of(&[&[&[1, 2, 3]], &[&[1, 2, 3, 4]], &[&[1, 2, 4]], &[&[1, 2]], &[&[1]]]));
        rejects(check, &of(&[&[&[1, 2, 3]], &[&[1, 2, 4]]]), "nobody in common");
        rejects(check, &of(&[&[&[1]], &[&[2]]]), "nobody in common");
        rejects(check, &of(&[&[&[1, 2, 3]], &[&[1, 2, 3, 4, 5]]]), "nobody in common");
    }

    #[test]
    fn a_vote_that_was_forgotten_is_rejected() {
        let voted = |term| vec![Voted { server: 1, term, at: 5 }];
        let of = |server, vote| Log { vote, ..log(server, 10, &[1], 0) };
        let told = |votes, logs| History { votes, ..history(&[], logs) };
        accepts(check, &told(voted(3), vec![of(1, 3), of(2, 2)]));
        // The disk may have a newer vote than the recorded one.
        accepts(check, &told(voted(3), vec![of(1, 4)]));
        // The disk was sampled before the server voted.
        let before = Log { at: 4, ..of(1, 2) };
        accepts(check, &told(voted(3), vec![before]));
        rejects(check, &told(voted(3), vec![of(1, 2)]), "voted for");
        // A server may forget a vote that it cast before losing its disk, but not a vote that it
        // cast afterwards.
        let lost = |at| History { lost_disks: vec![(1, at)], ..told(voted(3), vec![of(1, 2)]) };
        accepts(check, &lost(7));
        rejects(check, &lost(4), "voted for");
    }

    #[test]
    fn logs_that_do_not_match_are_rejected() {
        let mut other = log(2, 10, &[1, 1], 0);
        other.entries.insert(2, (1, 99));
        rejects(check, &history(&[], vec![log(1, 10, &[1, 1], 0), other]), "another entry 2");
        rejects(check, &history(&[], vec![log(1, 10, &[1, 1, 3], 0), log(2, 10, &[1, 2, 3], 0)]), "elsewhere");
        rejects(check, &history(&[], vec![log(1, 10, &[2, 1], 0)]), "terms go back");
    }

    #[test]
    fn a_gap_in_a_log_is_rejected() {
        let mut holed = log(1, 10, &[1, 1, 1], 0);
        holed.entries.remove(&2);
        rejects(check, &history(&[], vec![holed]), "lacks the entry before 3");
    }

    #[test]
    fn a_committed_entry_that_changes_is_rejected() {
        let logs = |second: &[u64]| {
            let first = [1, 2, 3].map(|server| log(server, 10, &[1, 1], 2));
            first.into_iter().chain([1, 2, 3].map(|server| log(server, 20, second, 2))).collect::<Vec<_>>()
        };
        accepts(check, &history(&[], logs(&[1, 1, 2])));
        rejects(check, &history(&[], logs(&[1, 2])), "with another content");
        rejects(check, &history(&[], logs(&[1])), "its log ends");
    }

    #[test]
    fn a_commit_without_a_quorum_is_rejected() {
        let few = vec![log(1, 10, &[1, 1], 2), log(2, 10, &[1], 1), log(3, 10, &[1], 1)];
        rejects(check, &history(&[], few.clone()), "no quorum");
        // During a change of voters, an entry needs a majority of both the old and the new group.
        let two = vec![
            log(1, 10, &[1, 1], 2),
            log(2, 10, &[1, 1], 1),
            log(3, 10, &[1], 1),
            log(4, 10, &[1], 0),
            log(5, 10, &[1], 0),
        ];
        let joint = Voters { index: 2, groups: vec![vec![1, 2, 3], vec![3, 4, 5]] };
        let changing = History { voters: vec![joint], ..history(&[], two.clone()) };
        rejects(check, &changing, "no quorum");
        accepts(check, &history(&[], two));
        accepts(check, &History { voters: vec![], ..history(&[], few) });
    }

    #[test]
    fn a_leader_without_a_committed_entry_is_rejected() {
        let logs = vec![log(1, 10, &[1, 1], 2), log(2, 10, &[1, 1], 2), log(3, 10, &[1], 1), log(3, 20, &[1, 2], 1)];
        rejects(check, &history(&[led(1, 1, 0, 10), led(3, 2, 15, 30)], logs), "without entry 2");
    }
}
