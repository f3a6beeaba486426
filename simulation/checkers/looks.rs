//! A read of locks and sessions shows the state at the revision given in its answer. That state
//! includes the owners and waiters in order, and each session's keys.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Findings,
    facts::{Facts, say},
    queues::{Queue, Queues},
};
use crate::history::{
    Action, Answer, Call, Ended, Entry, Look,
    looks::{self, MORE},
};

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    if !facts.history.known.is_empty() {
        // This history comes from real processes, whose log is reconstructed from watches.
        // `watched_log::described` checks such histories.
        return;
    }
    let mut shown: BTreeMap<u64, Vec<(&Call, Vec<String>)>> = BTreeMap::new();
    for call in &facts.history.calls {
        let (lines, revision) = match &call.ended {
            Ended::Ok(Answer::Queue { owners, waiters, revision }) => (queue(owners, waiters), revision),
            Ended::Ok(Answer::Shown { lines, revision }) => (lines.clone(), revision),
            _ => continue,
        };
        shown.entry(*revision).or_default().push((call, lines));
    }
    if shown.is_empty() {
        return;
    }
    let reads = shown.values().flatten().count();
    let mut there = LogState::default();
    for (&index, entry) in &facts.history.entries {
        let revision = there.revision_after(entry);
        if revision > there.revision {
            // This entry advances the revision. So any read at the previous revision that hasn't
            // matched a state by now never will, and is wrong.
            report(shown.remove(&there.revision), &there, findings);
        }
        let changed = there.follow(facts, index, entry);
        if let Some(all) = shown.get_mut(&revision).filter(|_| changed) {
            all.retain(|(call, lines)| *lines != there.lines(call));
        }
    }
    report(shown.remove(&there.revision), &there, findings);
    findings.judged_many("looks", reads - shown.values().flatten().count());
}

fn report(left: Option<Vec<(&Call, Vec<String>)>>, there: &LogState<'_>, findings: &mut Findings) {
    for (call, _) in left.into_iter().flatten() {
        findings.broken(call.end, format!("there was [{}]: {}", there.lines(call).join("; "), say(call)));
    }
}

fn queue(owners: &[u64], waiters: &[u64]) -> Vec<String> {
    vec![format!("owners {owners:?}"), format!("waiters {waiters:?}")]
}

/// The locks, sessions and keys that result from replaying the log.
#[derive(Default)]
struct LogState<'a> {
    revision: u64,
    queues: Queues<'a>,
    /// The TTL of each session, in milliseconds.
    sessions: BTreeMap<u64, u64>,
    /// Keys that belong to sessions.
    keys: BTreeMap<&'a str, u64>,
}

impl<'a> LogState<'a> {
    fn revision_after(&self, entry: &Entry) -> u64 {
        let made = entry.changes.iter().map(|version| version.revision).chain(entry.advanced.iter().copied());
        made.max().unwrap_or_default().max(self.revision)
    }

    /// Applies an entry. Returns false if nothing changed.
    fn follow(&mut self, facts: &Facts<'_>, index: u64, entry: &'a Entry) -> bool {
        let revision = self.revision_after(entry);
        let mut changed = revision > self.revision || index == 1;
        self.revision = revision;
        changed |= !self.queues.follow(facts, index, entry).is_empty();
        for session in entry.expired.iter().chain(&entry.closed) {
            changed |= self.sessions.remove(session).is_some();
        }
        for (session, ttl_ms) in &entry.alive {
            changed |= self.sessions.insert(*session, *ttl_ms).is_none();
        }
        let bound = entry.versions.iter().map(|version| ((version.mod_revision, &version.key[..]), version.session));
        let bound: BTreeMap<(u64, &[u8]), _> = bound.collect();
        for version in &entry.changes {
            match bound.get(&(version.revision, version.key.as_bytes())).copied().flatten() {
                Some(session) => drop(self.keys.insert(&version.key, session.0)),
                None => drop(self.keys.remove(version.key.as_str())),
            }
        }
        changed
    }

    fn lines(&self, call: &Call) -> Vec<String> {
        match &call.action {
            Action::Describe { lock } => {
                let (owners, waiters): (Vec<_>, Vec<_>) = self.queue(lock).partition(|(_, owns)| *owns);
                let tokens = |claims: Vec<(u64, bool)>| claims.into_iter().map(|(token, _)| token).collect::<Vec<_>>();
                queue(&tokens(owners), &tokens(waiters))
            }
            Action::Look { look, .. } => self.look(look),
            _ => Vec::new(),
        }
    }

    fn look(&self, look: &Look) -> Vec<String> {
        match look {
            Look::Owner { lock, token } => {
                let owners: BTreeSet<u64> =
                    self.queue(lock).filter(|(_, owns)| *owns).map(|(token, _)| token).collect();
                vec![looks::owner(owners.contains(token), owners.last().copied().unwrap_or_default())]
            }
            Look::Locks { prefix, after, limit } => {
                let names = self.queues.0.iter().filter(|(name, queue)| {
                    name.starts_with(prefix.as_str()) && **name > after.as_str() && !queue.is_empty()
                });
                page(names.map(|(name, queue)| lock(name, queue)), *limit)
            }
            Look::Sessions { after, limit } => {
                let sessions = self.sessions.range(after + 1..);
                page(sessions.map(|(id, ttl_ms)| looks::session(*id, *ttl_ms, self.of(*id).count() as u64)), *limit)
            }
            Look::Keys { session } => self.of(*session).map(str::to_owned).collect(),
        }
    }

    /// Returns the tokens in a lock's queue, in order. The flag is true for each token that owns
    /// the lock.
    fn queue(&self, lock: &str) -> impl Iterator<Item = (u64, bool)> + '_ {
        self.queues.0.get(lock).into_iter().flatten().map(|(token, (_, owns))| (*token, *owns))
    }

    /// The keys of a session.
    fn of(&self, session: u64) -> impl Iterator<Item = &'a str> + '_ {
        self.keys.iter().filter(move |(_, owner)| **owner == session).map(|(key, _)| *key)
    }
}

fn lock(name: &str, queue: &Queue) -> String {
    let owners = queue.values().filter(|(_, owns)| *owns).count();
    let oldest = queue.iter().find(|(_, (_, owns))| *owns).map(|(token, _)| *token);
    looks::lock(name, oldest.unwrap_or_default(), owners as u64, (queue.len() - owners) as u64)
}

fn page(mut all: impl Iterator<Item = String>, limit: usize) -> Vec<String> {
    let mut lines: Vec<String> = all.by_ref().take(limit).collect();
    lines.extend(all.next().map(|_| MORE.to_owned()));
    lines
}

#[cfg(test)]
mod tests {
    use ringfence_core::{KeyVersion, SessionId};

    use super::super::hand::*;
    use super::check;
    use crate::history::*;

    /// Builds a history with this one call. Session 1 takes lock `a`. Session 2 waits for `a`, and
    /// takes `b`. Then session 1 ends, and session 2 gets `a`.
    fn history(action: Action, ended: Ended) -> History {
        let list = vec![call(1, 1, 90, action, ended)];
        let bound = |mut entry: Entry| {
            let versions = entry.changes.iter().filter(|version| version.value.is_some()).map(|version| {
                let (_, session) = version.key.rsplit_once('/').unwrap();
                KeyVersion {
                    key: version.key.clone().into(),
                    mod_revision: version.revision,
                    session: Some(SessionId(u64::from_str_radix(session, 16).unwrap())),
                    ..KeyVersion::default()
                }
            });
            entry.versions = versions.collect();
            entry
        };
        let opened = Entry { alive: vec![(1, 500), (2, 600)], ..Entry::default() };
        let gone = Entry { expired: vec![1], ..leaves("a", 1, 1, 4, &[("a", 2, 2)]) };
        let entries = [
            opened,
            bound(claims("a", 1, 1, X, true)),
            bound(claims("a", 2, 2, X, false)),
            bound(claims("b", 2, 3, X, true)),
            gone,
        ];
        with_log(list, (1..).map(|at| at * 10).zip(entries).collect())
    }

    fn told(look: Look, lines: &[&str], revision: u64) -> History {
        let lines = lines.iter().map(|line| (*line).to_owned()).collect();
        history(Action::Look { look, read: Read::Linearizable }, Ended::Ok(Answer::Shown { lines, revision }))
    }

    #[test]
    fn a_described_queue_must_match_its_revision() {
        let queue = |owners: &[u64], waiters: &[u64], revision| {
            let (owners, waiters) = (owners.to_vec(), waiters.to_vec());
            history(describe("a"), Ended::Ok(Answer::Queue { owners, waiters, revision }))
        };
        accepts(check, &queue(&[1], &[], 1));
        accepts(check, &queue(&[1], &[2], 3));
        accepts(check, &queue(&[2], &[], 4));
        rejects(check, &queue(&[1], &[], 3), "waiters [2]");
        rejects(check, &queue(&[1], &[2], 4), "owners [2]");
        let owner = |token| Look::Owner { lock: "a".into(), token };
        accepts(check, &told(owner(1), &["owns it: true, the newest owner: 1"], 3));
        accepts(check, &told(owner(1), &["owns it: false, the newest owner: 2"], 4));
        rejects(check, &told(owner(1), &["owns it: true, the newest owner: 1"], 4), "owns it: false");
    }

    #[test]
    fn a_list_must_be_complete_and_in_order() {
        let locks = |after: &str, limit| Look::Locks { prefix: String::new(), after: after.into(), limit };
        let (a, b) = ("a of 1: 1 own it, 1 wait", "b of 3: 1 own it, 0 wait");
        accepts(check, &told(locks("", 5), &[a, b], 3));
        accepts(check, &told(locks("", 1), &[a, "and more"], 3));
        accepts(check, &told(locks("a", 1), &[b], 3));
        rejects(check, &told(locks("", 5), &[a], 3), b);
        rejects(check, &told(locks("a", 5), &[a, b], 3), "there was [b of 3");
        let sessions = |after| Look::Sessions { after, limit: 5 };
        accepts(check, &told(sessions(0), &["1 of 500 ms: 1 keys", "2 of 600 ms: 2 keys"], 3));
        accepts(check, &told(sessions(0), &["1 of 500 ms: 0 keys", "2 of 600 ms: 0 keys"], 0));
        accepts(check, &told(sessions(0), &["2 of 600 ms: 2 keys"], 4));
        rejects(check, &told(sessions(1), &[], 4), "2 of 600 ms");
    }

    #[test]
    fn a_session_shows_only_its_own_keys() {
        let (a, b) = (key("a", 2), key("b", 2));
        accepts(check, &told(Look::Keys { session: 2 }, &[&a, &b], 3));
        rejects(check, &told(Look::Keys { session: 2 }, &[&a], 3), &b);
    }
}
