//! A session's keys, claims and ephemeral nodes go in the entry that ends the session, also if that
//! entry opens it again. An expiry deletes them in one revision. No key joins an ended session.

use std::collections::{BTreeMap, BTreeSet};

use ringfence_probes::hit;

use super::{Findings, facts::Facts, marks};
use crate::history::Entry;

/// The keys that belong to sessions, each with its session and the index of its last write.
type Bound<'a> = BTreeMap<&'a str, (u64, u64)>;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    facts.reopened().iter().for_each(|_| hit(marks::REOPENED));
    let (mut bound, mut ended) = (Bound::new(), BTreeSet::new());
    for (&index, entry) in &facts.history.entries {
        let ending_keys =
            bound.values().filter(|(owner, _)| entry.expired.contains(owner) || entry.closed.contains(owner)).count();
        findings.judged_many("session_ends", ending_keys);
        let mut broken = |what: String| findings.broken(facts.shown_at(index), format!("entry {index}: {what}"));
        for session in &entry.expired {
            let keys = bound.iter().filter(|(_, (owner, _))| owner == session);
            let changes = keys.filter_map(|(key, _)| entry.changes.iter().find(|change| change.key == *key));
            let revisions: Vec<u64> = changes.map(|change| change.revision).collect();
            if revisions.windows(2).any(|pair| pair[0] != pair[1]) {
                broken(format!("the keys of session {session} went in several revisions: {revisions:?}"));
            } else if revisions.len() > 1 {
                hit(marks::KEYS_EXPIRED);
            }
        }
        follow(&mut bound, index, entry);
        let ending: BTreeSet<u64> = entry.expired.iter().chain(&entry.closed).copied().collect();
        ended.extend(ending.iter().copied());
        for (session, _) in &entry.alive {
            ended.remove(session);
        }
        for (key, (session, written)) in &bound {
            let dead = if *written == index { &ended } else { &ending };
            if dead.contains(session) {
                broken(format!("{key} outlives its session {session}"));
            }
        }
    }
}

fn follow<'a>(bound: &mut Bound<'a>, index: u64, entry: &'a Entry) {
    // `versions` has one item for each change that isn't a deletion.
    let mut stored = entry.versions.iter();
    for change in &entry.changes {
        match change.value.as_ref().and_then(|_| stored.next()?.session) {
            Some(session) => bound.insert(&change.key, (session.0, index)),
            None => bound.remove(change.key.as_str()),
        };
    }
}

#[cfg(test)]
mod tests {
    use ringfence_core::{KeyVersion, SessionId};

    use super::{super::hand::*, check};
    use crate::history::{Entry, History};

    fn bind(revision: u64, key: &str) -> Entry {
        let versions = vec![KeyVersion { session: Some(SessionId(7)), ..KeyVersion::default() }];
        Entry { versions, ..changes(&[version(revision, key, Some(""))]) }
    }

    fn expiry(revisions: &[u64]) -> Entry {
        let deleted = revisions.iter().zip(["a", "b"]).map(|(revision, key)| version(*revision, key, None));
        Entry { expired: vec![7], changes: deleted.collect(), ..Entry::default() }
    }

    fn after_two_keys(rest: Vec<Entry>) -> History {
        of_log((1..).zip([bind(1, "a"), bind(2, "b")].into_iter().chain(rest)).collect())
    }

    #[test]
    fn all_keys_go_at_once_with_their_session() {
        accepts(check, &after_two_keys(vec![expiry(&[3, 3])]));
        rejects(check, &after_two_keys(vec![expiry(&[3, 4])]), "several revisions");
        rejects(check, &after_two_keys(vec![expiry(&[3])]), "b outlives");
        rejects(check, &after_two_keys(vec![Entry { closed: vec![7], ..Entry::default() }]), "a outlives");
        rejects(check, &after_two_keys(vec![expiry(&[3, 3]), bind(4, "c")]), "c outlives");
    }

    #[test]
    fn a_reopened_session_has_only_new_keys() {
        let reopens = |entry| Entry { alive: vec![(7, 500)], ..entry };
        accepts(check, &after_two_keys(vec![reopens(expiry(&[3, 3])), bind(4, "c")]));
        rejects(check, &after_two_keys(vec![reopens(expiry(&[]))]), "a outlives");
    }
}
