//! A transaction obeys its comparisons, takes effect in one revision, and reports exactly its
//! effects. Keys expire on time.
//!
//! The checker replays each transaction on a plain map ([`model`]), starting from the state before
//! the transaction.

mod ends;
mod model;

use std::collections::BTreeMap;

use bytes::Bytes;
use ringfence_core::{Op, Txn, TxnReply};

use super::{
    Findings,
    facts::{Facts, say},
};
use crate::history::{Action, Answer, Call, Ended};
use model::{Model, Written, plain};

/// Returns the keys and values that a transaction may write, including those in nested
/// transactions.
pub(super) fn puts(txn: &Txn) -> Vec<(&str, &str)> {
    let mut all = Vec::new();
    for op in txn.then.iter().chain(&txn.otherwise) {
        match op {
            Op::Put(put) if !put.keep_value => all.push((text(&put.key), text(&put.value))),
            Op::Txn(inner) => all.extend(puts(inner)),
            _ => {}
        }
    }
    all
}

fn text(bytes: &Bytes) -> &str {
    std::str::from_utf8(bytes).unwrap_or_default()
}

/// A transaction with its reply, if any.
struct TxnCall<'a> {
    call: &'a Call,
    txn: &'a Txn,
    reply: Option<&'a TxnReply>,
}

impl<'a> TxnCall<'a> {
    fn of(call: &'a Call) -> Option<Self> {
        let Action::Txn { txn } = &call.action else { return None };
        let reply = if let Ended::Ok(Answer::Txn(reply)) = &call.ended { Some(reply) } else { None };
        Some(Self { call, txn, reply })
    }
}

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let txn_call: Vec<TxnCall<'_>> = facts.history.calls.iter().filter_map(TxnCall::of).collect();
    if txn_call.is_empty() {
        return;
    }
    let mut by_value: BTreeMap<&str, &TxnCall<'_>> = BTreeMap::new();
    let mut made: BTreeMap<u64, &TxnCall<'_>> = BTreeMap::new();
    let mut unchanged: BTreeMap<u64, Vec<&TxnCall<'_>>> = BTreeMap::new();
    for txn_call in &txn_call {
        match &txn_call.call.ended {
            Ended::Ok(answer) => match answer.made() {
                Some(revision) => drop(made.insert(revision, txn_call)),
                None => unchanged.entry(answer.revision().unwrap_or_default()).or_default().push(txn_call),
            },
            _ => by_value.extend(puts(txn_call.txn).into_iter().map(|(_, value)| (value, txn_call))),
        }
    }
    let mut model = Model::default();
    let mut levels = facts.history.entries.iter().filter_map(|(index, entry)| Some((*index, entry.level?))).peekable();
    let mut revisions = revisions(facts).into_iter().peekable();
    let mut unchanged = unchanged.into_iter().peekable();
    while let Some((revision, written)) = revisions.next() {
        let index = facts.made_in.get(&revision).copied().unwrap_or_default();
        while let Some((_, level)) = levels.next_if(|(raised_in, _)| *raised_in < index) {
            model.level = level;
        }
        model.ends.clock_ms = facts.history.entries.get(&index).and_then(|entry| entry.clock_ms).unwrap_or_default();
        // Identify an unanswered transaction by a value that it wrote. Only the value's first
        // appearance counts, since a later write can leave the value unchanged.
        let new = written.values().flatten().filter_map(|version| by_value.remove(text(&version.value)));
        let unanswered = new.collect::<Vec<_>>().first().copied();
        let txn_call = made.remove(&revision).or(unanswered);
        let mut deleted = written.iter().filter(|(_, version)| version.is_none());
        let is_expiry = txn_call.is_none() && deleted.clone().any(|(key, _)| model.ends.get(key).is_some());
        findings.judged_if("transactions: expiries", is_expiry);
        let expiry = match txn_call {
            Some(_) => model.ends.check_none_due(),
            None => deleted.try_for_each(|(key, _)| model.ends.expire(key)),
        };
        if let Err(what) = expiry {
            findings.broken(facts.shown_at(index), what);
        }
        if let Some(txn_call) = txn_call {
            check_call(facts, txn_call, (&mut model, revision, &written), findings);
        }
        for (key, version) in written {
            match version {
                Some(version) => drop(model.keys.insert(key, version)),
                None => drop(model.keys.remove(&key)),
            }
        }
        let until = revisions.peek().map_or(u64::MAX, |(next, _)| *next);
        while let Some((revision, all)) = unchanged.next_if(|(revision, _)| *revision < until) {
            all.into_iter()
                .for_each(|txn_call| check_call(facts, txn_call, (&mut model, revision, &Written::new()), findings));
        }
    }
    for (revision, txn_call) in made {
        findings.broken(txn_call.call.end, format!("there is no revision {revision}: {}", say(txn_call.call)));
    }
}

/// Returns the writes of each revision in the log.
fn revisions(facts: &Facts<'_>) -> BTreeMap<u64, Written> {
    // Start with revision 0, which has no writes.
    let mut revisions = BTreeMap::from([(0, Written::new())]);
    for entry in facts.history.entries.values() {
        for gone in entry.changes.iter().filter(|version| version.value.is_none()) {
            revisions.entry(gone.revision).or_default().insert(Bytes::from(gone.key.clone()), None);
        }
        for version in &entry.versions {
            let written = revisions.entry(version.mod_revision).or_default();
            written.insert(version.key.clone(), Some(plain(version)));
        }
    }
    revisions
}

/// Checks a transaction against the state before it and the writes of its revision.
fn check_call(
    facts: &Facts<'_>,
    txn_call: &TxnCall<'_>,
    (before, revision, written): (&mut Model, u64, &Written),
    findings: &mut Findings,
) {
    let TxnCall { call, txn, reply } = txn_call;
    findings.judged("transactions: model");
    let at = facts.made_at(revision).unwrap_or(call.end);
    if let Ended::Refused(why) = &call.ended {
        return findings.broken(at, format!("refused ({why}), and done in revision {revision}: {}", say(call)));
    }
    match model::follow(before, txn, *reply, revision, written) {
        Ok(ends) => before.ends = ends,
        Err(wrong) => findings.broken(at, format!("{wrong}: {}", say(call))),
    }
}

#[cfg(test)]
mod tests;
