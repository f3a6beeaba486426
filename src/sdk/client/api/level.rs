//! The feature level that each request needs. The protocol definition says which fields need a
//! certain level.

use ringfence_proto::v1::{self, range_request::Sort, txn_op::Op};

/// The feature level that added nested transactions and the other fields that this file checks.
pub(super) const LEVEL_ETCD: u32 = 2;
/// The feature level that added ZooKeeper's tree and the `reason` field of a forced release.
pub(super) const LEVEL_TREE: u32 = 3;
/// The feature level that added a user's old password.
pub(super) const LEVEL_ACCESS: u32 = 6;

/// A request that may use fields that older members don't know.
pub(super) trait NeedsLevel {
    /// Whether the request uses a field that was added at `LEVEL_ETCD`.
    fn is_new(&self) -> bool;

    /// The lowest feature level that the request needs.
    fn level(&self) -> u32 {
        if self.is_new() { LEVEL_ETCD } else { 0 }
    }
}

impl NeedsLevel for v1::RangeRequest {
    fn is_new(&self) -> bool {
        self.from_key
            || self.sort != i32::from(Sort::Key)
            || self.min_create_revision > 0
            || self.min_mod_revision > 0
            || self.max_create_revision.is_some()
            || self.max_mod_revision.is_some()
    }
}

impl NeedsLevel for v1::PutRequest {
    fn is_new(&self) -> bool {
        self.keep_value || self.keep_session
    }
}

impl NeedsLevel for v1::DeleteRequest {
    fn is_new(&self) -> bool {
        self.from_key
    }
}

impl NeedsLevel for v1::TxnRequest {
    fn is_new(&self) -> bool {
        let compares =
            self.compare.iter().any(|compare| compare.prefix || compare.from_key || !compare.range_end.is_empty());
        compares
            || self.then.iter().chain(&self.r#else).any(|op| match &op.op {
                Some(Op::Range(range)) => range.is_new(),
                Some(Op::Put(put)) => put.is_new(),
                Some(Op::Delete(delete)) => delete.is_new(),
                Some(Op::Txn(_)) => true,
                None => false,
            })
    }
}
