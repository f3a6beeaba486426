//! Stateless validation of a transaction. Checks its size and nesting depth, and that it writes no
//! key twice.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::check::{
    SEQUENTIAL_DIGITS, check_end, check_key, check_limit, check_name, check_session, check_span, duplicate, span_bytes,
};
use crate::claims::keys::split_claim_key;
use crate::command::{Compare, Delete, Op, Put, PutClaim, PutEnd, SetEnd, Span, Target, Txn};
use crate::keyspace::span::{Interval, IntervalSet};
use crate::levels::{LEVEL_ETCD, LEVEL_WIDE};
use crate::limits::{
    self, KEY_BYTES_MAX, REQUEST_BYTES_MAX, TXN_DEPTH_MAX, TXN_NESTED_MAX, TXN_OPS_MAX, TXN_WIDE_BYTES_MAX,
    TXN_WIDE_PARTS_MAX,
};
use crate::query::Select;
use crate::refusal::Refusal;

/// Validates a transaction. If `only_reads` is true, the transaction must not write, but its ranges
/// may read at past revisions.
pub(crate) fn check_txn(txn: &Txn, level: u32, only_reads: bool) -> Result<(), Refusal> {
    let (list_max, parts_max, bytes_max) = match level >= LEVEL_WIDE && is_wide(txn) {
        true => (TXN_WIDE_PARTS_MAX, TXN_WIDE_PARTS_MAX, TXN_WIDE_BYTES_MAX),
        false => (TXN_OPS_MAX, TXN_NESTED_MAX, REQUEST_BYTES_MAX),
    };
    let mut checking = Checking { level, only_reads, list_max, parts_max, parts: 0, bytes: 0 };
    checking.txn(txn, 1)?;
    check_limit("request bytes", checking.bytes, bytes_max)
}

fn is_wide(Txn { compare, then, .. }: &Txn) -> bool {
    compare.len().max(then.len()) > TXN_OPS_MAX && compare.iter().any(|it| matches!(it.target, Target::End(_)))
}

/// The running totals for a transaction, including its nested transactions.
struct Checking {
    level: u32,
    only_reads: bool,
    list_max: usize,
    parts_max: usize,
    /// The number of comparisons and operations.
    parts: usize,
    /// The bytes of keys and values.
    bytes: usize,
}

impl Checking {
    fn txn(&mut self, txn: &Txn, depth: usize) -> Result<(), Refusal> {
        let Txn { compare, then, otherwise } = txn;
        check_limit("depth of transactions", depth, TXN_DEPTH_MAX)?;
        for count in [compare.len(), then.len(), otherwise.len()] {
            check_limit("comparisons or operations", count, self.list_max)?;
            self.parts += count;
        }
        check_limit("comparisons and operations", self.parts, self.parts_max)?;
        for compare in compare {
            self.bytes += check_compare(compare, self.level)?;
        }
        for list in [then, otherwise] {
            for op in list {
                self.op(op, depth)?;
            }
            if self.level < LEVEL_ETCD {
                check_distinct(list)?;
            } else if depth == 1 && (list.len() > 1 || matches!(list[..], [Op::Txn(_)])) {
                // Check that no key is written twice, including by nested transactions.
                Writes::of_list(list)?;
            }
        }
        Ok(())
    }

    fn op(&mut self, op: &Op, depth: usize) -> Result<(), Refusal> {
        if self.only_reads && matches!(op, Op::Put(_) | Op::Delete(_) | Op::End(_)) {
            return Err(Refusal::InvalidArgument("a transaction that only reads can't write".to_owned()));
        }
        self.bytes += match op {
            Op::Put(put) => {
                check_put(put, self.level)?;
                put.key.len() + put.value.len()
            }
            Op::Delete(Delete { span, .. }) => {
                check_span(span, self.level)?;
                span_bytes(span)
            }
            Op::Range(range) => {
                range.check(self.level)?;
                if range.revision != 0 && !self.only_reads {
                    return Err(Refusal::InvalidArgument("a transaction reads the newest revision only".to_owned()));
                }
                match &range.select {
                    Select::Span(span) => span_bytes(span),
                    Select::Children(path) => path.len(),
                }
            }
            Op::End(SetEnd { key, after_ms }) => {
                check_key(key)?;
                after_ms.map_or(Ok(()), |after_ms| check_end(after_ms, self.level))?;
                key.len()
            }
            Op::Txn(inner) => return self.txn(inner, depth + 1),
        };
        Ok(())
    }
}

/// Validates a comparison, and returns the bytes of its key and value.
fn check_compare(compare: &Compare, level: u32) -> Result<usize, Refusal> {
    let bytes = span_bytes(&compare.span);
    match (&compare.target, &compare.span) {
        (Target::Holds(_), Span::Key(name)) => check_name(name, level)?,
        (Target::Holds(_), _) => {
            return Err(Refusal::InvalidArgument("a token belongs to one name, not to a range".to_owned()));
        }
        (_, span) => check_span(span, level)?,
    }
    let Target::Value(value) = &compare.target else {
        return Ok(bytes);
    };
    check_limit("value bytes", value.len(), limits::at(level).value_bytes_max)?;
    Ok(bytes + value.len())
}

fn check_put(put: &Put, level: u32) -> Result<(), Refusal> {
    check_key(&put.key)?;
    if put.sequential {
        check_limit("key bytes", put.key.len() + SEQUENTIAL_DIGITS, KEY_BYTES_MAX)?;
    }
    check_limit("value bytes", put.value.len(), limits::at(level).value_bytes_max)?;
    put.session.map_or(Ok(()), check_session)?;
    if let PutEnd::AfterMs(after_ms) = put.end {
        check_end(after_ms, level)?;
    }
    let refuse = |why: &str| Err(Refusal::InvalidArgument(why.to_owned()));
    let Put { sequential, keep_value, keep_session, claim, anew, .. } = *put;
    if anew && (keep_value || keep_session || claim != PutClaim::Refuse) {
        return refuse("a put that recreates a key can't keep its value or session, or be a claim");
    }
    if sequential && (keep_value || keep_session || claim != PutClaim::Refuse) {
        return refuse("a sequential put can't keep a value or session, or be a claim");
    }
    if keep_value && !put.value.is_empty() {
        return refuse("a put that keeps the value can't also give one");
    }
    if keep_session && put.session.is_some() {
        return refuse("a put that keeps the session can't name one");
    }
    if claim == PutClaim::Join {
        if put.session.is_none() {
            return refuse("a claim needs a session");
        }
        check_name(split_claim_key(&put.key).map_or(&[], |(name, _)| name), level)?;
    }
    Ok(())
}

/// Checks that no key is written twice. Used at the feature levels that have no nested
/// transactions. The full key of a sequential put isn't known yet, so the plan checks that key
/// later.
fn check_distinct(list: &[Op]) -> Result<(), Refusal> {
    if list.len() < 2 {
        return Ok(());
    }
    let mut spans: Vec<Interval> = list
        .iter()
        .filter_map(|op| match op {
            Op::Delete(Delete { span, .. }) => Some(Interval::from(span)),
            Op::Put(put) if !put.sequential => Some(Interval::from(&Span::Key(put.key.clone()))),
            Op::Put(_) | Op::Range(_) | Op::Txn(_) | Op::End(_) => None,
        })
        .collect();
    spans.sort_by(|one, other| one.start.cmp(&other.start));
    let overlap = spans.windows(2).find(|pair| pair[0].contains(&pair[1].start));
    overlap.map_or(Ok(()), |pair| Err(duplicate(&pair[1].start)))
}

/// The keys written by operations that may run together, collected to find conflicts.
///
/// If one operation puts a key, no other operation may put or delete that key. Deletions may
/// overlap, since the second deletion simply finds nothing. A transaction's two branches may write
/// the same keys, since only one branch runs.
#[derive(Default)]
struct Writes {
    puts: BTreeSet<Bytes>,
    deletes: IntervalSet,
}

impl Writes {
    fn of_list(list: &[Op]) -> Result<Self, Refusal> {
        let mut all = Self::default();
        for op in list {
            let mut one = Self::default();
            match op {
                Op::Put(put) if !put.sequential => drop(one.puts.insert(put.key.clone())),
                Op::Delete(Delete { span, .. }) => drop(one.deletes.add(&span.into())),
                Op::End(end) => drop(one.puts.insert(end.key.clone())),
                Op::Txn(txn) => one = Self::of_list(&txn.then)?.joined(Self::of_list(&txn.otherwise)?),
                Op::Put(_) | Op::Range(_) => continue,
            }
            if let Some(key) = all.conflict(&one) {
                return Err(duplicate(&key));
            }
            all = all.joined(one);
        }
        Ok(all)
    }

    fn len(&self) -> usize {
        self.puts.len() + self.deletes.len()
    }

    /// Finds a key that is put in one of the two sets, and put or deleted in the other set.
    /// Iterates over the smaller set.
    fn conflict(&self, other: &Self) -> Option<Bytes> {
        let (small, large) = if self.len() < other.len() { (self, other) } else { (other, self) };
        let written = small.puts.iter().find(|key| large.puts.contains(*key) || large.deletes.contains(key));
        let deleted = || small.deletes.iter().find_map(|deleted| large.puts.range::<[u8], _>(deleted.bounds()).next());
        written.or_else(deleted).cloned()
    }

    /// Returns the union of two sets of writes. Iterates over the smaller set.
    fn joined(self, other: Self) -> Self {
        let (small, mut large) = if self.len() < other.len() { (self, other) } else { (other, self) };
        large.puts.extend(small.puts);
        small.deletes.iter().for_each(|deleted| drop(large.deletes.add(&deleted)));
        large
    }
}
