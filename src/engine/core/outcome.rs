//! The results of applying an entry: replies for callers, and changes for watchers.

use std::sync::Arc;

use bytes::Bytes;

use crate::command::{Mode, Revision, SessionId, Token};
use crate::keyspace::packed::PackedVersion;
use crate::keyspace::version::KeyVersion;
use crate::refusal::Refusal;
use crate::tree::acl::NodeChange;
use crate::tree::command::TreeReply;

/// The result of one [`crate::Entry`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outcome {
    /// One reply for each request, in order.
    pub replies: Vec<Result<Reply, Refusal>>,
    /// The revisions that the entry created, oldest first.
    pub changes: Vec<Arc<Change>>,
    /// The tree nodes that changed, with their ACLs. A node is omitted if its old ACL, its new ACL
    /// and its parent's ACL all allow everything.
    pub nodes: Vec<NodeChange>,
    /// The newest revision after the entry. It may be greater than the last change's revision.
    pub revision: Revision,
    /// Claims that became owners, in the order of their tokens within each queue.
    pub granted: Vec<Grant>,
    /// The claims that this entry ended, both owners and waiters.
    pub ended: Vec<Grant>,
    /// The details of each claim in `ended`, at the same index.
    pub tenures: Vec<Tenure>,
    /// The ephemeral nodes that ended with their ZooKeeper sessions, one session after another.
    /// Each has its key as its name, and the revision that created it as its token.
    pub ended_nodes: Vec<(Grant, Tenure)>,
    /// The names of the queues in which the set of owners, or an owner's value, changed. Sorted,
    /// without duplicates.
    pub queues: Vec<Bytes>,
    /// Sessions that expired.
    pub expired: Vec<SessionId>,
    /// The cluster's new feature level, if the entry raised it.
    pub level: Option<u32>,
    /// If the entry compacted the history, this holds the compacted revision and that revision's
    /// deletion events. Put events aren't included, because the versions that they wrote can still
    /// be read from the state.
    pub compacted: Option<Arc<Change>>,
}

/// A claim that was granted, or that ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// Name of the queue.
    pub name: Bytes,
    /// The claim's key.
    pub key: Bytes,
    /// The claim's session.
    pub session: SessionId,
    /// The claim's fencing token.
    pub token: Token,
}

/// Details of a claim that has ended. The state no longer holds these details.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tenure {
    /// The description of the claim's session.
    pub session_owner: Arc<str>,
    /// The leader's wall clock when the claim was made.
    pub claimed_wall_ms: u64,
    /// The leader's wall clock when the claim was granted; `None` if it was still waiting.
    pub granted_wall_ms: Option<u64>,
    /// The user who opened the session; empty if anonymous.
    pub session_user: Arc<str>,
    /// The session's TTL.
    pub ttl_ms: u64,
    /// The part of the entry that ended the claim.
    pub ended_by: EndedBy,
    /// The start of the claim's last value.
    pub value: Vec<u8>,
    /// For a node, whether its [name was public](crate::State::is_name_public).
    pub is_name_public: bool,
}

impl Tenure {
    /// The most bytes of a value that a tenure keeps: enough for a leader's name or address.
    pub const VALUE_BYTES_MAX: usize = 100;

    pub(crate) fn start_of(value: &[u8]) -> Vec<u8> {
        value[..value.len().min(Self::VALUE_BYTES_MAX)].to_vec()
    }
}

/// The part of an entry that ended a claim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EndedBy {
    /// The claim's session expired.
    #[default]
    Expiry,
    /// An earlier entry closed the session, which had too many keys to end at once.
    EarlierClose,
    /// The request at this position.
    Request(usize),
}

/// The answer to a request that wasn't refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The reply to [`crate::Command::Txn`].
    Txn(TxnReply),
    /// The reply to [`crate::Command::Tree`].
    Tree(TreeReply),
    /// The reply to [`crate::Command::Compact`].
    Compacted,
    /// The reply to [`crate::Command::OpenSession`].
    SessionOpened {
        /// The session.
        id: SessionId,
        /// The session's TTL.
        ttl_ms: u64,
    },
    /// The reply to [`crate::Command::RenewSessions`]. For each requested session, in order, it
    /// holds the TTL in milliseconds, or `None` if the session isn't alive.
    SessionsRenewed(Vec<Option<u64>>),
    /// The reply to [`crate::Command::AttachSession`] and [`crate::Command::AdoptSession`].
    SessionAttached {
        /// The session's TTL. Attaching renews the session, so this is also the time that remains.
        ttl_ms: u64,
        /// The sequence number of the session's last applied write; 0 for none.
        sequence: u64,
    },
    /// The reply to [`crate::Command::CloseSession`].
    SessionClosed {
        /// Number of keys and claims deleted.
        deleted: u64,
    },
    /// The reply to [`crate::Command::Claim`].
    Claimed(ClaimView),
    /// The reply to [`crate::Command::Release`] and [`crate::Command::ForceRelease`]: the claim as
    /// it was before the release.
    Released(ClaimView),
    /// The reply to [`crate::Command::Withdraw`] and [`crate::Command::Requeue`].
    Done,
    /// The reply to [`crate::Command::SetPermits`].
    PermitsSet,
    /// The reply to [`crate::Command::Proclaim`].
    Proclaimed,
    /// The reply to [`crate::Command::AdvanceRevision`].
    RevisionAdvanced {
        /// The newest revision.
        revision: Revision,
    },
    /// The reply to [`crate::Command::ChangeAccess`].
    AccessChanged {
        /// The new revision of the access rules.
        revision: u64,
    },
    /// The reply to [`crate::Command::RaiseLevel`].
    LevelRaised {
        /// The cluster's level after the command, which is at least the requested level.
        level: u32,
    },
}

/// The answer of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnReply {
    /// Whether all comparisons held.
    pub succeeded: bool,
    /// The state's revision after the transaction. If the transaction changed anything, this is the
    /// revision that it created.
    pub revision: Revision,
    /// One result for each executed operation.
    pub results: Vec<OpReply>,
}

/// The answer of one operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpReply {
    /// The reply to [`crate::Op::Put`] and [`crate::Op::End`].
    Put {
        /// The key that was written.
        key: Bytes,
        /// The replaced version, if the put asked for it.
        prev: Option<KeyVersion>,
    },
    /// The reply to [`crate::Op::Delete`].
    Delete {
        /// Number of keys deleted.
        deleted: u64,
        /// The deleted entries, if requested.
        prev: Vec<KeyVersion>,
    },
    /// The reply to [`crate::Op::Range`].
    Range(RangeAnswer),
    /// The reply to [`crate::Op::Txn`]. Its `revision` is the same as in the outermost
    /// transaction's reply.
    Txn(TxnReply),
}

/// A claim, as readers see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimView {
    /// Name of the queue.
    pub name: Bytes,
    /// The claim's key.
    pub key: Bytes,
    /// The claim's session.
    pub session: SessionId,
    /// The session's description.
    pub session_owner: String,
    /// The claim's suffix.
    pub suffix: Bytes,
    /// The fencing token.
    pub token: Token,
    /// How the claim shares the lock.
    pub mode: Mode,
    /// Whether the claim has been granted.
    pub owner: bool,
    /// The claim's value.
    pub value: Bytes,
    /// The leader's wall clock when the claim was made.
    pub claimed_wall_ms: u64,
    /// The leader's wall clock when the claim got the lock; 0 while it waits.
    pub granted_wall_ms: u64,
    /// The revision of the claim's last change.
    pub mod_revision: Revision,
}

/// All events of one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The revision.
    pub revision: Revision,
    /// The events in the order of their operations; at most one per key.
    pub events: Vec<Event>,
}

/// A change to one key. Most events have no watcher, so events are designed to be cheap to create
/// and clone: an event shares the state's packed versions, and unpacks those versions only on
/// demand.
#[derive(Clone, Debug)]
pub struct Event {
    pub(crate) version: PackedVersion,
    pub(crate) before: Option<PackedVersion>,
    /// Whether `before` had an expiry time. The history doesn't keep this, so it is false there.
    pub(crate) had_end: bool,
}

impl Event {
    /// Whether the event is a put or a deletion.
    pub fn kind(&self) -> EventKind {
        if self.version.is_deleted() { EventKind::Delete } else { EventKind::Put }
    }

    /// The key.
    pub fn key(&self) -> &[u8] {
        self.version.key()
    }

    /// Whether this put created the key, or recreated it.
    pub fn creates(&self) -> bool {
        self.version.version() == 1
    }

    /// Bytes of the new value.
    pub fn value_bytes(&self) -> usize {
        self.version.value().len()
    }

    /// Bytes of the previous value.
    pub fn prev_value_bytes(&self) -> usize {
        self.before.as_ref().map_or(0, |before| before.value().len())
    }

    /// The new version. For a tombstone, only `key`, `mod_revision` and `wall_ms` are meaningful.
    pub fn version(&self) -> KeyVersion {
        self.version.unpack()
    }

    /// The leader's wall clock at this change.
    pub fn wall_ms(&self) -> u64 {
        self.version.fields().wall_ms
    }

    /// Borrows the previous version, unless it was a claim, or had a session or an expiry time.
    /// Only the event of an [`Outcome`] knows of an expiry time.
    pub fn lasting_prev(&self) -> Option<KeyVersion<&[u8]>> {
        self.before.as_ref().filter(|before| !self.had_end && !before.is_bound()).map(PackedVersion::fields)
    }

    /// The previous version.
    pub fn prev(&self) -> Option<KeyVersion> {
        self.before.as_ref().map(|before| before.unpack())
    }
}

impl PartialEq for Event {
    fn eq(&self, other: &Self) -> bool {
        (self.kind(), self.version(), self.prev()) == (other.kind(), other.version(), other.prev())
    }
}

impl Eq for Event {}

/// The kind of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// The key was written.
    Put,
    /// The key was deleted.
    Delete,
}

/// The answer to a [`crate::query::Range`] query.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct RangeAnswer {
    /// The entries.
    pub keys: Vec<KeyVersion>,
    /// Whether more entries match than were returned.
    pub more: bool,
    /// The number of keys in the whole selection.
    pub count: u64,
}
