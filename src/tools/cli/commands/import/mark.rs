//! The marker key, which records that an import is running and which import owns the cluster's
//! keys.

use bytes::Bytes;
use ringfence_etcd_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use ringfence_etcd_proto::etcdserverpb::request_op::Request as Op;
use ringfence_etcd_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use ringfence_etcd_proto::mvccpb::KeyValue;

use super::error::ImportError;
use super::server::Member;

/// The marker key. The key is deleted when the import ends, and is never treated as a key copied
/// from etcd.
pub const KEY: &[u8] = b"ringfence-import";

/// The revision at which this import wrote the marker key. If another import overwrites the key,
/// that import takes over, and the cluster then refuses this import's writes.
#[derive(Clone, Copy)]
pub struct Mark(i64);

impl Mark {
    pub async fn find(cluster: &Member) -> Result<Option<KeyValue>, ImportError> {
        let range = RangeRequest { key: Bytes::from_static(KEY), ..RangeRequest::default() };
        Ok(cluster.ask(async || cluster.kv().range(range.clone()).await).await?.kvs.pop())
    }

    /// Writes the marker key, and so takes over from any other import. `source` describes what is
    /// imported.
    pub async fn write(cluster: &Member, source: &str) -> Result<Self, ImportError> {
        let put = PutRequest {
            key: Bytes::from_static(KEY),
            value: Bytes::copy_from_slice(source.as_bytes()),
            ..PutRequest::default()
        };
        let answer = cluster.ask(async || cluster.kv().put(put.clone()).await).await?;
        Ok(Self(answer.header.map_or(0, |header| header.revision)))
    }

    /// Fails if another import has taken over.
    pub async fn check(self, cluster: &Member) -> Result<(), ImportError> {
        let found = Self::find(cluster).await?;
        if found.is_some_and(|mark| mark.mod_revision == self.0) { Ok(()) } else { Err(ImportError::Replaced) }
    }

    /// Applies the operations in one revision. Returns false if another import has taken over, or
    /// if the key `after` doesn't exist.
    ///
    /// # Errors
    /// The cluster's gRPC error, unclassified.
    pub async fn guard(self, cluster: &Member, after: Option<&Bytes>, ops: Vec<Op>) -> Result<bool, tonic::Status> {
        let compare = |key, result: CompareResult, revision| Compare {
            result: result.into(),
            target: CompareTarget::Mod.into(),
            key,
            target_union: Some(TargetUnion::ModRevision(revision)),
            ..Compare::default()
        };
        let is_own = compare(Bytes::from_static(KEY), CompareResult::Equal, self.0);
        let exists = after.map(|key| compare(key.clone(), CompareResult::Greater, 0));
        let success = ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect();
        let txn = TxnRequest { compare: [is_own].into_iter().chain(exists).collect(), success, failure: Vec::new() };
        Ok(cluster.kv().txn(txn).await?.into_inner().succeeded)
    }

    /// Ends the import by deleting the marker key. From then on, the keys belong to the cluster's
    /// clients.
    pub async fn remove(self, cluster: &Member) -> Result<(), ImportError> {
        let delete = DeleteRangeRequest { key: Bytes::from_static(KEY), ..DeleteRangeRequest::default() };
        match self.guard(cluster, None, vec![Op::RequestDeleteRange(delete)]).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(ImportError::Replaced),
            Err(status) => Err(ImportError::of("the cluster", &status)),
        }
    }
}
