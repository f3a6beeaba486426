//! A model of transactions on a plain map.

use std::collections::BTreeMap;

use bytes::Bytes;
use ringfence_core::{
    Compare, Delete, KeyVersion, Op, OpReply, Put, PutClaim, PutEnd, Relation, Span, Target, Txn, TxnReply,
    levels::LEVEL_TREE,
    query::{Range, RangeAnswer, Select, Sort},
};

use super::ends::Ends;
use crate::history::text;

pub(super) type Keys = BTreeMap<Bytes, KeyVersion>;
/// The keys that a revision changed, each with its new version, or with `None` if the key was
/// deleted.
pub(super) type Written = BTreeMap<Bytes, Option<KeyVersion>>;

/// The state between two revisions.
#[derive(Default)]
pub(super) struct Model {
    pub keys: Keys,
    pub ends: Ends,
    /// The cluster has at least this feature level.
    pub level: u32,
}

/// Removes the wall-clock time from a version, since that time comes with no guarantee.
pub(super) fn plain(version: &KeyVersion) -> KeyVersion {
    KeyVersion { wall_ms: 0, ..version.clone() }
}

/// Runs a transaction on the model, and compares the result with the log and the reply. Returns the
/// keys' new expiry times.
pub(super) fn follow(
    before: &Model,
    txn: &Txn,
    reply: Option<&TxnReply>,
    revision: u64,
    written: &Written,
) -> Result<Ends, String> {
    let mut doing = Execution {
        before,
        now: before.keys.clone(),
        ends: before.ends.clone(),
        done: Written::new(),
        revision,
        written,
    };
    doing.txn(txn, reply)?;
    let keys = doing.done.keys().chain(written.keys());
    for key in keys {
        let (due, found) = (doing.done.get(key), written.get(key));
        if due != found {
            let say = |version: Option<&Option<KeyVersion>>| match version {
                None => "left alone".to_owned(),
                Some(None) => "deleted".to_owned(),
                Some(version) => describe(version.as_ref()),
            };
            let key = String::from_utf8_lossy(key);
            return Err(format!("in revision {revision} {key} should be {}, and is {}", say(due), say(found)));
        }
    }
    Ok(doing.ends)
}

struct Execution<'a> {
    /// The state that comparisons see.
    before: &'a Model,
    now: Keys,
    ends: Ends,
    done: Written,
    revision: u64,
    /// The writes that the log recorded. The model takes the numbers of sequential names from them.
    written: &'a Written,
}

impl Execution<'_> {
    fn txn(&mut self, txn: &Txn, reply: Option<&TxnReply>) -> Result<(), String> {
        let succeeded = txn.compare.iter().all(|compare| holds(self.before, compare));
        let list = if succeeded { &txn.then } else { &txn.otherwise };
        let results = reply.map(|reply| &reply.results);
        if let Some(reply) = reply
            && (reply.succeeded, reply.revision) != (succeeded, self.revision)
        {
            let (said, was) = (reply.succeeded, reply.revision);
            return Err(format!("its comparisons held: {succeeded}, and it was told {said}, at revision {was}"));
        }
        if let Some(results) = results.filter(|results| results.len() != list.len()) {
            return Err(format!("it did {} operations, and was told of {}", list.len(), results.len()));
        }
        for (place, op) in list.iter().enumerate() {
            let result = results.and_then(|results| results.get(place));
            match (op, result) {
                (Op::Put(put), result) => self.put(put, result)?,
                (Op::Delete(delete), result) => self.delete(delete, result)?,
                (Op::End(end), None | Some(OpReply::Put { .. })) => self.ends.set(&end.key, end.after_ms),
                (Op::Range(_), None) => {}
                (Op::Range(asked), Some(OpReply::Range(answer))) => range(&self.now, asked, answer, self.before.level)?,
                (Op::Txn(inner), None) => self.txn(inner, None)?,
                (Op::Txn(inner), Some(OpReply::Txn(reply))) => self.txn(inner, Some(reply))?,
                _ => return Err(format!("an answer of another kind: {result:?}")),
            }
        }
        Ok(())
    }

    fn put(&mut self, put: &Put, result: Option<&OpReply>) -> Result<(), String> {
        let key = match result {
            _ if !put.sequential => put.key.clone(),
            Some(OpReply::Put { key, .. }) if key.starts_with(&put.key) => key.clone(),
            Some(_) => return Err("its key has another name than was asked for".to_owned()),
            None => {
                let own = |(_, version): &(&Bytes, &Option<KeyVersion>)| {
                    version.as_ref().is_some_and(|version| version.value == put.value)
                };
                self.written.iter().find(own).map(|(key, _)| key.clone()).ok_or("a key is missing")?
            }
        };
        let old = self.now.get(&key).cloned();
        match result {
            None => {}
            Some(OpReply::Put { key: answered, prev }) => {
                let due = old.clone().filter(|_| put.prev);
                if *answered != key || prev.as_ref().map(plain) != due {
                    return Err(format!(
                        "before the put there was {}, and it was told {prev:?}",
                        describe(due.as_ref())
                    ));
                }
            }
            Some(result) => return Err(format!("an answer of another kind: {result:?}")),
        }
        let kept = old.filter(|_| !put.anew);
        let (is_new, kept) = (kept.is_none(), kept.unwrap_or_default());
        let version = KeyVersion {
            key: key.clone(),
            value: if put.keep_value { kept.value } else { put.value.clone() },
            create_revision: if is_new { self.revision } else { kept.create_revision },
            mod_revision: self.revision,
            version: kept.version + 1,
            session: if put.keep_session { kept.session } else { put.session },
            wall_ms: 0,
            claim: kept.claim || put.claim == PutClaim::Join,
            deleted: false,
        };
        match put.end {
            PutEnd::Never => self.ends.set(&key, None),
            PutEnd::Keep => {}
            PutEnd::AfterMs(after_ms) => self.ends.set(&key, Some(after_ms)),
        }
        self.now.insert(key.clone(), version.clone());
        self.done.insert(key, Some(version));
        Ok(())
    }

    fn delete(&mut self, delete: &Delete, result: Option<&OpReply>) -> Result<(), String> {
        let gone = self.now.values().filter(|version| contains(&delete.span, &version.key));
        let gone: Vec<KeyVersion> = gone.cloned().collect();
        for version in &gone {
            self.now.remove(&version.key);
            self.ends.set(&version.key, None);
            self.done.insert(version.key.clone(), None);
        }
        match result {
            None => Ok(()),
            Some(OpReply::Delete { deleted, prev }) => {
                let due = if delete.prev { &gone[..] } else { &[] };
                let same = *deleted == gone.len() as u64 && prev.iter().map(plain).eq(due.iter().cloned());
                if same { Ok(()) } else { Err(format!("it deleted {}, and was told {deleted}: {prev:?}", gone.len())) }
            }
            Some(result) => Err(format!("an answer of another kind: {result:?}")),
        }
    }
}

fn contains(span: &Span, key: &Bytes) -> bool {
    match span {
        Span::Key(only) => key == only,
        Span::Between { start, end } => start <= key && key < end,
        Span::Prefix(prefix) => key.starts_with(prefix),
        Span::From(start) => start <= key,
    }
}

fn relates<T: Ord>(relation: Relation, one: &T, other: &T) -> bool {
    match relation {
        Relation::Equal => one == other,
        Relation::NotEqual => one != other,
        Relation::Less => one < other,
        Relation::Greater => one > other,
    }
}

fn holds(Model { keys, ends, .. }: &Model, compare: &Compare) -> bool {
    let Compare { span, relation, target, value_required } = compare;
    let absent = KeyVersion::default();
    let mut found: Vec<&KeyVersion> = keys.values().filter(|version| contains(span, &version.key)).collect();
    if found.is_empty() {
        found.push(&absent);
    }
    found.into_iter().all(|version| match target {
        Target::Value(_) if version.key.is_empty() => *relation == Relation::NotEqual && !value_required,
        Target::Value(value) => relates(*relation, &version.value, value),
        Target::CreateRevision(revision) => relates(*relation, &version.create_revision, revision),
        Target::ModRevision(revision) => relates(*relation, &version.mod_revision, revision),
        Target::Version(count) => relates(*relation, &version.version, count),
        Target::End(end_ms) => relates(*relation, &ends.get(&version.key).unwrap_or(0), end_ms),
        Target::Clock(clock_ms) => relates(*relation, &ends.clock_ms, clock_ms),
        Target::Session(id) => relates(*relation, &version.session.map_or(0, |id| id.0), id),
        // The checker `fenced_register` verifies these comparisons.
        Target::Holds(_) => false,
    })
}

/// Lists the children of a path. A key that is nested more deeply is listed as the direct child
/// that contains it.
fn children(keys: &Keys, path: &Bytes) -> Vec<KeyVersion> {
    let mut found = Keys::new();
    for key in keys.keys() {
        let Some(name) = key.strip_prefix(&path[..]).and_then(|rest| rest.strip_prefix(b"/")) else { continue };
        let length = name.iter().position(|byte| *byte == b'/').unwrap_or(name.len());
        let child = key.slice(..path.len() + 1 + length);
        let only_a_path = || KeyVersion { key: child.clone(), ..KeyVersion::default() };
        found.entry(child.clone()).or_insert_with(|| keys.get(&child).cloned().unwrap_or_else(only_a_path));
    }
    found.into_values().collect()
}

fn range(keys: &Keys, asked: &Range, answer: &RangeAnswer, level: u32) -> Result<(), String> {
    let selected = match &asked.select {
        Select::Span(span) => keys.values().filter(|version| contains(span, &version.key)).cloned().collect(),
        Select::Children(path) => children(keys, path),
    };
    let count = selected.len() as u64;
    let within = |(min, max): (u64, u64), revision| min <= revision && revision <= max;
    let passes = |version: &KeyVersion| {
        within(asked.filter.create_revision, version.create_revision)
            && within(asked.filter.mod_revision, version.mod_revision)
    };
    let passing: Vec<KeyVersion> = selected.into_iter().filter(passes).collect();
    let more = !asked.count_only && passing.len() > asked.limit;
    let none = Bytes::new();
    let due = |keys_descend: bool| {
        let mut due = passing.clone();
        due.sort_by(|one, other| {
            let by = |version: &KeyVersion| match asked.sort {
                Sort::Key | Sort::Value => 0,
                Sort::Version => version.version,
                Sort::CreateRevision => version.create_revision,
                Sort::ModRevision => version.mod_revision,
            };
            let value =
                |version: &'_ KeyVersion| if asked.sort == Sort::Value { version.value.clone() } else { none.clone() };
            let (target, keys) = ((by(one), value(one)).cmp(&(by(other), value(other))), one.key.cmp(&other.key));
            let target = if asked.descending { target.reverse() } else { target };
            target.then(if keys_descend { keys.reverse() } else { keys })
        });
        due.truncate(if asked.count_only { 0 } else { asked.limit });
        if asked.keys_only {
            due.iter_mut().for_each(|version| version.value = Bytes::new());
        }
        due
    };
    let answered: Vec<KeyVersion> = answer.keys.iter().map(plain).collect();
    // Keys that tie in the sort field come in ascending order of their names. Up to feature level
    // 2, a descending range in a logged transaction may list them in descending order instead.
    let expected = due(asked.descending && asked.sort == Sort::Key);
    let is_due = answered == expected || (level < LEVEL_TREE && answered == due(asked.descending));
    if (answer.count, answer.more) == (count, more) && is_due {
        return Ok(());
    }
    let list = |versions: &[KeyVersion]| {
        let versions = versions.iter().map(|version| describe(Some(version)));
        versions.collect::<Vec<_>>().join(", ")
    };
    let (said, all) = (list(&answered), list(&expected));
    Err(format!(
        "a range has [{all}] of {count}, more: {more}; but it was told [{said}] of {}, more: {}",
        answer.count, answer.more
    ))
}

fn describe(version: Option<&KeyVersion>) -> String {
    let Some(version) = version else { return "nothing".to_owned() };
    let KeyVersion { key, value, create_revision, mod_revision, version, session, claim, .. } = version;
    let session = session.map(|session| format!(", of session {}", session.0)).unwrap_or_default();
    let claim = if *claim { ", a claim" } else { "" };
    let (key, value) = (text(key), text(value));
    format!("{key}={value} (version {version}, made in {create_revision}, written in {mod_revision}{session}{claim})")
}
