//! Reconstructs the log of a cluster of real processes from watches on all keys, so that the
//! checkers can use it. Each revision becomes one entry. A lock's owners are computed as the
//! longest run of claims at the front of the queue that can share the lock. The servers' answers
//! are then compared with these computed owners.
//!
//! Watches don't show entries that change no key, so these events are missing from the
//! reconstructed log: opening a session, renewing a session, and ending a session that has no keys.

use std::collections::{BTreeMap, BTreeSet};

use ringfence_client::{Event, EventKind};

use crate::{
    checkers::Broken,
    history::{Action, Answer, Call, Ended, Entry, History, Mode, Time, Told, Version, text},
};

/// The revision of a new cluster. No change creates it, so no watch reports it.
pub const BLANK: u64 = 1;

/// A change, with the fields that identify a claim.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Change {
    pub version: Version,
    /// The session of a claim's key; 0 for other keys and for deletions.
    pub claimed_by: u64,
    /// True if the change created the key.
    pub first: bool,
}

impl Change {
    /// Converts a watch's event.
    #[must_use]
    pub fn of(event: &Event) -> Self {
        let kv = &event.kv;
        let put = event.kind == EventKind::Put;
        Self {
            version: Version { revision: kv.mod_revision, key: text(&kv.key), value: put.then(|| text(&kv.value)) },
            claimed_by: kv.session.filter(|_| put && kv.claim).unwrap_or_default(),
            first: put && kv.create_revision == kv.mod_revision,
        }
    }
}

/// For each revision: the time at which a watcher first received the revision, and the revision's
/// changes in key order.
pub type ByRevision = BTreeMap<u64, (Time, Vec<Change>)>;

/// A claim in its queue.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Claim {
    session: u64,
    mode: Mode,
    owner: bool,
}

/// The claims on one lock, by token.
type Queue = BTreeMap<u64, Claim>;

/// The state of all queues at a revision.
#[derive(Default)]
struct Queues {
    by_name: BTreeMap<String, Queue>,
    /// The name and token of each existing claim, by its key.
    keys: BTreeMap<String, (String, u64)>,
}

/// Reconstructs the log, with one entry for each revision, indexed by that revision.
#[must_use]
pub fn entries(told: &ByRevision, calls: &[Call]) -> BTreeMap<u64, Entry> {
    let known = CallEvidence::of(calls);
    let mut queues = Queues::default();
    let entries = told.iter().map(|(revision, (at, changes))| (*revision, queues.entry(*at, changes, &known)));
    let blank = Entry { advanced: vec![BLANK], ..Entry::default() };
    [(BLANK, blank)].into_iter().chain(entries).collect()
}

/// Evidence from the clients' calls about why sessions and claims ended.
#[derive(Default)]
struct CallEvidence {
    /// Sessions that a client may have closed, each with the start time of the closing call.
    closed: BTreeMap<u64, Time>,
    /// Tokens that a client may have released, each with the start time of the releasing call.
    released: BTreeMap<u64, Time>,
    /// The tokens of locks that a client received. Tokens of `LeaderLatch`es aren't included, since
    /// a latch resigns without a recorded call.
    held: BTreeSet<u64>,
}

impl CallEvidence {
    fn of(calls: &[Call]) -> Self {
        let mut known = Self::default();
        let first = |times: &mut BTreeMap<u64, Time>, of: u64, start: Time| {
            times.entry(of).and_modify(|first| *first = start.min(*first)).or_insert(start);
        };
        for call in calls {
            match (&call.action, &call.ended) {
                (Action::CloseSession { session } | Action::ForceClose { session }, _) => {
                    first(&mut known.closed, *session, call.start)
                }
                (Action::Release { token, .. } | Action::ForceRelease { token, .. }, _) => {
                    first(&mut known.released, *token, call.start)
                }
                (Action::Acquire { lock, .. }, Ended::Ok(Answer::Token { token })) if lock.starts_with("l/") => {
                    known.held.extend([*token]);
                }
                _ => {}
            }
        }
        known
    }
}

impl Queues {
    /// Builds the entry for these changes, which a watcher received at this time.
    fn entry(&mut self, at: Time, changes: &[Change], known: &CallEvidence) -> Entry {
        let began = |calls: &BTreeMap<u64, Time>, of: u64| calls.get(&of).is_some_and(|start| *start <= at);
        let mut entry = Entry::default();
        let mut touched = BTreeSet::new();
        let mut expired = BTreeSet::new();
        for change in changes {
            let version = &change.version;
            entry.changes.push(version.clone());
            match &version.value {
                Some(value) if change.claimed_by != 0 && change.first => {
                    let Some((name, _)) = version.key.rsplit_once('/') else { continue };
                    let (token, session) = (version.revision, change.claimed_by);
                    // Only the workload's locks store their mode in the claim's value. All other
                    // claims are exclusive.
                    let mode = value.parse().unwrap_or(Mode::Exclusive);
                    self.keys.insert(version.key.clone(), (name.to_owned(), token));
                    let claim = Claim { session, mode, owner: false };
                    self.by_name.entry(name.to_owned()).or_default().insert(token, claim);
                    entry.claimed.push((name.to_owned(), session, token, mode));
                    touched.insert(name.to_owned());
                }
                Some(_) => {}
                None => {
                    let Some((name, token)) = self.keys.remove(&version.key) else {
                        expired.extend(session_of(&version.key).filter(|session| !began(&known.closed, *session)));
                        continue;
                    };
                    let claim = self.by_name.get_mut(&name).and_then(|queue| queue.remove(&token));
                    let Some(claim) = claim else { continue };
                    let given_back = began(&known.released, token) || began(&known.closed, claim.session);
                    expired.extend((known.held.contains(&token) && !given_back).then_some(claim.session));
                    entry.ended.push((name.clone(), claim.session, token));
                    touched.insert(name);
                }
            }
        }
        entry.expired.extend(expired);
        for name in touched {
            let Some(queue) = self.by_name.get_mut(&name) else { continue };
            let granted = grant(queue).into_iter().map(|(token, session)| (name.clone(), session, token));
            entry.granted.extend(granted);
        }
        entry
    }

    /// Returns the tokens of a lock's owners and of its waiters, oldest first.
    fn describe(&self, name: &str) -> (Vec<u64>, Vec<u64>) {
        let claims = self.by_name.get(name).into_iter().flatten();
        let (owners, waiters): (Vec<_>, Vec<_>) = claims.partition(|(_, claim)| claim.owner);
        let tokens = |claims: Vec<(&u64, &Claim)>| claims.into_iter().map(|(token, _)| *token).collect();
        (tokens(owners), tokens(waiters))
    }
}

/// Grants the lock to the front of the queue, and returns the new owners.
fn grant(queue: &mut Queue) -> Vec<(u64, u64)> {
    let mut granted = Vec::new();
    let Some(first) = queue.values().next().map(|claim| claim.mode) else { return granted };
    for (owners, (token, claim)) in queue.iter_mut().enumerate() {
        let fits = match (claim.mode, first) {
            _ if owners == 0 => true,
            (Mode::Shared, Mode::Shared) => true,
            (Mode::Permits(_), Mode::Permits(permits)) => owners < permits as usize,
            _ => false,
        };
        if !fits {
            break;
        }
        if !std::mem::replace(&mut claim.owner, true) {
            granted.push((*token, claim.session));
        }
    }
    granted
}

/// For a key below `s/`, returns the session that the key is bound to. Such a key is deleted only
/// when its session ends.
fn session_of(key: &str) -> Option<u64> {
    let (session, _) = key.strip_prefix("s/")?.split_once('/')?;
    u64::from_str_radix(session, 16).ok()
}

/// Checks that each answer to `Describe` matches the lock's queue at the revision given in that
/// answer.
#[must_use]
pub fn described(told: &ByRevision, calls: &[Call]) -> Vec<Broken> {
    let known = CallEvidence::of(&[]);
    let asked = calls.iter().filter_map(|call| match (&call.action, &call.ended) {
        (Action::Describe { lock }, Ended::Ok(Answer::Queue { owners, waiters, revision })) => {
            Some((*revision, call, lock, (owners, waiters)))
        }
        _ => None,
    });
    let mut asked: Vec<_> = asked.collect();
    asked.sort_by_key(|(revision, ..)| *revision);
    let mut told = told.iter().peekable();
    let mut queues = Queues::default();
    let mut wrong = Vec::new();
    for (at, call, lock, shown) in asked {
        while let Some((_, (then, changes))) = told.next_if(|(revision, _)| **revision <= at) {
            queues.entry(*then, changes, &known);
        }
        let there = queues.describe(lock);
        if shown != (&there.0, &there.1) {
            let what = format!("{lock} at revision {at}: owners and waiters were {there:?}: {call:?}");
            wrong.push(Broken { checker: "described", at: call.end, what });
        }
    }
    wrong
}

/// Returns each revision with a time by which it had certainly been applied. That is the time at
/// which a client first received this revision or a later revision.
#[must_use]
pub fn known(history: &History, heard: &[(Time, u64)]) -> Vec<(u64, Time)> {
    let mut heard = heard.to_vec();
    for call in &history.calls {
        match &call.ended {
            Ended::Ok(Answer::Token { token }) => heard.push((call.end, *token)),
            // A compaction's answer only repeats the requested revision, so it proves nothing.
            Ended::Ok(_) if matches!(call.action, Action::Compact { .. }) => {}
            Ended::Ok(answer) => heard.extend(answer.revision().map(|revision| (call.end, revision))),
            _ => {}
        }
    }
    for (at, told) in history.watches.iter().flat_map(|watch| &watch.told) {
        match told {
            Told::Snapshot { revision, .. } | Told::Progress { revision } => heard.push((*at, *revision)),
            Told::Events(events) => heard.extend(events.last().map(|event| (*at, event.revision))),
            Told::Compacted { .. } | Told::Failed(_) => {}
        }
    }
    heard.extend(history.observed.iter().map(|observed| (observed.at, observed.revision)));
    heard.sort_unstable();
    let mut known = Vec::new();
    let mut newest = 0;
    for (at, revision) in heard {
        known.extend((newest + 1..=revision).map(|revision| (revision, at)));
        newest = revision.max(newest);
    }
    known
}

#[cfg(test)]
mod tests;
