//! Makes the cluster's keys equal to the keys in etcd: reads both sides in key order, and writes
//! the differences. It creates the missing keys last, in etcd's [order](super::order).
//!
//! The result doesn't depend on earlier attempts, so an import can restart at any time.

use std::cmp::Ordering;
use std::collections::VecDeque;

use bytes::Bytes;
use ringfence_etcd_proto::etcdserverpb::RangeRequest;
use ringfence_etcd_proto::mvccpb::KeyValue;

use super::error::ImportError;
use super::mark;
use super::order::Order;
use super::report::Compared;
use super::server::Member;
use super::writer::Writer;

/// A page holds about `PAGE_BYTES`, and at most `PAGE_KEYS_MAX` keys. Pages are large because etcd
/// counts all remaining keys for every page, which makes many small pages expensive.
const PAGE_BYTES: usize = 4 << 20;
const PAGE_KEYS_MAX: i64 = 10_000;
const FIRST_PAGE_KEYS: i64 = 16;

const VERSIONS: &str = "versions, which begin again at 1, and the order of the keys' last changes. Keys keep their \
                        order by creation. `ringfenced restore` of etcd's snapshot keeps all three";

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
    keeps: fn(&KeyValue) -> bool,
}

impl<'a> Keys<'a> {
    fn new(member: &'a Member, scope: Scope, keeps: fn(&KeyValue) -> bool) -> Self {
        Self { member, rest: Some(scope), read: VecDeque::new(), page: FIRST_PAGE_KEYS, keeps }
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
            self.read.retain(|kv| (self.keeps)(kv));
        }
        Ok(self.read.pop_front())
    }
}

/// Compares all keys once.
pub async fn compare(etcd: &Member, scope: &Scope, writer: &mut Writer<'_>) -> Result<Compared, ImportError> {
    let (total, revision) = scope.count(etcd).await?;
    let (refused_before, written_before) = (writer.report.begin_comparison(), writer.written);
    let mut done = Compared { revision, ..Compared::default() };
    let mut by_creation = Order::default();
    let mut here = Keys::new(writer.cluster, scope.clone(), |kv| kv.key != mark::KEY);
    let mut there = Keys::new(etcd, scope.clone(), |_| true);
    let (mut ours, mut theirs) = (here.next().await?, there.next().await?);
    loop {
        let order = match (&ours, &theirs) {
            (None, None) => break,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(ours), Some(theirs)) => ours.key.cmp(&theirs.key),
        };
        let copy = if order.is_le() { std::mem::replace(&mut ours, here.next().await?) } else { None };
        let mut original = if order.is_ge() { std::mem::replace(&mut theirs, there.next().await?) } else { None };
        // Only the watch sees all keys that are created during the comparison, and their order.
        done.has_newer |= original.take_if(|original| original.create_revision > revision).is_some();
        match (copy, original) {
            (Some(copy), None) => {
                done.deleted += 1;
                writer.delete(copy.key).await?;
            }
            (copy, Some(original)) => {
                done.keys += 1;
                if original.version > 1 {
                    writer.report.left_out(VERSIONS)?;
                }
                done.leased.add(&original);
                by_creation.add(&original, copy.as_ref());
                if copy.is_some_and(|copy| (copy.value, copy.lease) != (original.value.clone(), original.lease)) {
                    writer.put(original, false).await?;
                }
            }
            (None, None) => {}
        }
        writer.report.compared(done.keys, total);
    }
    writer.flush().await?;
    let gone = by_creation.write(etcd, writer).await?;
    done.refused = writer.report.refusals() - refused_before;
    done.keys = done.keys.saturating_sub(done.refused + gone);
    done.written = writer.written - written_before;
    Ok(done)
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
