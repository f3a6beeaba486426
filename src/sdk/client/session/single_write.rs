//! Identifies a write without a session, for a program that writes once and ends.
//!
//! A session costs such a program two more commits. The id costs it one read, which also tells it
//! the other members for a retry.

use ringfence_proto::v1::{self, txn_op::Op};

use super::client::Client;
use crate::call::{Error, Plan, Result, Safety, Toward, random_number};

/// The feature level that added `RequestId::write_id`.
const LEVEL_SINGLE_WRITES: u32 = 6;
/// The cluster keeps a reply up to this size for a retry. It counts the reply's keys, and
/// [`PART_BYTES`] for the reply and for each operation.
const REPLY_BYTES_MAX: usize = 1024;
const PART_BYTES: usize = 128;
/// A sequential put adds this many digits to its key.
const SEQUENTIAL_DIGITS: usize = 20;

impl Client {
    /// Draws an id for the write that has this plan, and returns it with the plan for sending it.
    /// Returns `None` if the write needs a session.
    ///
    /// # Errors
    /// An outage has lasted until the plan's deadline. The write hasn't been sent.
    pub(crate) async fn identify_write(
        &self,
        plan: Plan,
        write: &impl ReplySize,
    ) -> Result<Option<(v1::RequestId, Plan)>> {
        if write.reply_bytes().is_none_or(|bytes| PART_BYTES + bytes > REPLY_BYTES_MAX) {
            return Ok(None);
        }
        // Writing at the member that answers the read saves a connection to the leader.
        let toward = if self.dispatcher().knows_leader() { Toward::Leader } else { Toward::Home };
        let read = Plan { safety: Safety::Read, toward, ..plan }.about(0, 0);
        let request = v1::ClusterMembersRequest { consistency: v1::Consistency::Stale.into() };
        let members = match self.call(read, request).await.map_err(Error::from) {
            Ok(answer) => answer.body,
            Err(Error::Timeout { message }) => return Err(Error::Unavailable { message }),
            Err(error @ (Error::Unavailable { .. } | Error::Untrusted { .. })) => return Err(error),
            Err(_) => return Ok(None),
        };
        let revision = members.header.map_or(0, |header| header.revision);
        // A member without a leader may be far behind, and may not know the present members.
        let is_usable = members.level >= LEVEL_SINGLE_WRITES && members.leader != 0 && revision > 0;
        self.dispatcher().learn(members);
        let id = v1::RequestId { session_id: 0, sequence: revision, write_id: random_number().max(1) };
        Ok(is_usable.then_some((id, Plan { safety: Safety::Idempotent, toward, is_plain_write: true, ..plan })))
    }
}

/// A write whose reply the cluster may have to keep.
pub(crate) trait ReplySize {
    /// The most bytes that the cluster counts for the operations' replies. `None` if they contain
    /// stored keys, whose size is unknown.
    fn reply_bytes(&self) -> Option<usize>;
}

impl ReplySize for v1::PutRequest {
    fn reply_bytes(&self) -> Option<usize> {
        (!self.prev_kv).then_some(PART_BYTES + self.key.len() + SEQUENTIAL_DIGITS)
    }
}

impl ReplySize for v1::DeleteRequest {
    fn reply_bytes(&self) -> Option<usize> {
        (!self.prev_kv).then_some(PART_BYTES)
    }
}

impl ReplySize for v1::TxnRequest {
    fn reply_bytes(&self) -> Option<usize> {
        let op_bytes = |op: &v1::TxnOp| match op.op.as_ref()? {
            Op::Put(put) => put.reply_bytes(),
            Op::Delete(delete) => delete.reply_bytes(),
            Op::Txn(inner) => Some(PART_BYTES + inner.reply_bytes()?),
            Op::Range(_) => None,
        };
        let branch_bytes = |branch: &[v1::TxnOp]| branch.iter().map(op_bytes).sum::<Option<usize>>();
        Some(branch_bytes(&self.then)?.max(branch_bytes(&self.r#else)?))
    }
}
