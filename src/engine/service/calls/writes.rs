//! Gives each kind of write its own reply type, just as each query has its own answer type.

use bytes::Bytes;
use ringfence_core::{
    ClaimView, Command, Compare, Delete, KeyVersion, Op, OpReply, Put, Reply, RequestId, Revision, SessionId, Token,
    Txn, TxnReply, Which, WriteId,
    tree::{Tree, TreeReply},
};

/// A command whose reply has a known type. Use a plain [`Command`] if the reply carries no data.
pub trait Write {
    type Reply;

    fn command(self) -> Command;

    /// Converts the state machine's reply. Returns `None` if the reply is of the wrong kind, which
    /// is a bug.
    fn reply(reply: Reply) -> Option<Self::Reply>;
}

/// The ids by which the state recognises a write's retries. A write has at most one of them.
#[derive(Clone, Copy, Debug)]
pub struct Identified {
    pub id: Option<RequestId>,
    pub write_id: Option<WriteId>,
}

/// Closes a session. Replies with the number of keys and claims that were deleted.
pub struct CloseSession(pub SessionId);
/// Releases a session's claim on a name. Replies with the claim as it was before the release.
pub struct Release(pub Bytes, pub SessionId, pub Which);
/// Releases any session's claim on a name, with a reason. Replies with the claim as it was before
/// the release.
pub struct ForceRelease(pub Bytes, pub Token, pub String);
/// A put or a deletion that is done only if all comparisons hold. Replies with `None` otherwise.
pub struct If<W>(pub Vec<Compare>, pub W);

pub struct Written {
    /// The key, with its number if it is sequential.
    pub key: Bytes,
    /// The previous version, if the put asked for it.
    pub prev: Option<KeyVersion>,
    pub revision: Revision,
}

pub struct Deleted {
    pub deleted: u64,
    /// The last versions of the deleted keys, if the deletion asked for them.
    pub prev: Vec<KeyVersion>,
    /// The newest revision after the deletion.
    pub revision: Revision,
}

/// Implements `Write` for each type in a table. A row gives the write's type, its reply type, how
/// to build its command, and how to convert the reply.
macro_rules! writes {
    ($($write:ty => $reply:ty: $this:pat => $command:expr, $kind:pat => $typed:expr;)*) => {
        $(impl Write for $write {
            type Reply = $reply;

            fn command(self) -> Command {
                let $this = self;
                $command
            }

            fn reply(reply: Reply) -> Option<$reply> {
                if let Some($kind) = Some(reply) { Some($typed) } else { None }
            }
        })*
    };
}

writes! {
    Command => Reply: command => command, reply => reply;
    Txn => TxnReply: txn => Command::Txn(txn), Reply::Txn(reply) => reply;
    Tree => TreeReply: tree => Command::Tree(tree), Reply::Tree(reply) => reply;
    Put => Written: put => single(Vec::new(), Op::Put(put)), Reply::Txn(reply) => written(reply)?;
    Delete => Deleted: delete => single(Vec::new(), Op::Delete(delete)), Reply::Txn(reply) => deleted(reply)?;
    If<Put> => Option<Written>: If(all, put) => single(all, Op::Put(put)), Reply::Txn(reply) => written(reply);
    If<Delete> => Option<Deleted>: If(all, it) => single(all, Op::Delete(it)), Reply::Txn(reply) => deleted(reply);
    CloseSession => u64: CloseSession(id) => Command::CloseSession { id }, Reply::SessionClosed { deleted } => deleted;
    Release => ClaimView:
        Release(name, session, which) => Command::Release { name, session, which }, Reply::Released(claim) => claim;
    ForceRelease => ClaimView:
        ForceRelease(name, token, reason) => Command::ForceRelease { name, token, reason },
        Reply::Released(claim) => claim;
}

fn single(compare: Vec<Compare>, op: Op) -> Command {
    Command::Txn(Txn { compare, then: vec![op], otherwise: Vec::new() })
}

fn written(mut reply: TxnReply) -> Option<Written> {
    let OpReply::Put { key, prev } = reply.results.pop()? else { return None };
    Some(Written { key, prev, revision: reply.revision })
}

fn deleted(mut reply: TxnReply) -> Option<Deleted> {
    let OpReply::Delete { deleted, prev } = reply.results.pop()? else { return None };
    Some(Deleted { deleted, prev, revision: reply.revision })
}

/// Returns a random session id that fits into a signed 64-bit field. It always has sixteen hex
/// digits, so a claim's key is the same whether or not a client pads the id with zeros.
pub fn random_session_id() -> SessionId {
    SessionId(rand::random_range(1 << 60..1 << 63))
}
