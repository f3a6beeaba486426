//! Writes the copied keys in batches, and reports the keys that the cluster refuses.
//!
//! Programs keep queues in the order of their keys' create revisions. So keys that etcd created in
//! different revisions go into different transactions, which must be applied in order. Many of them
//! are in flight at once, and each requires that a key exists which the one before it creates.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use futures::future::join_all;
use ringfence_etcd_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use ringfence_etcd_proto::etcdserverpb::request_op::Request as Op;
use ringfence_etcd_proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use ringfence_etcd_proto::mvccpb::KeyValue;
use tonic::{Code, Status};

use super::error::ImportError;
use super::leases::{Binding, Leases};
use super::mark::{self, Mark};
use super::report::Report;
use super::server::Member;

/// Limits for one transaction: the maximum number of operations, and the size at which the writer
/// stops adding operations.
const OPS_MAX: usize = 128;
const BYTES_MAX: usize = 1 << 20;

/// Limits for the transactions that wait or are in flight. They stay well below the calls and bytes
/// that a member queues for one connection.
const BATCHES_MAX: usize = 512;
const QUEUED_BYTES_MAX: usize = 8 << 20;

/// The cluster's limits, which its refusals through etcd's API don't name.
const KEY_BYTES_MAX: usize = 4096;
const VALUE_BYTES_MAX: usize = 3 << 19;
const LEASE_KEYS_MAX: usize = 10_000;

/// Batches changes into transactions, and writes these in order.
pub struct Writer<'a> {
    pub cluster: &'a Member,
    pub mark: Mark,
    pub leases: &'a Leases<'a>,
    pub report: &'a Report,
    /// The number of puts that the cluster has applied.
    pub written: u64,
    batches: VecDeque<Batch>,
    /// The keys and the bytes of all batches. No key occurs twice.
    keys: BTreeSet<Bytes>,
    bytes: usize,
    /// The number of batches to send at once. It shrinks when batches fail, because each failure
    /// also fails the batches behind it.
    window: usize,
}

/// The outcome of a put.
pub enum Put {
    /// The writer has queued the put. The put is later written, or reported as refused, in order
    /// with earlier changes.
    Given,
    /// The key's lease has just expired in etcd, so there is nothing to write.
    Gone,
}

/// The operations of one transaction.
#[derive(Default)]
struct Batch {
    ops: Vec<Op>,
    bytes: usize,
    /// The first key that the batch creates.
    creation: Option<Creation>,
}

struct Creation {
    key: Bytes,
    /// The key's create revision in etcd.
    revision: i64,
    is_claim: bool,
}

impl Batch {
    fn has_room(&self, bytes: usize, creation: Option<&Creation>) -> bool {
        // The cluster accepts only one new claim of a lock in a transaction.
        let keeps_order = (self.creation.as_ref().zip(creation))
            .is_none_or(|(first, next)| first.revision == next.revision && !next.is_claim);
        keeps_order && self.ops.len() < OPS_MAX && self.bytes + bytes <= BYTES_MAX
    }
}

impl<'a> Writer<'a> {
    pub fn new(cluster: &'a Member, mark: Mark, leases: &'a Leases<'a>, report: &'a Report) -> Self {
        let (batches, keys) = Default::default();
        Self { cluster, mark, leases, report, written: 0, batches, keys, bytes: 0, window: 1 }
    }

    /// Writes one of etcd's keys to the cluster, bound to the same lease. `is_new` says that the
    /// cluster lacks the key.
    pub async fn put(&mut self, from: KeyValue, is_new: bool) -> Result<Put, ImportError> {
        let binding = match flaw(&from) {
            Some(why) => Binding::Refused(why),
            None => self.leases.have(from.lease).await?,
        };
        match binding {
            Binding::Possible => {}
            Binding::Refused(why) => return self.report.refused(&from.key, &why).map(|()| Put::Given),
            Binding::Ended => return Ok(Put::Gone),
        }
        let bytes = from.key.len() + from.value.len();
        let is_claim = name_of_claim(&from).is_some();
        let creation = is_new.then(|| Creation { key: from.key.clone(), revision: from.create_revision, is_claim });
        let put = PutRequest { key: from.key, value: from.value, lease: from.lease, ..PutRequest::default() };
        self.add(if is_claim { joining(put) } else { Op::RequestPut(put) }, bytes, creation).await?;
        Ok(Put::Given)
    }

    pub async fn delete(&mut self, key: Bytes) -> Result<(), ImportError> {
        let bytes = key.len();
        self.add(Op::RequestDeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() }), bytes, None).await
    }

    async fn add(&mut self, op: Op, bytes: usize, creation: Option<Creation>) -> Result<(), ImportError> {
        let key = key(&op);
        if self.keys.contains(&key) || self.batches.len() == BATCHES_MAX || self.bytes + bytes > QUEUED_BYTES_MAX {
            self.flush().await?;
        }
        let mut batch = self.batches.pop_back_if(|last| last.has_room(bytes, creation.as_ref())).unwrap_or_default();
        batch.ops.push(op);
        batch.bytes += bytes;
        batch.creation = batch.creation.or(creation);
        self.batches.push_back(batch);
        self.keys.insert(key);
        self.bytes += bytes;
        Ok(())
    }

    /// Waits until all changes are written.
    pub async fn flush(&mut self) -> Result<(), ImportError> {
        while !self.batches.is_empty() {
            self.send().await?;
        }
        self.keys.clear();
        self.bytes = 0;
        Ok(())
    }

    /// Sends the first batches at once, and removes those that are done, which is at least one.
    async fn send(&mut self) -> Result<(), ImportError> {
        let created = self.batches.iter().map_while(|batch| Some(Some(&batch.creation.as_ref()?.key)));
        let chain = self.batches.iter().zip([None].into_iter().chain(created)).take(self.window);
        let answers = join_all(chain.map(|(batch, after)| self.mark.guard(self.cluster, after, batch.ops.clone())));
        let answers = answers.await;
        if let Some(status) = answers.iter().find_map(|answer| answer.as_ref().err().filter(|it| !is_about_keys(it))) {
            return Err(ImportError::of("the cluster", status));
        }
        let done = answers.iter().take_while(|answer| matches!(answer, Ok(true))).count();
        self.window = if done == answers.len() { self.window.max(2 * done) } else { (2 * done).max(1) };
        if done > 0 {
            self.written += self.batches.drain(..done).flat_map(|batch| batch.ops).filter(is_put).count() as u64;
            return Ok(());
        }
        let ops = self.batches.pop_front().unwrap_or_default().ops;
        // If the cluster refuses one of several operations, write them one by one, so that the
        // acceptable ones succeed.
        let answers = match answers.first() {
            Some(Err(_)) if ops.len() > 1 => {
                join_all(ops.iter().map(|op| self.mark.guard(self.cluster, None, vec![op.clone()]))).await
            }
            _ => answers,
        };
        for (op, answer) in ops.iter().zip(answers) {
            match answer {
                Ok(true) => self.written += u64::from(is_put(op)),
                Ok(false) => return Err(ImportError::Replaced),
                Err(status) if is_about_keys(&status) => self.report.refused(&key(op), &explain(op, &status))?,
                Err(status) => return Err(ImportError::of("the cluster", &status)),
            }
        }
        Ok(())
    }
}

fn is_put(op: &Op) -> bool {
    !matches!(op, Op::RequestDeleteRange(_))
}

/// Returns why the cluster can't store a key, if the key alone shows that.
fn flaw(kv: &KeyValue) -> Option<String> {
    match (kv.key.len(), kv.value.len()) {
        (bytes, _) if bytes > KEY_BYTES_MAX => {
            Some(format!("a key has {KEY_BYTES_MAX} bytes at most, and this one {bytes}"))
        }
        (_, bytes) if bytes > VALUE_BYTES_MAX => {
            Some(format!("a value has {VALUE_BYTES_MAX} bytes at most, and this one {bytes}"))
        }
        _ if kv.key == mark::KEY => Some("the import uses this key itself".to_owned()),
        _ => None,
    }
}

/// Names the limit behind a refusal of an operation that has no [`flaw`].
fn explain(op: &Op, status: &Status) -> String {
    let is_limit = status.message().contains("too large");
    match op {
        Op::RequestPut(put) if is_limit && put.lease != 0 => {
            format!("a lease has {LEASE_KEYS_MAX} keys at most, and its lease {:x} has more", put.lease)
        }
        Op::RequestTxn(_) if is_limit => format!(
            "a lock has a name of 1024 bytes and a value of 64 KiB at most, and its lease {LEASE_KEYS_MAX} keys"
        ),
        _ => status.message().to_owned(),
    }
}

/// Whether the cluster refuses the key itself, so that a retry can't succeed.
fn is_about_keys(status: &Status) -> bool {
    matches!(status.code(), Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange)
}

fn key(op: &Op) -> Bytes {
    match op {
        Op::RequestPut(put) => put.key.clone(),
        Op::RequestDeleteRange(delete) => delete.key.clone(),
        Op::RequestTxn(txn) => txn.compare.first().map(|compare| compare.key.clone()).unwrap_or_default(),
        Op::RequestRange(range) => range.key.clone(),
    }
}

/// Returns the lock's name if the key is a claim: named `NAME/LEASE`, and bound to that lease.
fn name_of_claim(kv: &KeyValue) -> Option<Bytes> {
    let slash = kv.key.iter().rposition(|&byte| byte == b'/').filter(|_| kv.lease > 0)?;
    (kv.key[slash + 1..] == *format!("{:x}", kv.lease).as_bytes()).then(|| kv.key.slice(..slash))
}

/// Wraps a claim's put in the kind of transaction that etcd's lock clients send, so that the
/// cluster adds a new claim to the lock's queue.
fn joining(put: PutRequest) -> Op {
    let absent = Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: put.key.clone(),
        target_union: Some(TargetUnion::CreateRevision(0)),
        ..Compare::default()
    };
    let put = vec![RequestOp { request: Some(Op::RequestPut(put)) }];
    Op::RequestTxn(TxnRequest { compare: vec![absent], success: put.clone(), failure: put })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_is_recognized_by_its_lease() {
        let kv = |key: &'static str, lease| KeyValue { key: key.into(), lease, ..KeyValue::default() };
        assert_eq!(name_of_claim(&kv("/locks/a/1f", 0x1f)), Some("/locks/a".into()));
        for other in [kv("locks/a/1f", 0), kv("locks/a/1f", 0x1e), kv("1f", 0x1f), kv("locks/a/001f", 0x1f)] {
            assert_eq!(name_of_claim(&other), None, "{other:?}");
        }
    }
}
