//! Makes the cluster's keys equal to the keys in etcd: reads both sides in key order, and writes
//! the differences.
//!
//! The result doesn't depend on earlier attempts, so an import can restart at any time.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ringfence_etcd_proto::etcdserverpb::RangeRequest;
use ringfence_etcd_proto::mvccpb::KeyValue;

use super::error::ImportError;
use super::mark;
use super::report::Compared;
use super::server::Member;
use super::writer::{Put, Writer, name_of_claim};

/// A page holds about `PAGE_BYTES`, and at most `PAGE_KEYS_MAX` keys. Pages are large because etcd
/// counts all remaining keys for every page, which makes many small pages expensive.
const PAGE_BYTES: usize = 4 << 20;
const PAGE_KEYS_MAX: i64 = 10_000;
const FIRST_PAGE_KEYS: i64 = 16;

/// The range of keys to copy, in etcd's `key` and `range_end` form.
#[derive(Clone)]
pub struct Scope {
    pub key: Bytes,
    pub end: Bytes,
}

impl Scope {
    /// Returns the range of all keys with this prefix.
    pub fn of(prefix: &[u8]) -> Self {
        let all = || Bytes::from_static(b"\0");
        if prefix.is_empty() {
            return Self { key: all(), end: all() };
        }
        let last = prefix.iter().rposition(|&byte| byte < u8::MAX);
        let end = last.map_or_else(all, |last| [&prefix[..last], &[prefix[last] + 1]].concat().into());
        Self { key: Bytes::copy_from_slice(prefix), end }
    }

    fn range(&self) -> RangeRequest {
        RangeRequest { key: self.key.clone(), range_end: self.end.clone(), ..RangeRequest::default() }
    }

    /// Returns the number of keys, and the revision at which they were counted.
    pub async fn count(&self, member: &Member) -> Result<(i64, i64), ImportError> {
        let range = RangeRequest { count_only: true, ..self.range() };
        let answer = member.ask(async || member.kv().range(range.clone()).await).await?;
        Ok((answer.count, answer.header.map_or(0, |header| header.revision)))
    }
}

/// Reads keys page by page, from etcd or from the cluster. Each page is read at the newest
/// revision.
struct Keys<'a> {
    member: &'a Member,
    /// The part of the range that hasn't been read yet.
    rest: Option<Scope>,
    read: VecDeque<KeyValue>,
    page: i64,
}

impl<'a> Keys<'a> {
    fn new(member: &'a Member, scope: Scope) -> Self {
        Self { member, rest: Some(scope), read: VecDeque::new(), page: FIRST_PAGE_KEYS }
    }

    async fn next(&mut self) -> Result<Option<KeyValue>, ImportError> {
        while self.read.is_empty() {
            let Some(scope) = self.rest.take() else { return Ok(None) };
            let range = RangeRequest { limit: self.page, ..scope.range() };
            let answer = self.member.ask(async || self.member.kv().range(range.clone()).await).await?;
            if let Some(last) = answer.kvs.last().filter(|_| answer.more) {
                self.rest = Some(Scope { key: [&last.key[..], b"\0"].concat().into(), end: scope.end });
            }
            let bytes: usize = answer.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
            let fitting = PAGE_BYTES * answer.kvs.len() / bytes.max(1);
            self.page = i64::try_from(fitting).unwrap_or(PAGE_KEYS_MAX).clamp(1, PAGE_KEYS_MAX);
            self.read = answer.kvs.into();
            self.read.retain(|kv| kv.key != mark::KEY);
        }
        Ok(self.read.pop_front())
    }
}

/// Compares all keys once.
pub async fn compare(etcd: &Member, scope: &Scope, writer: &mut Writer<'_>) -> Result<Compared, ImportError> {
    let (total, revision) = scope.count(etcd).await?;
    let refused_before = writer.report.refusals();
    let mut done = Compared { revision, ..Compared::default() };
    let mut claims = Claims::default();
    // Writes may be reordered during the comparison, because an incomplete copy doesn't match
    // etcd's state at any revision anyway.
    writer.keeps_order = false;
    let mut here = Keys::new(writer.cluster, scope.clone());
    let mut there = Keys::new(etcd, scope.clone());
    let (mut ours, mut theirs) = (here.next().await?, there.next().await?);
    loop {
        let order = match (&ours, &theirs) {
            (None, None) => break,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(ours), Some(theirs)) => ours.key.cmp(&theirs.key),
        };
        let copy = if order.is_le() { std::mem::replace(&mut ours, here.next().await?) } else { None };
        let original = if order.is_ge() { std::mem::replace(&mut theirs, there.next().await?) } else { None };
        match (copy, original) {
            (Some(copy), None) => {
                done.deleted += 1;
                writer.delete(copy.key).await?;
            }
            (copy, Some(original)) => {
                done.keys += 1;
                match name_of_claim(&original) {
                    Some(name) => claims.add(name, original, copy),
                    None if copy.is_some_and(|copy| is_same(&copy, &original)) => {}
                    None => match writer.put(original).await? {
                        Put::Given => done.written += 1,
                        Put::Gone => done.keys -= 1,
                    },
                }
            }
            (None, None) => {}
        }
        writer.report.compared(done.keys, total);
    }
    writer.flush().await?;
    writer.keeps_order = true;
    done.written += claims.write(writer).await?;
    writer.flush().await?;
    done.refused = writer.report.refusals() - refused_before;
    done.keys = done.keys.saturating_sub(done.refused);
    done.written = done.written.saturating_sub(done.refused);
    Ok(done)
}

fn is_same(copy: &KeyValue, original: &KeyValue) -> bool {
    (&copy.value, copy.lease) == (&original.value, original.lease)
}

/// The claims (owners and waiters) of each lock, by the lock's name. Each pair is etcd's key and
/// the cluster's copy, if there is one.
#[derive(Default)]
struct Claims(BTreeMap<Bytes, Vec<(KeyValue, Option<KeyValue>)>>);

impl Claims {
    fn add(&mut self, name: Bytes, original: KeyValue, copy: Option<KeyValue>) {
        self.0.entry(name).or_default().push((original, copy));
    }

    /// Writes each lock's claims in queue order. If a claim is at the wrong position in the
    /// cluster's queue, that claim and all later claims are recreated.
    async fn write(self, writer: &mut Writer<'_>) -> Result<u64, ImportError> {
        let mut written = 0;
        for mut queue in self.0.into_values() {
            queue.sort_by_key(|(original, _)| original.create_revision);
            let mut last = Some(0);
            for (original, copy) in queue {
                let made = copy.as_ref().map(|copy| copy.create_revision);
                last = made.filter(|made| last.is_some_and(|last| last < *made));
                if last.is_some() && copy.as_ref().is_some_and(|copy| is_same(copy, &original)) {
                    continue;
                }
                if last.is_none() && copy.is_some() {
                    writer.delete(original.key.clone()).await?;
                }
                writer.put(original).await?;
                written += 1;
            }
        }
        Ok(written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_a_range() {
        let scope = |prefix: &[u8]| {
            let Scope { key, end } = Scope::of(prefix);
            (key.to_vec(), end.to_vec())
        };
        assert_eq!(scope(b""), (vec![0], vec![0]), "all keys");
        assert_eq!(scope(b"a/"), (b"a/".to_vec(), b"a0".to_vec()));
        assert_eq!(scope(b"a\xff"), (b"a\xff".to_vec(), b"b".to_vec()));
        assert_eq!(scope(b"\xff"), (b"\xff".to_vec(), vec![0]), "nothing is behind them");
    }
}
