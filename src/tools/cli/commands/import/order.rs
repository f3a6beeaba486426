//! Creates keys in the order in which etcd created them, so that queues and locks keep their order.
//!
//! A new key is always the cluster's newest. So if one key is missing or out of place, all keys
//! that etcd created after it are created again.

use bytes::Bytes;
use futures::future::try_join_all;
use ringfence_etcd_proto::etcdserverpb::RangeRequest;
use ringfence_etcd_proto::mvccpb::KeyValue;

use super::error::ImportError;
use super::server::Member;
use super::writer::{Put, Writer};

/// Maximum bytes of the values that wait in memory. The others are read from etcd again.
const KEPT_BYTES_MAX: usize = 256 << 20;
const READ_AT_ONCE: usize = 64;

/// All of etcd's keys that a comparison has found.
#[derive(Default)]
pub struct Order {
    entries: Vec<Entry>,
    kept_bytes: usize,
}

struct Entry {
    key: Bytes,
    /// The create revision in etcd.
    created: i64,
    /// The create revision in the cluster, if the cluster has the key.
    copied: Option<i64>,
    value: Option<Bytes>,
    lease: i64,
}

impl Order {
    pub fn add(&mut self, original: &KeyValue, copy: Option<&KeyValue>) {
        let keeps_value = copy.is_none() && self.kept_bytes + original.value.len() <= KEPT_BYTES_MAX;
        self.kept_bytes += if keeps_value { original.value.len() } else { 0 };
        // Copy the bytes, because a slice would keep its whole page in memory.
        self.entries.push(Entry {
            key: Bytes::copy_from_slice(&original.key),
            created: original.create_revision,
            copied: copy.map(|copy| copy.create_revision),
            value: keeps_value.then(|| Bytes::copy_from_slice(&original.value)),
            lease: original.lease,
        });
    }

    /// Creates the keys that are missing or out of place. Returns how many of them etcd has deleted
    /// meanwhile. The writer must have no changes queued.
    pub async fn write(self, etcd: &Member, writer: &mut Writer<'_>) -> Result<u64, ImportError> {
        let mut entries = self.entries;
        entries.sort_by_key(|entry| (entry.created, entry.copied.is_none(), entry.copied));
        // The entries from `missing` to `next` have no copy. `newest` is the last copy before them.
        let (mut missing, mut next, mut newest, mut gone) = (0, 0, None, 0);
        for together in entries.chunk_by(|one, other| one.created == other.created) {
            let copies = together.partition_point(|entry| entry.copied.is_some());
            if copies > 0 {
                // A key that the cluster refuses displaces no other, so try the missing ones first.
                let written_before = writer.written;
                gone += create(&entries[missing..next], etcd, writer).await?;
                if writer.written > written_before || together[0].copied <= newest {
                    missing = next;
                    break;
                }
                newest = together[copies - 1].copied;
                missing = next + copies;
            }
            next += together.len();
        }
        for entry in entries[missing..].iter().filter(|entry| entry.copied.is_some()) {
            writer.delete(entry.key.clone()).await?;
        }
        writer.flush().await?;
        Ok(gone + create(&entries[missing..], etcd, writer).await?)
    }
}

/// Creates these keys, and returns how many of them etcd no longer has.
async fn create(entries: &[Entry], etcd: &Member, writer: &mut Writer<'_>) -> Result<u64, ImportError> {
    let mut gone = 0;
    for (number, some) in entries.chunks(READ_AT_ONCE).enumerate() {
        writer.report.compared((number * READ_AT_ONCE) as u64, entries.len() as i64);
        for original in try_join_all(some.iter().map(|entry| entry.original(etcd))).await? {
            let put = match original {
                Some(original) => writer.put(original, true).await?,
                None => Put::Gone,
            };
            gone += u64::from(matches!(put, Put::Gone));
        }
    }
    writer.flush().await?;
    Ok(gone)
}

impl Entry {
    /// Returns etcd's key, unless etcd has deleted it since the comparison.
    async fn original(&self, etcd: &Member) -> Result<Option<KeyValue>, ImportError> {
        let (key, create_revision) = (self.key.clone(), self.created);
        if let Some(value) = self.value.clone() {
            return Ok(Some(KeyValue { key, value, create_revision, lease: self.lease, ..KeyValue::default() }));
        }
        let range = RangeRequest { key, ..RangeRequest::default() };
        let mut answer = etcd.ask(async || etcd.kv().range(range.clone()).await).await?;
        Ok(answer.kvs.pop().filter(|kv| kv.create_revision == create_revision))
    }
}
