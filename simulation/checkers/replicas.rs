//! All replicas have the same state after the same entry, also across restarts. Each replica
//! applies every entry once and in order, and its revision never decreases.

use std::collections::BTreeMap;

use super::Findings;
use super::facts::{Facts, time};
use crate::history::{Account, Applied, Difference};

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let mut states: BTreeMap<u64, &Applied> = BTreeMap::new();
    let mut lives: BTreeMap<(u64, u32), &Applied> = BTreeMap::new();
    let mut differences: BTreeMap<(u64, u64), &Difference> =
        facts.history.differences.iter().map(|told| ((told.index, told.server), told)).collect();
    for applied in &facts.history.applied {
        let Applied { server, life, at, index, hash, revision, installed } = applied;
        findings.judged_if("replicas: states", states.contains_key(index));
        let first = states.entry(*index).or_insert(applied);
        if (first.hash, first.revision) != (*hash, *revision) {
            let mut what = format!(
                "after entry {index} server {server} (life {life}) has another state than server {} (life {}) had at {}",
                first.server,
                first.life,
                time(first.at)
            );
            if first.revision != *revision {
                what.push_str(&format!("; it is at revision {revision}, and that was at {}", first.revision));
            }
            let told = differences.remove(&(*index, *server)).filter(|told| !told.what.is_empty());
            match told {
                Some(told) => what.push_str(&lines(told)),
                None => what.push_str(&format!("; the hashes are {hash:016x} and {:016x}", first.hash)),
            }
            findings.broken(*at, what);
        }
        if let Some(before) = lives.insert((*server, *life), applied) {
            findings.judged("replicas: order");
            let after = before.index;
            match installed {
                // Installing a snapshot at the replica's current index is harmless. Only installing
                // an older snapshot is a violation.
                true if *index < after => {
                    findings
                        .broken(*at, format!("server {server} went back from entry {after} to a snapshot of {index}"));
                }
                false if *index <= after => {
                    findings.broken(
                        *at,
                        format!("server {server} applied entry {index} after {after}: twice in life {life}"),
                    );
                }
                false if *index > after + 1 => {
                    findings
                        .broken(*at, format!("server {server} applied entry {index} after {after}: it left some out"));
                }
                _ => {}
            }
            if *revision < before.revision {
                findings
                    .broken(*at, format!("server {server} went back from revision {} to {revision}", before.revision));
            }
        }
    }
    for account in &facts.history.accounts {
        let Account { at, server, index, hash, revision } = account;
        findings.judged_if("replicas: reported hashes", states.contains_key(index));
        if let Some(state) = states.get(index).filter(|state| (state.hash, state.revision) != (*hash, *revision)) {
            let said =
                format!("server {server} says that after entry {index} it is at revision {revision}, hash {hash:016x}");
            findings.broken(*at, format!("{said}; that is revision {}, hash {:016x}", state.revision, state.hash));
        }
    }
    for told in differences.into_values() {
        let Difference { at, index, server, other, .. } = told;
        let what = format!(
            "server {server} installed a snapshot of entry {index} that differs from the state of server {other} at that entry"
        );
        findings.broken(*at, what + &lines(told));
    }
    let mut newest: Option<&Applied> = None;
    for (index, state) in states {
        if let Some(before) = newest.filter(|before| before.revision > state.revision) {
            let what = format!(
                "after entry {index} server {} is at revision {}, and server {} was at {} after entry {}",
                state.server, state.revision, before.server, before.revision, before.index
            );
            findings.broken(state.at.max(before.at), what);
        }
        newest = Some(state);
    }
}

fn lines(told: &Difference) -> String {
    told.what.iter().map(|line| format!("\n{line}")).collect()
}

#[cfg(test)]
mod tests {
    use super::super::hand::{accepts, rejects};
    use super::check;
    use crate::history::{Account, Applied, Difference, History};

    /// Builds a history from tuples of (server, number of the server's start, index, hash, whether
    /// a snapshot was installed). Each entry's revision equals its index.
    fn replicas(applied: &[(u64, u32, u64, u64, bool)]) -> History {
        let all = (1..).zip(applied).map(|(at, &(server, life, index, hash, installed))| Applied {
            server,
            life,
            at,
            index,
            hash,
            revision: index,
            installed,
        });
        History { applied: all.collect(), ..History::default() }
    }

    #[test]
    fn replicas_that_agree_are_accepted() {
        accepts(check, &replicas(&[(1, 1, 1, 7, false), (2, 1, 1, 7, false), (1, 1, 2, 8, false)]));
        // After a restart, a replica may apply the log from the beginning. With a snapshot, it may
        // skip entries.
        let history = replicas(&[(1, 1, 1, 7, false), (1, 1, 2, 8, false), (1, 2, 1, 7, false), (1, 2, 2, 8, false)]);
        accepts(check, &history);
        accepts(check, &replicas(&[(1, 1, 1, 7, false), (1, 1, 9, 5, true), (1, 1, 10, 6, false)]));
    }

    #[test]
    fn replicas_that_differ_are_rejected() {
        rejects(check, &replicas(&[(1, 1, 1, 7, false), (2, 1, 1, 8, false)]), "hash");
        rejects(check, &replicas(&[(1, 1, 1, 7, false), (1, 2, 1, 8, false)]), "life 2");
        rejects(check, &replicas(&[(1, 1, 4, 7, false), (2, 1, 4, 9, true)]), "hash");
    }

    #[test]
    fn a_server_that_misreports_its_state_is_rejected() {
        let saying = |hash, revision| History {
            accounts: vec![Account { at: 5, server: 2, index: 4, hash, revision }],
            ..replicas(&[(1, 1, 4, 7, false), (2, 1, 4, 7, false)])
        };
        accepts(check, &saying(7, 4));
        rejects(check, &saying(8, 4), "server 2 says");
        rejects(check, &saying(7, 3), "server 2 says");
    }

    #[test]
    fn differences_are_reported_despite_equal_hashes() {
        let what = vec!["session 7: missing on server 2".to_owned()];
        let told = |history| History {
            differences: vec![Difference { at: 2, index: 4, server: 2, other: 1, what: what.clone() }],
            ..history
        };
        rejects(check, &told(replicas(&[(1, 1, 4, 7, false), (2, 1, 4, 8, false)])), "session 7: missing");
        rejects(check, &told(replicas(&[(1, 1, 4, 7, false), (2, 1, 4, 7, true)])), "snapshot of entry 4");
    }

    #[test]
    fn an_older_state_after_a_later_entry_is_rejected() {
        let mut history = replicas(&[(1, 1, 4, 7, true), (2, 1, 5, 8, true)]);
        accepts(check, &history);
        history.applied[1].revision = 3;
        rejects(check, &history, "after entry 5 server 2 is at revision 3");
    }

    #[test]
    fn an_entry_applied_twice_or_left_out_is_rejected() {
        rejects(check, &replicas(&[(1, 1, 1, 7, false), (1, 1, 1, 7, false)]), "twice");
        rejects(check, &replicas(&[(1, 1, 1, 7, false), (1, 1, 3, 9, false)]), "left some out");
        rejects(check, &replicas(&[(1, 1, 5, 7, false), (1, 1, 3, 9, true)]), "went back");
    }
}
