//! Helpers for the handwritten histories in the checkers' tests.

use super::{Broken, Facts, Findings};
use crate::history::*;

pub(super) const X: Mode = Mode::Exclusive;

/// Runs a checker, and returns its violations.
pub(super) fn broken(check: super::Checker, history: &History) -> Vec<Broken> {
    let mut findings = Findings::of("it");
    check(&Facts::of(history), &mut findings);
    assert!(findings.unknown.is_empty(), "{:?}", findings.unknown);
    for check in findings.judged.keys() {
        assert!(super::checks::names().any(|name| name == *check), "checks.rs must list {check:?}");
    }
    findings.broken
}

/// Asserts that the checker finds no violation.
pub(super) fn accepts(check: super::Checker, history: &History) {
    let found = broken(check, history);
    assert!(found.is_empty(), "{found:#?}");
}

/// Asserts that the checker reports a violation that contains `word`.
pub(super) fn rejects(check: super::Checker, history: &History, word: &str) {
    let found = broken(check, history);
    assert!(found.iter().any(|broken| broken.what.contains(word)), "no finding contains {word:?}: {found:#?}");
}

pub(super) fn put(key: &str, value: &str) -> Action {
    Action::Put { key: key.into(), value: value.into(), session: 0 }
}

pub(super) fn swap(key: &str, expected: Option<&str>, value: &str) -> Action {
    Action::Swap { key: key.into(), expected: expected.map(Into::into), value: value.into() }
}

pub(super) fn delete(key: &str) -> Action {
    Action::Delete { key: key.into() }
}

pub(super) fn get(key: &str) -> Action {
    Action::Get { key: key.into(), read: Read::Linearizable }
}

pub(super) fn stale(key: &str, min_revision: u64) -> Action {
    Action::Get { key: key.into(), read: Read::Stale { min_revision } }
}

pub(super) fn acquire(lock: &str, mode: Mode, session: u64) -> Action {
    Action::acquire(lock, mode, session)
}

pub(super) fn release(lock: &str, session: u64, token: u64) -> Action {
    Action::Release { lock: lock.into(), session, token }
}

pub(super) fn describe(lock: &str) -> Action {
    Action::Describe { lock: lock.into() }
}

pub(super) fn fenced(lock: &str, token: u64, key: &str, value: &str) -> Action {
    Action::FencedPut { lock: lock.into(), token, key: key.into(), value: value.into() }
}

pub(super) fn wrote(revision: u64) -> Ended {
    Ended::Ok(Answer::Wrote { revision })
}

pub(super) fn unchanged(revision: u64) -> Ended {
    Ended::Ok(Answer::Unchanged { revision })
}

pub(super) fn token(token: u64) -> Ended {
    Ended::Ok(Answer::Token { token })
}

pub(super) fn done() -> Ended {
    Ended::Ok(Answer::Done)
}

pub(super) fn owners(owners: &[u64], revision: u64) -> Ended {
    Ended::Ok(Answer::Queue { owners: owners.to_vec(), waiters: Vec::new(), revision })
}

pub(super) fn refused() -> Ended {
    Ended::Refused("refused".into())
}

pub(super) fn seen(key: &str, value: &str, mod_revision: u64) -> Seen {
    Seen { key: key.into(), value: value.into(), mod_revision }
}

/// The answer of a read that found these keys at this revision.
pub(super) fn read(found: &[Seen], revision: u64) -> Ended {
    Ended::Ok(Answer::Read { found: found.to_vec(), revision })
}

pub(super) fn version(revision: u64, key: &str, value: Option<&str>) -> Version {
    Version { revision, key: key.into(), value: value.map(Into::into) }
}

pub(super) fn call(client: ClientId, start: Time, end: Time, action: Action, ended: Ended) -> Call {
    Call { client, start, end, action, ended }
}

/// Builds a history of these calls, which may be in any order.
pub(super) fn calls(mut calls: Vec<Call>) -> History {
    calls.sort_by_key(|call| call.end);
    History { calls, end: 1_000_000_000_000, clocks_within_allowance: true, ..History::default() }
}

/// Puts these entries into the log, starting at index 1. Server 1 applies each entry at the time
/// that is paired with it.
pub(super) fn log(history: &mut History, entries: Vec<(Time, Entry)>) {
    let mut revision = 0;
    for (index, (at, entry)) in (1..).zip(entries) {
        revision = entry.changes.last().map_or(revision, |version| version.revision);
        history.applied.push(Applied { server: 1, life: 1, at, index, hash: index, revision, installed: false });
        history.entries.insert(index, entry);
    }
}

pub(super) fn logged(mut history: History, entries: Vec<(Time, Entry)>) -> History {
    log(&mut history, entries);
    history
}

pub(super) fn with_log(list: Vec<Call>, entries: Vec<(Time, Entry)>) -> History {
    logged(calls(list), entries)
}

pub(super) fn of_log(entries: Vec<(Time, Entry)>) -> History {
    with_log(Vec::new(), entries)
}

pub(super) fn changes(changes: &[Version]) -> Entry {
    Entry { changes: changes.to_vec(), ..Entry::default() }
}

/// Converts a claim's name, session and token to their owned form.
fn owned((name, session, token): &(&str, u64, u64)) -> (String, u64, u64) {
    ((*name).into(), *session, *token)
}

/// Builds an entry that grants some claims and removes others. Each claim is given as a lock's
/// name, a session and a token.
pub(super) fn moves(granted: &[(&str, u64, u64)], ended: &[(&str, u64, u64)]) -> Entry {
    Entry { granted: granted.iter().map(owned).collect(), ended: ended.iter().map(owned).collect(), ..Entry::default() }
}

/// Builds an entry that creates a claim and its key. The claim becomes an owner if `granted` is
/// true.
pub(super) fn claims(lock: &str, session: u64, token: u64, mode: Mode, granted: bool) -> Entry {
    let who = [(lock, session, token)];
    let mut entry = moves(if granted { &who } else { &[] }, &[]);
    entry.claimed.push((lock.into(), session, token, mode));
    entry.changes.push(version(token, &key(lock, session), Some("")));
    entry
}

/// Builds an entry that removes a claim, deletes the claim's key, and grants the claims in
/// `granted`.
pub(super) fn leaves(lock: &str, session: u64, token: u64, revision: u64, granted: &[(&str, u64, u64)]) -> Entry {
    let mut entry = moves(granted, &[(lock, session, token)]);
    entry.changes.push(version(revision, &key(lock, session), None));
    entry
}

/// The key of a claim.
pub(super) fn key(lock: &str, session: u64) -> String {
    format!("{lock}/{session:016x}")
}

/// Builds a history of these observations, each with its time and its process.
pub(super) fn noted(notes: impl IntoIterator<Item = (Time, u64, patterns::Note)>) -> History {
    let noted = notes.into_iter().map(|(at, process, note)| patterns::Noted { at, client: 1, process, note });
    History { patterns: noted.collect(), ..calls(Vec::new()) }
}

/// Lets a server lead in the term of its own number, with samples in which no entry waits.
pub(super) fn leads(history: &mut History, server: Server, from: Time, until: Time) {
    history.election_timeout = 500 * MS;
    history.leaders.push(Led { server, term: server, from, until });
    let sample = |at| Replication { at, term: server, is_raft_leader: true, ..Replication::default() };
    history.replication.insert(server, (from..=until).step_by(SAMPLE_INTERVAL as usize).map(sample).collect());
}

/// Server 1 leads throughout, but writes no entry between these times.
pub(super) fn silent(mut history: History, from: Time, until: Time) -> History {
    let end = history.end;
    leads(&mut history, 1, 0, end);
    history.applied.retain(|applied| applied.at <= from || applied.at >= until);
    history
}
