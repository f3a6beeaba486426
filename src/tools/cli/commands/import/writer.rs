//! Writes the copied keys in batches, and reports the keys that the cluster refuses.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use futures::future::{FutureExt, LocalBoxFuture};
use futures::stream::{FuturesOrdered, StreamExt};
use ringfence_etcd_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use ringfence_etcd_proto::etcdserverpb::request_op::Request as Op;
use ringfence_etcd_proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use ringfence_etcd_proto::mvccpb::KeyValue;
use tonic::{Code, Status};

use super::error::ImportError;
use super::leases::{Binding, Leases};
use super::mark::Mark;
use super::report::Report;
use super::server::Member;

/// Limits for one transaction: the maximum number of operations, and the size at which the writer
/// stops adding operations.
const OPS_MAX: usize = 128;
const BYTES_MAX: usize = 1 << 20;

/// Maximum number of transactions in flight when the order of the writes doesn't matter.
const UNDERWAY_MAX: usize = 8;

/// The cluster's maximum key length. In etcd, a key may be as long as a whole request.
const KEY_BYTES_MAX: usize = 4096;

/// Batches changes into transactions. Changes of the same key are always written in order.
pub struct Writer<'a> {
    pub cluster: &'a Member,
    pub mark: Mark,
    pub leases: &'a Leases<'a>,
    pub report: &'a Report,
    /// Whether changes of different keys must also be written in order.
    pub keeps_order: bool,
    pending: Pending,
    underway: FuturesOrdered<LocalBoxFuture<'a, Result<(), ImportError>>>,
    /// The keys of each transaction in flight.
    keys_underway: VecDeque<BTreeSet<Bytes>>,
}

/// The outcome of a put.
pub enum Put {
    /// The writer has queued the put. The put is later written, or reported as refused, in order
    /// with earlier changes.
    Given,
    /// The key's lease has just expired in etcd, so there is nothing to write.
    Gone,
}

#[derive(Default)]
struct Pending {
    ops: Vec<Op>,
    keys: BTreeSet<Bytes>,
    bytes: usize,
}

impl<'a> Writer<'a> {
    pub fn new(cluster: &'a Member, mark: Mark, leases: &'a Leases<'a>, report: &'a Report) -> Self {
        let (underway, keys_underway) = (FuturesOrdered::new(), VecDeque::new());
        Self { cluster, mark, leases, report, keeps_order: true, pending: Pending::default(), underway, keys_underway }
    }

    /// Writes one of etcd's keys to the cluster, bound to the same lease.
    pub async fn put(&mut self, from: KeyValue) -> Result<Put, ImportError> {
        if from.key.len() > KEY_BYTES_MAX {
            let why = format!("a key has {KEY_BYTES_MAX} bytes at most, and this one {}", from.key.len());
            self.report.refused(&from.key, &why)?;
            return Ok(Put::Given);
        }
        match self.leases.have(from.lease).await? {
            Binding::Possible => {}
            Binding::Refused(why) => {
                self.report.refused(&from.key, &why)?;
                return Ok(Put::Given);
            }
            Binding::Ended => return Ok(Put::Gone),
        }
        let bytes = from.key.len() + from.value.len();
        let is_claim = name_of_claim(&from).is_some();
        let put = PutRequest { key: from.key.clone(), value: from.value, lease: from.lease, ..PutRequest::default() };
        if !is_claim {
            self.add(from.key, Op::RequestPut(put), bytes).await?;
            return Ok(Put::Given);
        }
        // A lock's queue is ordered by revision, so write each claim in a separate transaction to
        // keep the order.
        self.flush().await?;
        self.add(from.key, joining(put), bytes).await?;
        self.flush().await?;
        Ok(Put::Given)
    }

    pub async fn delete(&mut self, key: Bytes) -> Result<(), ImportError> {
        let delete = DeleteRangeRequest { key: key.clone(), ..DeleteRangeRequest::default() };
        let bytes = key.len();
        self.add(key, Op::RequestDeleteRange(delete), bytes).await
    }

    async fn add(&mut self, key: Bytes, op: Op, bytes: usize) -> Result<(), ImportError> {
        let pending = &self.pending;
        if pending.keys.contains(&key) || self.keys_underway.iter().any(|keys| keys.contains(&key)) {
            self.flush().await?;
        } else if pending.ops.len() == OPS_MAX || pending.bytes + bytes > BYTES_MAX {
            self.begin().await?;
        }
        self.pending.ops.push(op);
        self.pending.keys.insert(key);
        self.pending.bytes += bytes;
        Ok(())
    }

    /// Sends the batched transaction. Earlier transactions may still be in flight.
    async fn begin(&mut self) -> Result<(), ImportError> {
        let Pending { ops, keys, .. } = std::mem::take(&mut self.pending);
        if ops.is_empty() {
            return Ok(());
        }
        let most = if self.keeps_order { 1 } else { UNDERWAY_MAX };
        while self.underway.len() >= most {
            self.end_one().await?;
        }
        self.underway.push_back(write(self.cluster, self.mark, self.report, ops).boxed_local());
        self.keys_underway.push_back(keys);
        // Futures are lazy, so poll once to send the transaction.
        match self.underway.next().now_or_never().flatten() {
            Some(written) => {
                self.keys_underway.pop_front();
                written
            }
            None => Ok(()),
        }
    }

    async fn end_one(&mut self) -> Result<(), ImportError> {
        let written = self.underway.next().await;
        self.keys_underway.pop_front();
        written.unwrap_or(Ok(()))
    }

    /// Waits until all changes are written.
    pub async fn flush(&mut self) -> Result<(), ImportError> {
        self.begin().await?;
        while !self.underway.is_empty() {
            self.end_one().await?;
        }
        Ok(())
    }
}

/// Writes these operations in one transaction. If the cluster refuses the transaction, writes the
/// operations one by one, and reports the refused keys.
async fn write(cluster: &Member, mark: Mark, report: &Report, ops: Vec<Op>) -> Result<(), ImportError> {
    match mark.guard(cluster, ops.clone()).await {
        Ok(true) => return Ok(()),
        Ok(false) => return Err(ImportError::Replaced),
        Err(status) if !is_about_keys(&status) => return Err(ImportError::of("the cluster", &status)),
        Err(status) if ops.len() == 1 => {
            return report.refused(&ops.first().map(key).unwrap_or_default(), status.message());
        }
        Err(_) => {}
    }
    // The cluster refuses at least one operation. Write the operations one by one, so that the
    // acceptable ones succeed.
    for op in ops {
        let key = key(&op);
        match mark.guard(cluster, vec![op]).await {
            Ok(true) => {}
            Ok(false) => return Err(ImportError::Replaced),
            Err(status) if is_about_keys(&status) => report.refused(&key, status.message())?,
            Err(status) => return Err(ImportError::of("the cluster", &status)),
        }
    }
    Ok(())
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
pub fn name_of_claim(kv: &KeyValue) -> Option<Bytes> {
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
