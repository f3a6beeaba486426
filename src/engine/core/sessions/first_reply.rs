//! The reply to a request's first attempt, as a session's [retry table](super::retry) stores it.

use std::sync::Arc;

use bytes::Bytes;

use crate::Revision;
use crate::keyspace::version::KeyVersion;
use crate::outcome::{ClaimView, OpReply, Reply, TxnReply};
use crate::refusal::Refusal;

/// The fixed overhead in bytes that is counted for a reply and for each item in it, in addition to
/// keys and values.
const PART_BYTES: usize = 128;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct FirstReply {
    /// The command's hash, to detect a different request that reuses the sequence number.
    pub command: u64,
    stored: Stored,
}

#[derive(Clone, Debug, PartialEq)]
enum Stored {
    /// Most numbered writes are plain puts, so their replies need no allocation.
    Put {
        key: Bytes,
        revision: Revision,
    },
    /// An evicted reply, which needs no allocation either.
    NotKept {
        revision: Revision,
        succeeded: bool,
    },
    Other(Arc<Result<Reply, Refusal>>),
}

impl FirstReply {
    pub fn new(command: u64, result: &Result<Reply, Refusal>) -> Self {
        if let Ok(Reply::Txn(TxnReply { succeeded: true, revision, results })) = result
            && let [OpReply::Put { key, prev: None }] = &results[..]
        {
            return Self { command, stored: Stored::Put { key: key.clone(), revision: *revision } };
        }
        if let Err(Refusal::ReplyNotKept { revision, succeeded }) = *result {
            return Self { command, stored: Stored::NotKept { revision, succeeded } };
        }
        Self { command, stored: Stored::Other(Arc::new(result.clone())) }
    }

    pub fn result(&self) -> Result<Reply, Refusal> {
        match &self.stored {
            Stored::Put { key, revision } => {
                let results = vec![OpReply::Put { key: key.clone(), prev: None }];
                Ok(Reply::Txn(TxnReply { succeeded: true, revision: *revision, results }))
            }
            &Stored::NotKept { revision, succeeded } => Err(Refusal::ReplyNotKept { revision, succeeded }),
            Stored::Other(result) => Result::clone(result),
        }
    }

    /// Returns the reply's size. A refusal counts as 0, because it is small and evicting it would
    /// save nothing.
    pub(super) fn bytes(&self) -> usize {
        match &self.stored {
            Stored::Put { key, .. } => 2 * PART_BYTES + key.len(),
            Stored::NotKept { .. } => 0,
            Stored::Other(result) => result.as_ref().as_ref().map_or(0, reply_bytes),
        }
    }

    /// Returns the memory that this takes beyond [`Self::bytes`].
    pub(super) fn overhead(&self) -> usize {
        const SLOT_BYTES: usize = 64;
        const REFUSAL_BYTES: usize = 256;
        let is_refusal = matches!(&self.stored, Stored::Other(result) if result.is_err());
        SLOT_BYTES + if is_refusal { REFUSAL_BYTES } else { 0 }
    }

    /// Replaces a successful reply with [`Refusal::ReplyNotKept`].
    pub(super) fn give_up(&mut self) {
        if let Ok(reply) = self.result() {
            *self = Self::new(self.command, &Err(not_kept(&reply)));
        }
    }
}

/// Returns the refusal that replaces an evicted reply.
fn not_kept(reply: &Reply) -> Refusal {
    let (revision, succeeded) = match reply {
        Reply::Txn(reply) => (reply.revision, reply.succeeded),
        Reply::Tree(reply) => (reply.revision, reply.results.is_ok()),
        Reply::Claimed(view) => (view.mod_revision, true),
        _ => (0, true),
    };
    Refusal::ReplyNotKept { revision, succeeded }
}

/// Returns the size that a reply counts towards the table's limit. The size must be the same on
/// every machine, so it doesn't depend on memory layout.
fn reply_bytes(reply: &Reply) -> usize {
    PART_BYTES
        + match reply {
            Reply::Txn(reply) => reply.results.iter().map(op_bytes).sum(),
            Reply::Tree(reply) => reply.results.iter().flatten().map(|done| PART_BYTES + done.path.len()).sum(),
            Reply::SessionsRenewed(ttls) => ttls.len() * 16,
            Reply::Claimed(view) | Reply::Released(view) => claim_bytes(view),
            Reply::Compacted
            | Reply::SessionOpened { .. }
            | Reply::SessionAttached { .. }
            | Reply::SessionClosed { .. }
            | Reply::Done
            | Reply::PermitsSet
            | Reply::Proclaimed
            | Reply::RevisionAdvanced { .. }
            | Reply::AccessChanged { .. }
            | Reply::LevelRaised { .. } => 0,
        }
}

fn op_bytes(reply: &OpReply) -> usize {
    PART_BYTES
        + match reply {
            OpReply::Put { key, prev } => key.len() + prev.as_ref().map_or(0, key_bytes),
            OpReply::Delete { prev, .. } => prev.iter().map(key_bytes).sum(),
            OpReply::Range(answer) => answer.keys.iter().map(key_bytes).sum(),
            OpReply::Txn(reply) => reply.results.iter().map(op_bytes).sum(),
        }
}

fn key_bytes(view: &KeyVersion) -> usize {
    PART_BYTES + view.key.len() + view.value.len()
}

fn claim_bytes(view: &ClaimView) -> usize {
    PART_BYTES + view.key.len() + view.value.len() + view.session_owner.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A reply's size decides evictions, so it is part of the replicated state.
    #[test]
    fn the_short_form_keeps_the_reply_and_its_size() {
        let put = OpReply::Put { key: "key".into(), prev: None };
        for (succeeded, puts) in [(true, 1), (false, 1), (true, 2), (true, 0)] {
            let reply = Reply::Txn(TxnReply { succeeded, revision: 7, results: vec![put.clone(); puts] });
            let first = FirstReply::new(1, &Ok(reply.clone()));
            assert_eq!((first.bytes(), first.result()), (reply_bytes(&reply), Ok(reply)));
        }
    }
}
